package scaffold

import (
	"bytes"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/compose"
	"github.com/poplin-net/poplin/schema"
)

// portsFile is the format of the compose file that takes the port of a site off the host.
const portsFile = `# Visitors come through Poplin's proxy. A published port would let them past HTTPS and passwords.
# This list replaces the service's ports in the other files.
services:
  %q:
    ports: %s
    expose: ["%[3]d"]
    labels: {` + deploy.ProxyOnlyLabel + `%[3]d: "true"} # hosts refuse to publish that port
`

// guardFile is the format of that file for a port that is not published yet.
const guardFile = `# Hosts refuse to publish this port, because it would let visitors past the site's password.
services:
  %q:
    labels: {` + deploy.ProxyOnlyLabel + `%d: "true"}
`

// isNoHTTP reports whether a port is known for SSH, mail, DNS, TLS or a database.
func isNoHTTP(port uint16) bool {
	return slices.Contains([]uint16{22, 25, 53, 143, 443, 465, 587, 993, 1433, 1883, 2222, 3306, 5432, 5672, 6379, 8443, 11211, 27017}, port)
}

// chooseService completes Service and Port if the files leave one choice.
func (w *siteWriter) chooseService() error {
	type choice struct {
		service string
		port    uint16
	}

	var names, flags []string
	var choices []choice
	for _, s := range w.outline.Services {
		names = append(names, s.Name)

		for _, p := range s.Ports {
			c := choice{s.Name, p.Target}
			fitsPort := p.Target != 0 && p.LastTarget == 0 && (p.Target == w.Port || (w.Port == 0 && !isNoHTTP(p.Target)))
			if fitsPort && (w.Service == "" || w.Service == s.Name) && !slices.Contains(choices, c) {
				choices = append(choices, c)
				flags = append(flags, fmt.Sprintf("--service %s --port %d", c.service, c.port))
			}
		}
	}

	if w.Service == "" && len(names) == 1 {
		w.Service = names[0]
	}

	switch {
	case len(names) == 0:
		return fmt.Errorf("the project starts no service%s", w.profilesHint())
	case w.Service != "" && !slices.Contains(names, w.Service):
		return fmt.Errorf("--service: the project starts no service %q, but: %s%s", w.Service, strings.Join(names, ", "), w.profilesHint())
	case len(choices) > 1:
		return fmt.Errorf("several ports could serve the site; choose one:\n%s", strings.Join(flags, "\n"))
	case len(choices) == 1:
		w.Service = choices[0].service
		w.Port = choices[0].port
	case w.Service == "" || w.Port == 0:
		return fmt.Errorf("the compose file does not tell who serves HTTP; add --service (%s) and --port, the port in the container%s",
			strings.Join(names, ", "), w.profilesHint())
	}

	if mode := w.service().NetworkMode; mode != "" && mode != "bridge" {
		return fmt.Errorf("%s has network_mode: %s, so it cannot be a pod; remove that, or name the service that has its network",
			w.Service, mode)
	}
	return nil
}

// profilesHint returns a line that says how to start further services, if there are any.
func (w *siteWriter) profilesHint() string {
	if len(w.outline.Inactive) == 0 {
		return ""
	}

	setting := "COMPOSE_PROFILES in the project's .env"
	if w.former != nil {
		setting = fmt.Sprintf("spec.profiles of the Project at %s", w.former.Meta.Place)
	}
	return fmt.Sprintf("\nThese profiles are off: %s. To use one, add it to %s", quoteAll(w.outline.Inactive), setting)
}

// closePorts takes the port of the site, and those that the proxy needs, off the host. The user's files stay as they are.
func (w *siteWriter) closePorts() error {
	bypasses, err := w.bypasses()
	if err != nil {
		return err
	}
	hasProxy := slices.ContainsFunc(w.proxyNodes(), func(node string) bool { return slices.Contains(w.project.Nodes, node) })

	var kept, closed []string
	for _, s := range w.outline.Services {
		for _, p := range s.Ports {
			isOwn := s.Name == w.Service
			collides := hasProxy && (p.Published == 80 || p.Published == 443)

			switch {
			case !p.IsPublished:
			case isOwn && (collides || slices.Contains(bypasses, p)):
				closed = append(closed, p.Entry)
			case collides:
				return fmt.Errorf("%s publishes port %d, which Poplin's proxy has on that host; remove the port, or serve the site with "+
					"--service %[1]s", s.Name, p.Published)
			default:
				if isOwn {
					kept = append(kept, p.Entry)
				}
				if !p.IsLocal {
					w.note("Warning: %s still publishes %s on the host, past the proxy's HTTPS and passwords", s.Name, p.Entry)
				}
			}
		}
	}
	if len(closed) == 0 {
		return w.guardPort()
	}

	ports := "!reset []"
	if len(kept) > 0 {
		ports = "!override [" + strings.Join(kept, ", ") + "]"
	}

	w.note("%s no longer publishes %s on the host, because visitors come through the proxy.", w.Service, strings.Join(closed, ", "))
	w.note("From now on, change its ports in %s: those in the other files have no effect.", w.portsFileName())
	return w.addPortsFile(fmt.Appendf(nil, portsFile, w.Service, ports, w.Port))
}

// guardPort keeps later commits from publishing the port of a site with a password.
func (w *siteWriter) guardPort() error {
	if len(w.Users) == 0 || slices.Contains(w.outline.Files, w.portsFileName()) {
		return nil
	}

	if w.former != nil {
		if document, _ := w.read(w.former.Meta.Place.File); !bytes.Equal(document, projectDocument(w.former)) {
			w.note(`Give %s the label %s%d: "true", so that no commit can publish it past the password.`, w.Service, deploy.ProxyOnlyLabel, w.Port)
			return nil
		}
	}
	return w.addPortsFile(fmt.Appendf(nil, guardFile, w.Service, w.Port))
}

func (w *siteWriter) portsFileName() string {
	return fmt.Sprintf("poplin.%s-%d.yaml", labelOf(w.Service), w.Port)
}

// addPortsFile gives the project one more compose file, which overrides the user's.
func (w *siteWriter) addPortsFile(content []byte) error {
	w.project.Files = append(slices.Clone(w.outline.Files), w.portsFileName())
	return w.Create(schema.File{Path: path.Join(w.project.Path, w.portsFileName()), Content: content})
}

func (w *siteWriter) service() compose.Service {
	return w.outline.Services[slices.IndexFunc(w.outline.Services, func(s compose.Service) bool { return s.Name == w.Service })]
}

// bypasses returns the entries that would lead visitors to the site past the proxy.
func (w *siteWriter) bypasses() (found []compose.Port, err error) {
	ports := w.service().Ports
	isListed := slices.ContainsFunc(ports, func(p compose.Port) bool { return p.Target == w.Port })

	for _, p := range ports {
		switch {
		case !isListed && !p.IsVariable && p.Published == w.Port:
			return nil, fmt.Errorf("--port: %d is the port of the host; that of the container is %d", w.Port, p.Target)
		case !p.IsPublished || p.IsLocal:
		case p.Target <= w.Port && w.Port <= p.LastTarget:
			return nil, fmt.Errorf("%s publishes %s past the proxy; take port %d out of that range", w.Service, p.Entry, w.Port)
		case p.Target == w.Port || (!isListed && p.IsVariable):
			found = append(found, p)
		}
	}

	if !isListed && len(found) > 1 {
		return nil, fmt.Errorf("several variables of %s could publish port %d; set them in the project's .env", w.Service, w.Port)
	}
	return found, nil
}

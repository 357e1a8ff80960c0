package scaffold

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/compose"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// portsFile is the head of the compose file that closes ports.
const portsFile = `# Visitors come through Poplin's proxy. A published port would let them past HTTPS and passwords.
# Each list replaces the service's ports in the other files. To open a port, repeat 'poplin site add' with --publish PORT.
services:
`

// guardLines is the format of the lines for the service of the site.
const guardLines = `    expose: ["%[1]d"]
    labels: {` + deploy.ProxyOnlyLabel + `%[1]d: "true"} # hosts refuse to publish that port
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

// checkHostNetwork refuses the services whose ports no compose file can close, and which no policy restricts.
func (w *siteWriter) checkHostNetwork() (err error) {
	for _, s := range w.outline.Services {
		if s.NetworkMode == "host" && s.Name != w.Service && w.former == nil && !slices.Contains(w.Publish, s.Name) {
			err = errors.Join(err, fmt.Errorf("%s has network_mode: host, so it listens on the host's addresses, and reaches each site "+
				"there past its password; remove that, or add --publish %[1]s", s.Name))
		}
	}
	return err
}

// closePorts takes the port of the site, and those that the proxy needs, off the host. It binds the other ports of a new project
// to loopback, and gives it networks of its own. The user's files stay as they are.
func (w *siteWriter) closePorts(ctx context.Context) error {
	closed, err := w.portsToClose()
	if err != nil {
		return err
	}
	if err := w.findOpened(closed); err != nil {
		return err
	}

	taken := w.takenPorts(ctx)
	var content string
	for _, s := range slices.Concat(w.outline.Services, w.outline.Disabled) {
		lines := w.portsLine(s, closed, taken)
		if s.Name == w.Service && (len(closed) > 0 || w.needsGuard()) {
			lines += fmt.Sprintf(guardLines, w.Port)
		}
		if lines != "" {
			content += fmt.Sprintf("  %q:\n%s", s.Name, lines)
		}
	}

	if len(closed) > 0 {
		entries := lists.Map(closed, func(p compose.Port) string { return p.Entry })
		w.note("%s no longer publishes %s on the host, because visitors come through the proxy.", w.Service, strings.Join(entries, ", "))
	}
	if content != "" {
		content = portsFile + content
	}
	content += w.ownNetworks()

	if err := w.reopenPorts(); err != nil || content == "" {
		return err
	}

	if strings.Contains(content, "ports:") {
		w.note("From now on, change these ports in %s, or open one with --publish PORT.", w.portsFileName())
	}
	w.project.Files = append(slices.Clone(w.outline.Files), w.portsFileName())
	return w.Create(schema.File{Path: path.Join(w.project.Path, w.portsFileName()), Content: []byte(content)})
}

// portsToClose returns the entries of the site's service that lead past the proxy, or that have one of its ports.
func (w *siteWriter) portsToClose() ([]compose.Port, error) {
	closed, err := w.bypasses()
	if err != nil || !slices.ContainsFunc(w.proxyNodes(), func(node string) bool { return slices.Contains(w.project.Nodes, node) }) {
		return closed, err
	}

	for _, s := range w.outline.Services {
		for _, p := range s.Ports {
			switch {
			case p.Published != 80 && p.Published != 443:
			case s.Name == w.Service:
				closed = lists.AppendNew(closed, p)
			default:
				return nil, fmt.Errorf("%s publishes port %d, which Poplin's proxy has on that host; remove the port, or serve the site "+
					"with --service %[1]s", s.Name, p.Published)
			}
		}
	}
	return closed, nil
}

// portsLine returns the line that replaces the ports of a service, or "" if they stay. taken are the host's ports that others have.
func (w *siteWriter) portsLine(s compose.Service, closed []compose.Port, taken []schema.Ports) string {
	var before, after, bound []string

	for _, p := range lists.Filter(s.Ports, func(p compose.Port) bool { return p.IsPublished }) {
		before = lists.AppendNew(before, p.Entry)
		entry := p.Entry

		switch isOpened := slices.Contains(w.opened[s.Name], p); {
		case s.Name == w.Service && slices.Contains(closed, p):
			continue
		case w.former != nil: // it may have clients
			if !p.IsLocal && !isOpened && !w.hasFirewallEntry(p.OnHost) {
				w.note("Warning: %s still publishes %s on the host, past the proxy's HTTPS and passwords", s.Name, p.Entry)
			}
		case isOpened:
			entry = p.Public
		case slices.ContainsFunc(taken, func(other schema.Ports) bool { return overlap(other, p.OnHost) }):
			entry = p.Floating
			bound = lists.AppendNew(bound, p.Entry+" (at a random port, because that one is taken)")
		case !p.IsLocal:
			entry = p.Local
			bound = lists.AppendNew(bound, p.Entry)
		}
		after = lists.AppendNew(after, entry)
	}

	if len(bound) > 0 && slices.ContainsFunc(w.outline.Services, func(enabled compose.Service) bool { return enabled.Name == s.Name }) {
		w.note("%s publishes %s only at 127.0.0.1.", s.Name, strings.Join(bound, ", "))
	}

	switch {
	case slices.Equal(before, after):
		return ""
	case len(after) == 0:
		return "    ports: !reset []\n"
	}
	return "    ports: !override [" + strings.Join(after, ", ") + "]\n"
}

// needsGuard reports whether the port of a site with a password lacks the label that keeps later commits from publishing it.
func (w *siteWriter) needsGuard() bool {
	if len(w.Users) == 0 || slices.Contains(w.outline.Files, w.portsFileName()) {
		return false
	}

	if w.isProjectEdited() {
		w.note(`Give %s the label %s%d: "true", so that no commit can publish it past the password.`,
			w.Service, deploy.ProxyOnlyLabel, w.Port)
		return false
	}
	return true
}

func (w *siteWriter) portsFileName() string {
	return fmt.Sprintf("poplin.%s-%d.yaml", labelOf(w.Service), w.Port)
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

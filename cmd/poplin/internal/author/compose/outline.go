package compose

import (
	"cmp"
	"encoding/json"
	"io/fs"
	"maps"
	"net/netip"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v4"

	deployer "github.com/poplin-net/poplin/cmd/internal/compose"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/clone"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/text"
)

// Outline is what the compose files of a Project tell with the variables of one .env.
type Outline struct {
	// Name is the project's name in the files, or "".
	Name string
	// Files are those that compose is given. Like all paths here, they are relative to the path of the Project.
	Files []string
	// Read are the Files, and those that they include or extend.
	Read []string
	// Services are the enabled ones, and Disabled the others. Both are sorted by name.
	Services, Disabled []Service
	// Selected are the profiles that the Project names, or else COMPOSE_PROFILES.
	Selected []string
	// Profiles is the value of spec.profiles that enables the same services on every host. It is empty if there is no such value.
	Profiles []string
	// Inactive are the profiles that would enable further services.
	Inactive []string
	// Chosen are the files that COMPOSE_FILE names.
	Chosen []string
	// EnvFiles and Secrets may have passwords, and Paths are the other files that the project names. None need exist.
	EnvFiles, Secrets, Paths []string
	// Decrypted has the encrypted files that hosts decrypt, by their plain names.
	Decrypted map[string]string
	// Writable are the paths that a container may change, also one of a disabled service. ReadOnly are the other mounts.
	Writable, ReadOnly []string
	// Builds are the paths that builds read.
	Builds []string
	// ExternalNetworks and NamedNetworks are the keys of the networks that other projects can join. A named one is not external.
	ExternalNetworks, NamedNetworks []string
}

// Service is a service of an Outline.
type Service struct {
	Name string
	// NetworkMode is "" if the service has a network namespace of its own on the project's networks.
	NetworkMode string
	Ports       []Port
	// Networks are the keys of the networks that the service names.
	Networks []string
	// Labels are those that the files give the service, as NAME=VALUE.
	Labels []string
}

// Port is an entry of ports or expose.
type Port struct {
	// Target is the TCP port of the container, and Published that of the host. They are 0 for UDP, and if they are unknown.
	Target, Published uint16
	// LastTarget is the end of a range, or 0.
	LastTarget uint16
	// IsVariable says that a host may have another Target.
	IsVariable bool
	// IsPublished is false for an entry of expose.
	IsPublished bool
	// IsLocal says that only the host itself reaches the published port.
	IsLocal bool
	// Entry is the entry in YAML's flow style.
	Entry string
	// OnHost and InContainer are the ports of all protocols. A range is zero if it is unknown.
	OnHost, InContainer schema.Ports
	// Public and Local are the Entry for all addresses and for 127.0.0.1. With Floating, Docker also chooses the port of the host.
	Public, Local, Floating string
}

// ReadOutline reads the Files of a Project below a directory, as the deployer would. The diagnostics are those of CheckProjects.
func ReadOutline(dir string, p *schema.Project, work *clone.WorkTree, dotEnv []byte) (Outline, schema.Diagnostics) {
	tree := os.DirFS(filepath.Join(dir, p.Path))

	c := newProjectChecker(p, work)
	c.useVariables(tree, dotEnv)

	// Without services, a warning tells the cause, such as a file that is too large.
	c.check(dir)
	if c.found.Errors() > 0 || (len(c.found) > 0 && len(c.services) == 0) {
		return Outline{}, sorted(c.found)
	}

	inputs := deployer.FindInputs(tree, p.Files, dotEnv)
	o := Outline{Name: inputs.Name, Files: p.Files, Chosen: inputs.ChosenFiles(), Secrets: c.secrets, Decrypted: c.decrypted}
	o.EnvFiles = slices.DeleteFunc(inputs.EnvFiles, func(name string) bool { return !filepath.IsLocal(name) })

	for _, name := range slices.Sorted(maps.Keys(c.services)) {
		o.addService(c, name, c.services[name])
	}
	o.addFiles(c)

	o.Selected = namedProfiles(c.profiles)
	o.Profiles = c.projectProfiles()
	o.Inactive = c.inactiveProfiles()

	private := slices.Concat(o.EnvFiles, o.Secrets)
	o.Paths = slices.DeleteFunc(c.named, func(name string) bool { return slices.Contains(private, name) })
	for _, list := range []*[]string{
		&o.Profiles, &o.Inactive, &o.Secrets, &o.Paths, &o.Writable, &o.ReadOnly, &o.Builds, &o.Read, &o.ExternalNetworks, &o.NamedNetworks,
	} {
		slices.Sort(*list)
		*list = slices.Compact(*list)
	}

	o.NamedNetworks = lists.Without(o.NamedNetworks, o.ExternalNetworks)
	return o, nil
}

// useVariables interpolates the files with a .env, which may also select the profiles. tree is the path of the Project.
func (c *projectChecker) useVariables(tree fs.FS, dotEnv []byte) {
	c.variables = deployer.NewVariables(tree, dotEnv)
	c.selectProfiles(c.variables)
}

// selectProfiles takes the profiles from COMPOSE_PROFILES, unless the Project names some.
func (c *projectChecker) selectProfiles(variables *deployer.Variables) {
	if len(c.project.Profiles) == 0 {
		c.profiles = splitProfiles(variables.Expand("${COMPOSE_PROFILES:-}"))
	}
}

// networkMode returns the network_mode of the last file that sets one, or "".
func (s *service) networkMode() (mode string) {
	for _, v := range s.values["network_mode"] {
		mode = v.Text()
	}
	return mode
}

// labels returns the labels as KEY=VALUE. Later ones override earlier ones.
func (s *service) labels() (out []string) {
	for _, v := range s.values["labels"] {
		out = append(out, v.Text())
		for key, value := range v.Fields() {
			out = append(out, key+"="+value.Text())
		}
	}
	return out
}

func (o *Outline) addService(c *projectChecker, name string, s *service) {
	out := Service{Name: name, NetworkMode: s.networkMode(), Labels: s.labels(), Ports: lists.Map(s.values["ports"], parsePort)}
	for _, r := range s.values["expose"] {
		out.Ports = append(out.Ports, Port{Target: parsePort(r).Target})
	}
	for _, v := range s.values["networks"] {
		out.Networks = append(slices.AppendSeq(out.Networks, maps.Keys(v.Fields())), v.Text())
	}

	for _, r := range s.paths["volumes"] {
		o.addMount(parseMount(r.Value), r.Dir)
	}
	if !c.isEnabled(s) {
		o.Disabled = append(o.Disabled, out)
		return
	}
	o.Services = append(o.Services, out)

	for _, r := range s.paths["build"] {
		o.Builds = append(o.Builds, path.Join(r.Dir, r.path))
	}
	for _, r := range s.values["build"] {
		if _, ok := s.paths["build"]["context"]; !ok {
			c.named = append(c.named, r.Dir)
			o.Builds = append(o.Builds, r.Dir)
		}
	}
}

// initScripts is where the images of PostgreSQL, MySQL and MongoDB read the scripts for a new database. They never write there.
const initScripts = "/docker-entrypoint-initdb.d"

func (o *Outline) addMount(m mount, dir string) {
	switch name, isRelative := m.inCheckout(dir); {
	case !isRelative || path.IsAbs(m.source):
	case m.readOnly || strings.HasPrefix(m.target, initScripts):
		o.ReadOnly = append(o.ReadOnly, name)
	default:
		o.Writable = append(o.Writable, name)
	}
}

// addFiles adds the compose files, their shared networks, and the volumes that stand for a relative path.
func (o *Outline) addFiles(c *projectChecker) {
	for _, f := range c.model.Files {
		o.Read = append(o.Read, f.File)

		for _, document := range f.Documents {
			for key, network := range document.Field("networks").Fields() {
				if external := network.Field("external"); isTrue(external.Text()) || external.Field("name").Text() != "" {
					o.ExternalNetworks = append(o.ExternalNetworks, key)
				} else if name := network.Field("name").Text(); name != "" && name != "poplin" {
					o.NamedNetworks = append(o.NamedNetworks, key)
				}
			}
		}
	}

	for _, fields := range mergeVolumes(c.model) {
		if device, isSet := fields["driver_opts.device"]; isSet {
			o.addMount(mount{source: device.Text()}, device.Dir)
		}
	}
}

// portFields are the parts of an entry of ports.
type portFields struct{ address, published, target, protocol string }

// splitPort reads the short syntax, [[ADDRESS:]PUBLISHED:]TARGET[/PROTOCOL], and the long one.
func splitPort(v deployer.Value, interpolate func(string) string) portFields {
	if v.Node.Kind == yaml.MappingNode {
		field := func(name string) string { return interpolate(v.Field(name).Node.Value) }
		return portFields{field("host_ip"), field("published"), field("target"), field("protocol")}
	}

	rest, protocol, _ := strings.Cut(interpolate(v.Node.Value), "/")
	rest, target := cutLast(rest)
	address, published := cutLast(rest)
	return portFields{address, published, target, protocol}
}

// parsePort keeps the variables in Entry, because that may be written again.
func parsePort(v deployer.Value) Port {
	p := Port{IsPublished: true, Entry: strconv.Quote(v.Node.Value)}

	var long map[string]string
	if v.Node.Decode(&long) == nil {
		entry, _ := json.Marshal(long) // it has only strings, which compose converts
		p.Entry = string(entry)
	}

	p.Public = rebind(v, "", true)
	p.Local = rebind(v, "127.0.0.1", true)
	p.Floating = rebind(v, "127.0.0.1", false)

	likely := splitPort(v, v.Expand)
	p.OnHost = ParsePorts(likely.published + "/" + likely.protocol)
	p.InContainer = ParsePorts(likely.target + "/" + likely.protocol)

	// A host may give the variables other values.
	certain := splitPort(v, deployer.MaskVariables)
	address, _ := netip.ParseAddr(strings.Trim(certain.address, "[]"))
	p.IsLocal = address.IsLoopback()

	if strings.EqualFold(cmp.Or(likely.protocol, "tcp"), "tcp") {
		first, last, _ := strings.Cut(likely.target, "-")
		p.Target = portNumber(first)
		p.LastTarget = portNumber(last)
		p.Published = portNumber(likely.published)
		p.IsVariable = strings.Contains(certain.target, "$")
	}
	return p
}

// rebind returns an entry of ports with another address, or with none.
func rebind(v deployer.Value, address string, keepsPort bool) string {
	var long map[string]string
	if v.Node.Decode(&long) == nil && long != nil {
		long["host_ip"] = address
		maps.DeleteFunc(long, func(key, value string) bool { return value == "" || (key == "published" && !keepsPort) })

		entry, _ := json.Marshal(long)
		return string(entry)
	}

	// The variables stay, unless one has several parts of the entry.
	parts := splitOutsideVariables(v.Node.Value)
	if expanded := splitOutsideVariables(v.Text()); len(expanded) != len(parts) {
		parts = expanded
	}

	published := ""
	if len(parts) > 1 && keepsPort {
		published = parts[len(parts)-2]
	}
	return strconv.Quote(strings.TrimLeft(address+":"+published+":"+parts[len(parts)-1], ":"))
}

// splitOutsideVariables splits a text at its colons, except for those of ${NAME:-DEFAULT}.
func splitOutsideVariables(text string) (parts []string) {
	start, depth := 0, 0
	for i, r := range text {
		switch {
		case r == '{':
			depth++
		case r == '}':
			depth--
		case r == ':' && depth == 0:
			parts = append(parts, text[start:i])
			start = i + 1
		}
	}
	return append(parts, text[start:])
}

// ParsePorts reads FIRST[-LAST][/PROTOCOL]. For other texts, it returns the zero value.
func ParsePorts(text string) schema.Ports {
	numbers, name, _ := strings.Cut(text, "/")
	first, last, _ := strings.Cut(numbers, "-")

	protocol, _ := schema.ParseProtocol(cmp.Or(name, "tcp"))
	ports := schema.Ports{Protocol: protocol, PortRange: schema.PortRange{First: portNumber(first), Last: portNumber(cmp.Or(last, first))}}
	if !protocol.HasPorts() || ports.First == 0 || ports.Last < ports.First {
		return schema.Ports{}
	}
	return ports
}

func cutLast(text string) (before, after string) {
	i := strings.LastIndexByte(text, ':')
	return text[:max(i, 0)], text[i+1:]
}

func portNumber(text string) uint16 {
	n, err := strconv.ParseUint(text, 10, 16)
	if err != nil {
		return 0
	}
	return uint16(n)
}

// IsDocument reports whether a file seems to have documents, unlike a compose file or the settings of a program.
func IsDocument(f schema.File) bool {
	content := text.Decode(f.Content)
	return documentVersion().Match(content) || documentKind().Match(content)
}

var documentKind = text.Pattern(`(?m)^kind: *["']?[A-Z]`)

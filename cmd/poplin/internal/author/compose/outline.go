package compose

import (
	"cmp"
	"encoding/json"
	"io/fs"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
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
	// Services are the enabled ones, sorted by name.
	Services []Service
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
	// Writable are the Paths that a container may change.
	Writable []string
}

// Service is a service of an Outline.
type Service struct {
	Name string
	// NetworkMode is "" if the service has a network namespace of its own on the project's networks.
	NetworkMode string
	Ports       []Port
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
		s := c.services[name]
		if c.isEnabled(s) {
			o.addService(c, name, s)
		}
	}

	o.Selected = namedProfiles(c.profiles)
	o.Profiles = c.projectProfiles()
	o.Inactive = c.inactiveProfiles()

	private := slices.Concat(o.EnvFiles, o.Secrets)
	o.Paths = slices.DeleteFunc(c.named, func(name string) bool { return slices.Contains(private, name) })
	for _, list := range []*[]string{&o.Profiles, &o.Inactive, &o.Secrets, &o.Paths, &o.Writable} {
		slices.Sort(*list)
		*list = slices.Compact(*list)
	}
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

func (o *Outline) addService(c *projectChecker, name string, s *service) {
	out := Service{Name: name, NetworkMode: s.networkMode(), Ports: lists.Map(s.values["ports"], parsePort)}
	for _, r := range s.values["expose"] {
		out.Ports = append(out.Ports, Port{Target: parsePort(r).Target})
	}
	o.Services = append(o.Services, out)

	for _, r := range s.values["build"] {
		if _, ok := s.paths["build"]["context"]; !ok {
			c.named = append(c.named, r.Dir)
		}
	}

	for _, r := range s.paths["volumes"] {
		m := parseMount(r.Value)
		if name, isRelative := m.inCheckout(r.Dir); isRelative && !m.readOnly {
			o.Writable = append(o.Writable, name)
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

	// A host may give the variables other values.
	certain := splitPort(v, deployer.MaskVariables)
	address, _ := netip.ParseAddr(strings.Trim(certain.address, "[]"))
	p.IsLocal = address.IsLoopback()

	if likely := splitPort(v, v.Expand); strings.EqualFold(cmp.Or(likely.protocol, "tcp"), "tcp") {
		first, last, _ := strings.Cut(likely.target, "-")
		p.Target = portNumber(first)
		p.LastTarget = portNumber(last)
		p.Published = portNumber(likely.published)
		p.IsVariable = strings.Contains(certain.target, "$")
	}
	return p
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
	return documentVersion.Match(content) || documentKind.Match(content)
}

var documentKind = regexp.MustCompile(`(?m)^kind: *["']?[A-Z]`)

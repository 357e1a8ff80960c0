package compose

import (
	"cmp"
	"maps"
	"net/netip"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	deployer "github.com/poplin-net/poplin/cmd/internal/compose"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/clone"
	"github.com/poplin-net/poplin/cmd/poplin/internal/plan/consequence"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// ReadPublished returns the ports that the enabled services of a Project publish, except for those on loopback addresses.
// Variables have their defaults, or the values of a committed .env. It skips invalid files, which CheckProjects reports.
func ReadPublished(dir string, p *schema.Project, work *clone.WorkTree) []consequence.PublishedPort {
	return slices.DeleteFunc(readPublished(dir, p, work), func(port consequence.PublishedPort) bool { return port.Address.IsLoopback() })
}

// ReadHostPorts returns the ports that a Project takes on its hosts, at any address.
func ReadHostPorts(dir string, p *schema.Project, work *clone.WorkTree) []schema.Ports {
	return lists.Map(readPublished(dir, p, work), func(port consequence.PublishedPort) schema.Ports { return port.Ports })
}

func readPublished(dir string, p *schema.Project, work *clone.WorkTree) []consequence.PublishedPort {
	c := newProjectChecker(p, work)
	c.useVariables(os.DirFS(filepath.Join(dir, p.Path)), committedDotEnv(dir, p, work))
	c.check(dir)

	var found []consequence.PublishedPort
	for _, name := range slices.Sorted(maps.Keys(c.services)) {
		s := c.services[name]
		if !c.isEnabled(s) || s.networkMode() == "host" { // Docker discards the ports of such a service
			continue
		}

		for _, v := range s.values["ports"] {
			if port, ok := parsePublished(v); ok {
				port.Service, port.Labels = name, s.labels()
				found = append(found, port)
			}
		}
	}
	return found
}

// committedDotEnv returns the .env that hosts get from git, or nil. It is beside the first compose file.
func committedDotEnv(dir string, p *schema.Project, work *clone.WorkTree) []byte {
	name, err := work.Resolve(path.Join(p.Path, path.Dir(cmp.Or(p.Files...)), ".env"))
	if err != nil || work.Omits(name) {
		return nil
	}

	content, _ := readLimited(os.DirFS(dir), name) // most projects have none
	return content
}

// parsePublished returns false for an entry that compose refuses.
func parsePublished(v deployer.Value) (consequence.PublishedPort, bool) {
	likely := splitPort(v, v.Expand)
	certain := splitPort(v, deployer.MaskVariables)

	p := consequence.PublishedPort{Entry: parsePort(v).Entry}
	p.Address, _ = netip.ParseAddr(strings.Trim(likely.address, "[]")) // most entries have none

	p.Targets = ParsePorts(likely.target).PortRange

	// A variable that stands alone may have the whole entry.
	isWhole := v.Node.Value != "" && certain.published == "" && strings.Contains(certain.target, "$")
	p.HasVariable = isWhole || strings.Contains(certain.address+certain.published+certain.protocol, "$")

	protocols := map[string]schema.Protocol{"tcp": schema.TCP, "udp": schema.UDP, "sctp": schema.SCTP}
	protocol, isKnown := protocols[strings.ToLower(cmp.Or(likely.protocol, "tcp"))]
	p.Ports.Protocol = protocol
	if likely.published == "" || likely.published == "0" {
		return p, isKnown
	}

	first, last, _ := strings.Cut(likely.published, "-")
	p.Ports.First = portNumber(first)
	p.Ports.Last = portNumber(cmp.Or(last, first))
	return p, isKnown && p.Ports.First != 0 && p.Ports.First <= p.Ports.Last
}

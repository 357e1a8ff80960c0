package rules

import (
	"cmp"
	"fmt"
	"math"
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/plan/consequence"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/access"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/text"
)

// maxNamedPorts is how many ranges one consequence names.
const maxNamedPorts = 8

// closedProjectPorts warns of the published ports of Projects that a firewall closes.
func closedProjectPorts(c consequence.Projects) []api.Consequence {
	firewalls := enforcingFirewalls(c.Before, c.After)
	if len(firewalls) == 0 {
		return nil
	}

	var found []api.Consequence
	for _, project := range c.After.Projects {
		published := c.Published(project)

		var findings []closure
		nodes := map[closure][]string{}
		for _, node := range project.Nodes {
			f := firewalls[node]
			if c.IsDeployed(project, node) {
				f.before = access.Ruleset{} // all its ports count as new
			}

			for _, finding := range f.closures(published) {
				finding.exception = f.exception()
				findings = lists.AppendNew(findings, finding)
				nodes[finding] = lists.AppendNew(nodes[finding], node)
			}
		}

		for _, finding := range findings {
			where := record.JoinNames(nodes[finding]) + finding.exception
			what := fmt.Sprintf("project %s publishes %s on %s; %s", project.Meta.Name, finding.what, where, finding.remedy)
			found = append(found, api.Consequence{What: schema.Printable(what), Severity: api.Warning})
		}
	}
	return found
}

// firewallChange has the rules of one node. The zero Ruleset closes nothing.
type firewallChange struct{ before, after access.Ruleset }

// enforcingFirewalls returns the rules of the nodes that have a Project and enforce after the change, by their names.
func enforcingFirewalls(before, after *schema.Config) map[string]firewallChange {
	firewalls := map[string]firewallChange{}
	for _, project := range after.Projects {
		for _, node := range project.Nodes {
			if _, isKnown := firewalls[node]; isKnown || access.ModeOf(after, node) != schema.FirewallEnforce {
				continue
			}

			f := firewallChange{after: access.Compile(after, nil, access.AssumedHost(node))}
			if before != nil {
				f.before = access.Compile(before, nil, access.AssumedHost(node))
			}
			firewalls[node] = f
		}
	}
	return firewalls
}

// closure has the parts of a consequence before and after its nodes.
type closure struct{ what, exception, remedy string }

// closures describes the published ports that are closed after the change, and not before it.
func (f firewallChange) closures(published []consequence.PublishedPort) []closure {
	var fixed []schema.Ports
	var others []closure

	for _, p := range published {
		if p.Ports.First == 0 {
			others = append(others, f.closureOfUnknown(p)...)
			continue
		}

		closed := withoutPorts(closedPorts(f.after, p.Address, p.Ports), closedPorts(f.before, p.Address, p.Ports))
		if len(closed) > 0 && p.HasVariable {
			c := closureOf(closed)
			c.remedy += ", unless the host's .env changes " + p.Entry
			others = append(others, c)
		} else {
			fixed = lists.AppendNew(fixed, closed...)
		}
	}

	if len(fixed) == 0 {
		return others
	}
	return slices.Insert(others, 0, closureOf(fixed))
}

func closureOf(closed []schema.Ports) closure {
	slices.SortFunc(closed, func(a, b schema.Ports) int {
		return cmp.Or(cmp.Compare(a.First, b.First), cmp.Compare(a.Protocol, b.Protocol))
	})
	names := strings.Join(text.Shorten(lists.Map(closed, schema.Ports.String), maxNamedPorts), ", ")

	if len(closed) == 1 && closed[0].First == closed[0].Last {
		return closure{what: names + ", which stays closed", remedy: "add it to spec.firewall.allow to open it"}
	}
	return closure{what: names + ", which stay closed", remedy: "add them to spec.firewall.allow to open them"}
}

// closureOfUnknown describes an entry whose port the files do not tell, unless all ports that it may get are open.
func (f firewallChange) closureOfUnknown(p consequence.PublishedPort) []closure {
	possible := p.Ports
	possible.PortRange = schema.PortRange{First: 32768, Last: 60999} // the default of net.ipv4.ip_local_port_range
	c := closure{
		what:   p.Entry + " at a random port, which stays closed",
		remedy: "to open it, give it a fixed port, and add that to spec.firewall.allow",
	}

	if p.HasVariable {
		possible.PortRange = schema.PortRange{First: 1, Last: math.MaxUint16}
		c = closure{
			what:   p.Entry + ", whose port may stay closed",
			remedy: "only the host knows the variable, so check that spec.firewall.allow has the port",
		}
	}

	if len(closedPorts(f.after, p.Address, possible)) == 0 || len(closedPorts(f.before, p.Address, possible)) > 0 {
		return nil
	}
	return []closure{c}
}

// isForLinks reports whether a grant trusts whole links, such as a VPN. It says nothing about a new port.
func isForLinks(g access.Grant) bool { return len(g.Ports) == 0 && len(g.Links) > 0 }

// exception names those links, or returns "".
func (f firewallChange) exception() string {
	var links []string
	for _, g := range lists.Filter(f.after.Grants, isForLinks) {
		links = lists.AppendNew(links, g.Links...)
	}

	if len(links) == 0 {
		return ""
	}
	return ", except for the links " + strings.Join(links, ", ")
}

// closedPorts returns the parts of a range that the rules open to nobody, or only on whole links.
func closedPorts(r access.Ruleset, at netip.Addr, ports schema.Ports) []schema.Ports {
	if !r.Enforces() {
		return nil
	}

	closed := []schema.Ports{ports}
	for _, g := range r.Grants {
		hasAddress := len(g.To) == 0 || slices.Contains(g.To, at) // the address of a Service leads to no published port

		switch {
		case g.IsForNobody() || !hasAddress || isForLinks(g):
		case len(g.Ports) == 0:
			return nil
		default:
			closed = withoutPorts(closed, g.Ports)
		}
	}
	return closed
}

// withoutPorts returns the parts of some ranges that are in none of the excluded ones.
func withoutPorts(list, excluded []schema.Ports) []schema.Ports {
	for _, e := range excluded {
		var rest []schema.Ports
		for _, p := range list {
			if p.Protocol != e.Protocol || p.Last < e.First || e.Last < p.First {
				rest = append(rest, p)
				continue
			}

			if p.First < e.First {
				rest = append(rest, schema.Ports{Protocol: p.Protocol, PortRange: schema.PortRange{First: p.First, Last: e.First - 1}})
			}
			if e.Last < p.Last {
				rest = append(rest, schema.Ports{Protocol: p.Protocol, PortRange: schema.PortRange{First: e.Last + 1, Last: p.Last}})
			}
		}
		list = rest
	}
	return list
}

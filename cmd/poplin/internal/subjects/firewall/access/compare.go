package access

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"
	"sync"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// Beyond returns what r opens and other does not, as grants that are cut down to those ports and senders. It takes both
// as enforced, and leaves out the ports that nodes open for each other.
func (r Ruleset) Beyond(other Ruleset) []Grant {
	known := map[string]bool{}
	for _, g := range other.Grants {
		known[g.effect()] = true
	}

	covered := sync.OnceValue(func() coverage { return newCoverage(other) })

	var out []Grant
	for _, g := range r.Grants {
		if g.Kind == Cluster || known[g.effect()] {
			continue
		}

		if part, isNew := covered().cut(r, g); isNew {
			out = append(out, part)
		}
	}
	return out
}

func (g Grant) withSenders(from []netip.Prefix, fromNodes bool) Grant {
	g.From = from
	g.FromNodes = fromNodes
	return g
}

// effect is equal for grants that open the same.
func (g Grant) effect() string {
	senders := lists.Map(g.From, netip.Prefix.String)
	g.From = nil // Who would shorten the list

	return g.What() + " " + g.Who() + " " + strings.Join(senders, " ")
}

// What describes the ports, such as "22/tcp, 53/udp", "80/tcp of 192.0.2.1" or "all ports".
func (g Grant) What() string {
	what := cmp.Or(strings.Join(lists.Map(g.Ports, schema.Ports.String), ", "), "all ports")
	if len(g.To) > 0 {
		what += " of " + strings.Join(lists.Map(g.To, netip.Addr.String), ", ")
	}
	return what
}

// IsForAll reports whether a grant admits any address of a family.
func (g Grant) IsForAll() bool {
	return g.Everybody || slices.ContainsFunc(g.From, func(p netip.Prefix) bool { return p.Bits() == 0 })
}

// ForPrograms returns the rules without the grants for the addresses of Services and pods. A load balancer with the port 22
// opens nothing for an SSH server that listens on all addresses.
func (r Ruleset) ForPrograms() Ruleset {
	r.Grants = lists.Filter(r.Grants, func(g Grant) bool { return g.Kind != Frontend || len(g.To) == 0 })
	return r
}

// OpenPorts returns those of some TCP ports of programs that all addresses of a family reach, on any link.
func (r Ruleset) OpenPorts(ports []uint16) []uint16 {
	r = r.ForPrograms()

	return lists.Filter(ports, func(port uint16) bool {
		return !r.Enforces() || slices.ContainsFunc(r.Grants, func(g Grant) bool {
			return g.IsForAll() && len(g.Links) == 0 && g.Opens(schema.TCP, netip.AddrPortFrom(netip.IPv6Unspecified(), port))
		})
	})
}

// AdmitsLogin reports whether an SSH client of a host can log in again. If its port is not known, any port of the server will do.
func (r Ruleset) AdmitsLogin(login hostfit.Client, h hostfit.Access) bool {
	ports := []uint16{login.Port}
	if login.Port == 0 {
		ports = h.SSHPorts
	}
	login.To = lists.First(h.SSHAddresses, func(a netip.Addr) bool { return a.Is4() == login.Address.Is4() })

	return slices.ContainsFunc(ports, func(port uint16) bool {
		login.Port = port
		return !r.Drops(PacketOf(login))
	})
}

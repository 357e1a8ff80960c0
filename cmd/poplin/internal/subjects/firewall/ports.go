package firewall

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/access"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/host"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/view"
	"github.com/poplin-net/poplin/reconciler/docker"
	"github.com/poplin-net/poplin/reconciler/sockets"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// firstEphemeralPort is where Linux begins to choose the ports of clients by default.
const firstEphemeralPort = 32768

// listeningPorts returns the ports whose denied clients the table records, sorted. The caller holds f.mu.
func (f *Firewall) listeningPorts(r access.Ruleset) ([]schema.Ports, error) {
	tcp, tcpErr := sockets.Listeners(schema.TCP)
	udp, udpErr := sockets.Listeners(schema.UDP)

	var out []schema.Ports
	seen := map[uint16]bool{}
	for _, s := range slices.Concat(tcp, udp) {
		// A client's socket looks like a server's, but seldom lasts from one poll to the next.
		port := s.Local.Port()
		isBrief := s.Protocol == schema.UDP && s.Inode != 0 && port >= firstEphemeralPort && !f.kernel.udpPorts[port]
		seen[port] = seen[port] || s.Protocol == schema.UDP

		if !isBrief && !s.Local.Addr().IsLoopback() {
			out = append(out, access.Port(s.Protocol, port))
		}
	}
	f.kernel.udpPorts = seen

	for _, g := range r.Grants {
		if g.Kind == access.Frontend && !g.Everybody {
			out = append(out, g.Ports...)
		}
	}
	out = append(out, f.containerPorts...)

	slices.SortFunc(out, comparePorts)
	return slices.Compact(out), errors.Join(tcpErr, udpErr)
}

func comparePorts(a, b schema.Ports) int {
	return cmp.Or(cmp.Compare(a.First, b.First), cmp.Compare(a.Protocol, b.Protocol))
}

// use is what receives the packets for a port of the host.
type use struct {
	port schema.Ports
	// address is invalid for all addresses of the host.
	address          netip.Addr
	program, project string
}

// listenerUses returns the ports of programs and containers.
func (s *Survey) listenerUses(ctx context.Context, r access.Ruleset) ([]use, error) {
	tcp, tcpErr := s.Firewall.reader.TCPListeners()
	udp, udpErr := host.UDPListeners()
	listeners := slices.Concat(tcp, udp)

	var published []docker.PublishedPort
	var dockerErr error
	if slices.ContainsFunc(listeners, func(l host.Listener) bool { return l.Owner.IsDocker() }) {
		published, dockerErr = docker.PublishedPorts(ctx, s.Containers.DockerSocket)
	}

	byPort := map[string][]docker.PublishedPort{}
	for _, p := range published {
		key := portKey(p.Protocol, p.At.Port())
		byPort[key] = append(byPort[key], p)
	}

	var out []use
	for _, l := range listeners {
		u := use{port: access.Port(l.Protocol, l.Local.Port()), address: l.Local.Addr(), program: l.Owner.Program()}

		if containers := byPort[portKey(l.Protocol.NFT(), l.Local.Port())]; l.Owner.IsDocker() && len(containers) > 0 {
			c := cmp.Or(lists.First(containers, func(p docker.PublishedPort) bool { return p.At == l.Local }), containers[0])
			u.program = cmp.Or(c.Service, c.Container)
			u.project = c.Project
		}

		if l.Inode == 0 || u.program == "" { // a tunnel of the kernel has no process
			isOwn := func(g access.Grant) bool { return g.Kind == access.Cluster && g.Opens(l.Protocol, l.Local) }
			u.program = cmp.Or(lists.First(r.Grants, isOwn).Reason, "the kernel")
		}
		out = append(out, u)
	}

	raw, rawErr := host.RawListeners()
	for _, l := range raw {
		if !slices.Contains(access.AlwaysOpen, l.Protocol) {
			out = append(out, use{port: access.Port(l.Protocol, 0), program: l.Owner.Program()})
		}
	}
	return out, errors.Join(tcpErr, udpErr, rawErr, dockerErr)
}

func portKey(protocol string, port uint16) string { return fmt.Sprintf("%d/%s", port, protocol) }

// translatedUses returns the ports that Poplin translates, which have no socket.
func translatedUses(r access.Ruleset, h hostfit.Access, snap round.Snapshot) []use {
	var out []use
	for _, g := range r.Grants {
		if g.Kind != access.Frontend {
			continue
		}

		if len(g.To) == 0 {
			out = append(out, use{port: g.Ports[0], program: g.User})
		}
		for _, a := range g.To {
			if !g.Everybody || slices.Contains(h.Addresses, a) || slices.Contains(snap.Result.Announced, a) {
				out = append(out, use{port: g.Ports[0], address: a, program: g.User})
			}
		}
	}
	return append(out, containerUses(snap.Inputs)...)
}

// containerUses returns the ports that Poplin publishes for the containers of its CNI plugin.
func containerUses(in round.Inputs) (out []use) {
	for _, c := range in.Containers {
		for _, p := range c.HostPorts {
			out = append(out, use{port: access.Port(p.Protocol, p.Port), address: p.Address, program: c.Name})
		}
	}
	return out
}

// describePorts returns one row for the addresses of each program on a port.
func describePorts(uses []use, r access.Ruleset) []view.Port {
	slices.SortStableFunc(uses, func(a, b use) int {
		return cmp.Or(comparePorts(a.port, b.port), strings.Compare(a.program, b.program), a.address.Compare(b.address))
	})

	rulesFor := indexGrants(r, uses)

	out := []view.Port{}
	for len(uses) > 0 {
		first := uses[0]
		n := 1
		for n < len(uses) && uses[n].port == first.port && uses[n].program == first.program && uses[n].project == first.project {
			n++
		}

		p := view.Port{Port: first.port.First, Protocol: first.port.Protocol.Name(), Program: first.program, Project: first.project}
		p.Addresses = slices.Compact(lists.Map(uses[:n], func(u use) netip.Addr { return u.address }))
		if slices.Contains(p.Addresses, netip.Addr{}) || slices.Contains(p.Addresses, netip.IPv6Unspecified()) {
			p.Addresses = nil
		}

		p.Access, p.Rules = judge(rulesFor(p.Port), p)
		out = append(out, p)
		uses = uses[n:]
	}
	return out
}

// indexGrants returns a function that narrows the rules to the grants that may open a port number of some uses, which are
// sorted by port. Without it, each row would try each grant.
func indexGrants(r access.Ruleset, uses []use) func(uint16) access.Ruleset {
	numbers := slices.Compact(lists.Map(uses, func(u use) uint16 { return u.port.First }))
	positions := map[uint16][]int{} // in r.Grants
	var forAll []int

	for position, g := range r.Grants {
		if len(g.Ports) == 0 {
			forAll = append(forAll, position)
		}
		for _, ports := range g.Ports {
			for i, _ := slices.BinarySearch(numbers, ports.First); i < len(numbers) && numbers[i] <= ports.Last; i++ {
				positions[numbers[i]] = append(positions[numbers[i]], position)
			}
		}
	}

	return func(number uint16) access.Ruleset {
		if number == 0 { // a protocol without ports
			return r
		}

		matching := slices.Concat(forAll, positions[number])
		slices.Sort(matching)

		narrowed := r
		narrowed.Grants = lists.Map(slices.Compact(matching), func(position int) access.Grant { return r.Grants[position] })
		return narrowed
	}
}

// protocolOf undoes schema.Protocol.Name.
func protocolOf(p view.Port) schema.Protocol {
	protocol, _ := schema.ParseProtocol(p.Protocol) // an unknown one is 0, which no rule has
	return protocol
}

func portsOf(p view.Port) schema.Ports { return access.Port(protocolOf(p), p.Port) }

// judge says who may reach a port from outside.
func judge(r access.Ruleset, p view.Port) (view.Access, []view.Rule) {
	addresses := lists.Filter(p.Addresses, func(a netip.Addr) bool { return !a.IsLoopback() })
	switch {
	case len(p.Addresses) == 0:
		addresses = []netip.Addr{netip.IPv6Unspecified()}
	case len(addresses) == 0:
		return view.Local, nil
	}
	if !r.IsOn() {
		return view.Unfiltered, nil
	}
	if slices.ContainsFunc(addresses, netip.Addr.IsUnspecified) {
		r = r.ForPrograms()
	}

	protocol := protocolOf(p)
	verdict := view.Closed

	var rules []view.Rule
	needed := access.ReachesContainers
	switch p.Bridge {
	case "":
		needed = access.ReachesHost
	case access.ClusterBridge:
		needed = access.ReachesPods
		rules = append(rules, view.Rule{From: "the cluster and its clientCIDRs", Reason: "always open"})
	}

	for _, g := range r.Grants {
		opens := func(a netip.Addr) bool { return g.Opens(protocol, netip.AddrPortFrom(a, p.Port)) }
		if g.IsForNobody() || g.Reach() < needed || !slices.ContainsFunc(addresses, opens) {
			continue
		}

		origin := api.Origin{File: g.Place.File, Line: g.Place.Line}
		rules = lists.AppendNew(rules, view.Rule{From: g.Who(), Reason: g.Reason, Origin: origin, AllPorts: len(g.Ports) == 0})
		if g.Everybody && len(g.Links) == 0 {
			verdict = view.Everybody
		}
	}

	for _, e := range access.Exemptions {
		if p.Bridge == "" && protocol == schema.UDP && e.Port == p.Port {
			rules = lists.AppendNew(rules, view.Rule{From: "the packets of " + e.Name, Reason: "always open"})
		}
	}

	if verdict == view.Closed && len(rules) > 0 {
		verdict = view.Some
	}
	return verdict, rules
}

// isOn reports whether a port is on an address.
func isOn(p view.Port, a netip.Addr) bool {
	return len(p.Addresses) == 0 || slices.Contains(p.Addresses, a) || slices.Contains(p.Addresses, schema.FamilyOf(a).Wildcard())
}

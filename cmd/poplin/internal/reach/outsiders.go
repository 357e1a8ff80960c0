package reach

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// partition groups outside clients that get the same answers, so that a list of 1,000 addresses costs one question.
// A rule asks only whether a client is in a list, and not which entry has it.
type partition struct {
	// samples has an address for each client. sorted has their indexes in the order of the addresses.
	samples []netip.Addr
	sorted  []int

	classes []int // by client
	last    int   // the highest class
}

// newPartition returns the classes of some pieces in two revisions, without regard to the entries of firewalls.
func newPartition(pieces []schema.AddrRange, revisions ...*Network) partition {
	p := partition{samples: lists.Map(pieces, Sample), classes: make([]int, len(pieces))}
	for i := range pieces {
		p.sorted = append(p.sorted, i)
	}
	slices.SortFunc(p.sorted, func(a, b int) int { return p.samples[a].Compare(p.samples[b]) })

	p.refine(address{netip.PrefixFrom(netip.IPv4Unspecified(), 0)})
	p.refine(exactly(stranger))

	for _, n := range revisions {
		for _, list := range n.clientLists() {
			p.refine(list)
		}
		p.refine(n.config.Cluster.DNS.AllowFrom)
		p.refine(n.config.Cluster.LANDNS.AllowFrom)

		for _, r := range n.config.Routes {
			for _, closed := range r.Closed {
				p.refine(closed.Allow)
				p.refine(closed.Deny)
			}
		}

		// Rules treat the addresses of the cluster one by one.
		p.visit(n.ownRanges(), func(client int) {
			p.last++
			p.classes[client] = p.last
		})
	}
	return p
}

// ownRanges returns all ranges in which a revision may have a pod or a node.
func (n *Network) ownRanges() []netip.Prefix {
	out := slices.Concat(n.innerRanges(), n.nodeAddresses())
	for _, host := range n.nodes {
		out = append(out, host.claims...)
	}
	for _, s := range n.config.Subnets {
		out = append(out, s.CIDRs...)
	}

	for _, document := range n.config.Nodes {
		for _, a := range lists.Filter(append(slices.Clip(document.Addresses), document.Advertise.Addr()), netip.Addr.IsValid) {
			out = append(out, exactly(a)...)
		}
	}
	return out
}

// visit calls a function for each client in a list of ranges.
func (p *partition) visit(list []netip.Prefix, f func(client int)) {
	compare := func(client int, a netip.Addr) int { return p.samples[client].Compare(a) }

	for _, r := range schema.Outermost(list) {
		i, _ := slices.BinarySearchFunc(p.sorted, r.Masked().Addr(), compare)
		for ; i < len(p.sorted) && r.Contains(p.samples[p.sorted[i]]); i++ {
			f(p.sorted[i])
		}
	}
}

// refine separates the clients in a list from the others of their class.
func (p *partition) refine(list []netip.Prefix) {
	inside := map[int]int{}
	p.visit(list, func(client int) {
		class := p.classes[client]
		if inside[class] == 0 {
			p.last++
			inside[class] = p.last
		}
		p.classes[client] = inside[class]
	})
}

// classesAt returns the classes at a target. A firewall sees the address of an outside client only at the port that it dials.
func (p partition) classesAt(t Target, revisions ...*Network) []int {
	p.classes = slices.Clone(p.classes)
	for _, n := range revisions {
		p.refineByEntries(n.config.Cluster.Firewall.Allow, t)
		for _, document := range n.config.Nodes {
			p.refineByEntries(document.Firewall.Allow, t)
		}
	}
	return p.classes
}

// refineByEntries applies the entries of one document. Those for the same port and links count as one list.
func (p *partition) refineByEntries(entries []schema.FirewallEntry, t Target) {
	isDialed := func(r schema.Ports) bool { return r.Protocol == t.Protocol && r.Contains(t.Port) }

	byLinks := map[string][]netip.Prefix{}
	for i := range entries {
		switch e := &entries[i]; {
		case t.URL.Path != "": // the proxies may have any port
			p.refine(e.From)
		case len(e.Ports)+len(e.Protocols) == 0 || slices.ContainsFunc(e.Ports, isDialed):
			links := strings.Join(e.Links, " ")
			byLinks[links] = append(byLinks[links], e.From...)
		}
	}

	for _, list := range byLinks {
		p.refine(list)
	}
}

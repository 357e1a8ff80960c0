package access

import (
	"fmt"
	"math"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/reconciler/policy"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// coverage indexes the grants of a Ruleset, so that a comparison need not read all of them for each grant of another.
type coverage map[scope][]*layer

// scope is a destination and a pattern of links. The zero value of each stands for all.
type scope struct {
	to   netip.Addr
	link string
}

// layer has the grants with the same destinations and the same pattern of links.
type layer struct {
	to []netip.Addr
	// open has the ports by range of senders. It is a binary trie: each range that contains a key is a key, too.
	open map[netip.Prefix]policy.Ports
}

func newCoverage(r Ruleset) coverage {
	c := coverage{}
	byKey := map[[2]string]*layer{}
	grants := map[*layer][]Grant{}

	for _, g := range r.Grants {
		for _, link := range orZero(g.Links) {
			key := [2]string{fmt.Sprint(g.To), link}
			if byKey[key] == nil {
				byKey[key] = &layer{to: g.To, open: map[netip.Prefix]policy.Ports{}}
				for _, to := range orZero(g.To) {
					c[scope{to, link}] = append(c[scope{to, link}], byKey[key])
				}
			}
			grants[byKey[key]] = append(grants[byKey[key]], g)
		}
	}

	for l, list := range grants {
		l.fill(r, list)
	}
	return c
}

// orZero returns a list, or one with the zero value if it is empty.
func orZero[T any](list []T) []T {
	if len(list) == 0 {
		return make([]T, 1)
	}
	return list
}

// fill adds grants of r to the layer.
func (l *layer) fill(r Ruleset, grants []Grant) {
	var forNodes []policy.Ports
	sets := map[netip.Prefix][]policy.Ports{}
	for _, g := range grants {
		ports := portSet(g.Ports)
		if len(ports) == 0 {
			ports = everyPort()
		}
		if g.FromNodes {
			forNodes = append(forNodes, ports)
		}
		for _, p := range r.Senders(g.withSenders(g.From, false)) {
			sets[p] = append(sets[p], ports)
		}
	}

	if ports := unite(forNodes); len(ports) > 0 {
		for _, p := range r.Nodes {
			sets[p] = append(sets[p], ports)
		}
	}

	for p, list := range sets {
		l.open[p.Masked()] = l.open[p.Masked()].Union(unite(list))
		for bits := p.Bits() - 1; bits >= 0; bits-- {
			outer := netip.PrefixFrom(p.Addr(), bits).Masked()
			if _, isKnown := l.open[outer]; isKnown {
				break
			}
			l.open[outer] = nil
		}
	}
}

func portSet(list []schema.Ports) policy.Ports {
	return policy.NewPorts(lists.Map(list, func(p schema.Ports) policy.PortRange { return policy.PortRange(p) })...)
}

// everyPort returns all ports of all protocols. That includes the protocol 0, which no document can name.
func everyPort() (out policy.Ports) {
	for protocol := range math.MaxUint8 + 1 {
		out = append(out, policy.PortRange{Protocol: schema.Protocol(protocol), PortRange: schema.PortRange{Last: math.MaxUint16}})
	}
	return out
}

func unite(sets []policy.Ports) policy.Ports {
	if len(sets) == 1 {
		return sets[0]
	}
	return policy.NewPorts(slices.Concat(sets...)...)
}

// layersFor returns the layers that have all destinations of a grant, and match a link. Only those for all links match "".
func (c coverage) layersFor(g Grant, link string) (out []*layer) {
	patterns := []string{"", link}
	for i := range len(link) + 1 {
		patterns = append(patterns, link[:i]+"*")
	}

	for _, pattern := range lists.AppendNew(nil, patterns...) {
		out = append(out, c[scope{link: pattern}]...)
		if len(g.To) > 0 {
			hasAll := func(l *layer) bool { return slices.Equal(g.To, l.to) || len(lists.Without(g.To, l.to)) == 0 }
			out = append(out, lists.Filter(c[scope{g.To[0], pattern}], hasAll)...)
		}
	}
	return out
}

// cut returns the part of a grant that is not covered: the ports that some sender lacks, and the senders that lack some port.
// r is the Ruleset of the grant. isNew is false if there is no such part.
func (c coverage) cut(r Ruleset, g Grant) (_ Grant, isNew bool) {
	ports := portSet(orZero(g.Ports)) // only another grant for all ports has the protocol 0
	byLink := lists.Map(orZero(g.Links), func(link string) []*layer { return c.layersFor(g, link) })

	var missing policy.Ports
	lacksPort := func(senders netip.Prefix) (lacks bool) {
		for _, layers := range byLink {
			closed := closedFor(layers, netip.PrefixFrom(senders.Addr(), 0).Masked(), senders, ports)
			missing = missing.Union(closed)
			lacks = lacks || len(closed) > 0
		}
		return lacks
	}

	if g.Everybody {
		isNew = lists.Count(r.Senders(g), lacksPort) > 0
	} else {
		g.From = lists.Filter(g.From, lacksPort)
		g.FromNodes = g.FromNodes && lists.Count(r.Nodes, lacksPort) > 0
		isNew = !g.IsForNobody()
	}

	g.Ports = lists.Filter(g.Ports, func(p schema.Ports) bool { return len(policy.Ports{policy.PortRange(p)}.Intersect(missing)) > 0 })
	return g, isNew
}

// closedFor returns those of some ports that the layers do not open to all of some senders. It descends the tries from the range at.
func closedFor(layers []*layer, at, senders netip.Prefix, ports policy.Ports) policy.Ports {
	isInTrie := false
	for _, l := range layers {
		open, found := l.open[at]
		ports = ports.Without(open)
		isInTrie = isInTrie || found
	}

	half := func(a netip.Addr) policy.Ports {
		return closedFor(layers, netip.PrefixFrom(a, at.Bits()+1).Masked(), senders, ports)
	}
	switch {
	case !isInTrie || len(ports) == 0 || at.IsSingleIP():
		return ports
	case at.Bits() < senders.Bits():
		return half(senders.Addr())
	}

	closed := half(at.Addr())
	if slices.Equal(closed, ports) {
		return closed
	}
	return closed.Union(half(schema.RangeOf(at).Last))
}

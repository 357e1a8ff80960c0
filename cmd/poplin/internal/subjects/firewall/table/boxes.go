package table

import (
	"cmp"
	"maps"
	"slices"

	"github.com/poplin-net/poplin/schema"
)

// box stands for the packets from a range of addresses to a range of ports.
type box struct {
	ports   schema.Ports
	senders schema.AddrRange
}

// disjoint returns boxes that cover the same packets, and do not overlap. The kernel refuses overlapping elements.
// All addresses must be of one family.
func disjoint(boxes []box) []box {
	byProtocol := map[schema.Protocol][]box{}
	for _, b := range boxes {
		byProtocol[b.ports.Protocol] = append(byProtocol[b.ports.Protocol], b)
	}

	var out []box
	for _, protocol := range slices.Sorted(maps.Keys(byProtocol)) {
		out = append(out, sweep(protocol, byProtocol[protocol])...)
	}
	return out
}

// sweep visits the ports at which a box begins or ends. A range of senders stays one box for as long as it does not change,
// so an entry for many ports is not cut up by the entries for other senders.
func sweep(protocol schema.Protocol, boxes []box) []box {
	type step struct {
		senders schema.AddrRange
		count   int // 1 at the first port, and -1 after the last
	}

	steps := map[int][]step{}
	for _, b := range boxes {
		first, after := int(b.ports.First), int(b.ports.Last)+1
		steps[first] = append(steps[first], step{b.senders, 1})
		steps[after] = append(steps[after], step{b.senders, -1})
	}

	var out []box
	active := map[schema.AddrRange]int{}  // counts the boxes that have the current port
	growing := map[schema.AddrRange]int{} // has the first port of each box of the result that has not ended

	for _, port := range slices.Sorted(maps.Keys(steps)) {
		for _, s := range steps[port] {
			if active[s.senders] += s.count; active[s.senders] == 0 {
				delete(active, s.senders)
			}
		}

		next := map[schema.AddrRange]int{}
		for _, senders := range merge(slices.Collect(maps.Keys(active))) {
			next[senders] = port
			if first, continues := growing[senders]; continues {
				next[senders] = first
				delete(growing, senders)
			}
		}

		for senders, first := range growing {
			ports := schema.Ports{Protocol: protocol, PortRange: schema.PortRange{First: uint16(first), Last: uint16(port - 1)}}
			out = append(out, box{ports, senders})
		}
		growing = next
	}

	slices.SortFunc(out, func(a, b box) int {
		return cmp.Or(cmp.Compare(a.ports.First, b.ports.First), a.senders.First.Compare(b.senders.First))
	})
	return out
}

// merge sorts ranges, and joins those that overlap or touch.
func merge(ranges []schema.AddrRange) []schema.AddrRange {
	slices.SortFunc(ranges, func(a, b schema.AddrRange) int { return a.First.Compare(b.First) })

	var out []schema.AddrRange
	for _, r := range ranges {
		last := len(out) - 1
		switch {
		case last < 0 || (out[last].Last.Less(r.First) && out[last].Last.Next() != r.First):
			out = append(out, r)
		case out[last].Last.Less(r.Last):
			out[last].Last = r.Last
		}
	}
	return out
}

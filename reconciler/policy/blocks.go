package policy

import (
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/schema"
)

// blockGrant allows connections with the addresses of a block.
type blockGrant struct {
	block *schema.IPBlock
	ports Ports
}

// prefixPorts allows connections with the addresses of a prefix.
type prefixPorts struct {
	prefix netip.Prefix
	ports  Ports
}

// disjoint returns what some grants allow in a family, as sorted prefixes that do not overlap. Older
// kernels accept overlapping ranges, and then find only one of them.
func disjoint(f schema.Family, grants []blockGrant) []prefixPorts {
	var parts []prefixPorts
	for _, g := range grants {
		if schema.FamilyOf(g.block.CIDR.Addr()) != f || len(g.ports) == 0 {
			continue
		}
		for _, p := range subtract(g.block.CIDR, g.block.Except) {
			parts = append(parts, prefixPorts{p, g.ports})
		}
	}

	slices.SortFunc(parts, func(a, b prefixPorts) int { return a.prefix.Compare(b.prefix) })
	return flatten(nil, netip.PrefixFrom(f.Wildcard(), 0), nil, parts)
}

// flatten appends the disjoint prefixes within whole. All of it has the ports outer. parts are sorted,
// and lie within it.
func flatten(out []prefixPorts, whole netip.Prefix, outer Ports, parts []prefixPorts) []prefixPorts {
	for len(parts) > 0 && parts[0].prefix == whole {
		outer = outer.Union(parts[0].ports)
		parts = parts[1:]
	}

	if len(parts) == 0 {
		if len(outer) > 0 {
			out = append(out, prefixPorts{whole, outer})
		}
		return out
	}

	low, high := halves(whole)
	split, _ := slices.BinarySearchFunc(parts, high.Addr(), func(p prefixPorts, a netip.Addr) int { return p.prefix.Addr().Compare(a) })
	out = flatten(flatten(out, low, outer, parts[:split]), high, outer, parts[split:])

	if n := len(out); n >= 2 && out[n-2].prefix == low && out[n-1].prefix == high && slices.Equal(out[n-2].ports, out[n-1].ports) {
		out = append(out[:n-2], prefixPorts{whole, out[n-1].ports})
	}
	return out
}

// subtract returns the prefixes that make up a prefix without some others.
func subtract(whole netip.Prefix, except []netip.Prefix) []netip.Prefix {
	var inside []netip.Prefix
	for _, p := range except {
		switch {
		case !p.Overlaps(whole):
		case p.Bits() <= whole.Bits():
			return nil
		default:
			inside = append(inside, p)
		}
	}

	if len(inside) == 0 {
		return []netip.Prefix{whole}
	}
	low, high := halves(whole)
	return append(subtract(low, inside), subtract(high, inside)...)
}

// halves splits a prefix with more than one address.
func halves(p netip.Prefix) (low, high netip.Prefix) {
	return netip.PrefixFrom(p.Addr(), p.Bits()+1), netip.PrefixFrom(schema.RangeOf(p).Last, p.Bits()+1).Masked()
}

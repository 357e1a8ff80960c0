package ledger

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"net/netip"
	"slices"

	"github.com/gaissmai/bart"
)

// Policy says which subnets the documents allow this node to claim.
type Policy struct {
	// PodCIDRs are the ranges that subnets are cut from, in order of preference.
	PodCIDRs         []netip.Prefix
	SubnetLengthIPv4 int // bits
	SubnetLengthIPv6 int // bits
	// FormerCIDRs are other ranges in which claims count, although this node makes none
	// there: those of earlier documents that claims still use, or of unconfirmed ones.
	FormerCIDRs []netip.Prefix
	// Nodes are this node and those that the documents name; empty: any node may own
	// subnets.
	Nodes map[string]bool
	// Pinned are the subnets that the documents give to nodes. They void claims
	// that overlap them.
	Pinned []netip.Prefix
	// PinnedHere are those of Pinned that belong to this node. Their pods need no claim.
	PinnedHere []netip.Prefix
	// Free are the Subnet documents without a node, each with its one or two
	// prefixes. If there are any, only these are claimed.
	Free [][]netip.Prefix
	// NeedsClaim says that no subnet is pinned to this node.
	NeedsClaim bool
}

// Allows reports whether a subnet is within the ranges that may be claimed.
func (p Policy) Allows(subnet netip.Prefix) bool {
	if len(p.Free) > 0 {
		return slices.ContainsFunc(p.Free, func(group []netip.Prefix) bool { return within(group, subnet) })
	}
	return p.InPodRanges(subnet)
}

// InPodRanges reports whether a subnet is within the pod ranges. Claims outside of
// them are former ones, from before the documents changed the ranges.
func (p Policy) InPodRanges(subnet netip.Prefix) bool { return within(p.PodCIDRs, subnet) }

// claims lists the claims within the current and former pod ranges. The others do
// not count, because a node can publish a claim of any address.
func (p Policy) claims(l *Ledger) []NodeClaim {
	return slices.DeleteFunc(slices.Clone(l.Claims()), func(c NodeClaim) bool { return !p.counts(c) })
}

func (p Policy) counts(c NodeClaim) bool {
	return p.InPodRanges(c.Prefix) || within(p.FormerCIDRs, c.Prefix)
}

func within(ranges []netip.Prefix, subnet netip.Prefix) bool {
	return slices.ContainsFunc(ranges, func(r netip.Prefix) bool { return r.Bits() <= subnet.Bits() && r.Contains(subnet.Addr()) })
}

// CanClaim reports whether a subnet may be claimed and is free.
func (p Policy) CanClaim(subnet netip.Prefix, l *Ledger) bool {
	return p.Allows(subnet) && !p.taken(l).OverlapsPrefix(subnet)
}

// canReclaim is like CanClaim for a subnet that pods use, which may be in a former range.
func (p Policy) canReclaim(subnet netip.Prefix, l *Ledger) bool {
	return (p.InPodRanges(subnet) || within(p.FormerCIDRs, subnet)) && !p.taken(l).OverlapsPrefix(subnet)
}

// taken returns the subnets that are pinned or claimed.
func (p Policy) taken(l *Ledger) *bart.Lite {
	var taken bart.Lite
	for _, prefix := range p.Pinned {
		taken.Insert(prefix)
	}
	for _, c := range p.claims(l) {
		taken.Insert(c.Prefix)
	}
	return &taken
}

// choose picks a free subnet of each family for the node with the ID. It
// returns nil if one of them has none. The choice depends on a hash of the ID,
// so nodes that start together rarely choose the same subnet.
func (p Policy) choose(id string, families []int, taken *bart.Lite) []netip.Prefix {
	if len(p.Free) > 0 {
		return p.chooseGroup(id, families, taken)
	}
	var out []netip.Prefix
	for _, family := range families {
		subnet := p.chooseSubnet(id, family, taken)
		if !subnet.IsValid() {
			return nil
		}
		out = append(out, subnet)
	}
	return out
}

// chooseAgain picks a free subnet of each family from those that the node had, and
// prefers the latest. It returns nil if one of the families has none.
func (p Policy) chooseAgain(had []netip.Prefix, families []int, taken *bart.Lite) []netip.Prefix {
	free := slices.DeleteFunc(slices.Clone(had), func(s netip.Prefix) bool { return !p.Allows(s) || taken.OverlapsPrefix(s) })
	slices.Reverse(free)

	if len(p.Free) > 0 { // Subnet documents are claimed as a whole
		p.Free = slices.DeleteFunc(slices.Clone(p.Free), func(group []netip.Prefix) bool {
			return slices.ContainsFunc(group, func(s netip.Prefix) bool { return !slices.Contains(free, s) })
		})
		return p.chooseGroup("", families, taken)
	}

	var out []netip.Prefix
	for _, family := range families {
		i := slices.IndexFunc(free, func(s netip.Prefix) bool { return familyOf(s) == family })
		if i < 0 {
			return nil
		}
		out = append(out, free[i])
	}
	return out
}

// chooseGroup picks a free Subnet document that has only prefixes of the
// families. It prefers one with two prefixes.
func (p Policy) chooseGroup(id string, families []int, taken *bart.Lite) []netip.Prefix {
	free := slices.DeleteFunc(slices.Clone(p.Free), func(group []netip.Prefix) bool {
		return len(group) == 0 || slices.ContainsFunc(group, func(p netip.Prefix) bool {
			return taken.OverlapsPrefix(p) || !slices.Contains(families, familyOf(p))
		})
	})
	if len(free) == 0 {
		return nil
	}
	return slices.MaxFunc(free, func(a, b []netip.Prefix) int {
		return cmp.Or(cmp.Compare(len(a), len(b)), cmp.Compare(hash(id, a[0]), hash(id, b[0])))
	})
}

// maxTried is how many subnets of a range are tried.
const maxTried = 4096

// chooseSubnet picks a free subnet from the first range that has one. It
// returns the zero value if there is none.
func (p Policy) chooseSubnet(id string, family int, taken *bart.Lite) netip.Prefix {
	length := p.SubnetLengthIPv4
	if family == 6 {
		length = p.SubnetLengthIPv6
	}
	for _, cidr := range p.PodCIDRs {
		if familyOf(cidr) != family || length < cidr.Bits() || length > cidr.Addr().BitLen() {
			continue
		}
		// The number of subnets is a power of two, so steps of an odd size reach
		// all of them.
		count, n := uint64(1)<<min(length-cidr.Bits(), 32), hash(id, cidr)
		step := n>>32 | 1
		for range min(count, maxTried) {
			if subnet := subnetAt(cidr, length, n%count); !taken.OverlapsPrefix(subnet) {
				return subnet
			}
			n += step
		}
	}
	return netip.Prefix{}
}

// subnetAt returns the n-th subnet of a length in the range.
func subnetAt(cidr netip.Prefix, length int, n uint64) netip.Prefix {
	addr := cidr.Addr().As16()
	high, low := binary.BigEndian.Uint64(addr[:8]), binary.BigEndian.Uint64(addr[8:])
	shift := cidr.Addr().BitLen() - length
	low |= n << shift // in Go a shift by 64 or more gives 0
	if shift >= 64 {
		high |= n << (shift - 64)
	} else if shift > 0 {
		high |= n >> (64 - shift)
	}
	binary.BigEndian.PutUint64(addr[:8], high)
	binary.BigEndian.PutUint64(addr[8:], low)
	out := netip.AddrFrom16(addr)
	if cidr.Addr().Is4() {
		out = out.Unmap()
	}
	return netip.PrefixFrom(out, length)
}

func hash(id string, p netip.Prefix) uint64 {
	sum := sha256.Sum256([]byte(id + p.String()))
	return binary.BigEndian.Uint64(sum[:])
}

// familyOf returns the address family of a prefix, 4 or 6.
func familyOf(p netip.Prefix) int {
	if p.Addr().Is4() {
		return 4
	}
	return 6
}

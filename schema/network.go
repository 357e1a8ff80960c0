package schema

import (
	"encoding/binary"
	"math"
	"math/bits"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// Family is an IP version.
type Family uint8

// The families.
const (
	IPv4 Family = 4
	IPv6 Family = 6
	// Bridge is the family of nftables for frames that a bridge receives. No address has
	// it, and Families does not return it.
	Bridge Family = 7
)

// String returns the name that documents use.
func (f Family) String() string {
	if f == IPv6 {
		return "IPv6"
	}
	return "IPv4"
}

// NFT returns the family's name in nftables, and that of its header.
func (f Family) NFT() string {
	switch f {
	case IPv6:
		return "ip6"
	case Bridge:
		return "bridge"
	}
	return "ip"
}

// Wildcard returns the unspecified address.
func (f Family) Wildcard() netip.Addr {
	if f == IPv6 {
		return netip.IPv6Unspecified()
	}
	return netip.IPv4Unspecified()
}

// Families returns the families of addresses.
func Families() []Family { return []Family{IPv4, IPv6} }

// carrierNAT is the shared address space of RFC 6598.
var carrierNAT = netip.MustParsePrefix("100.64.0.0/10")

// IsCarrierNAT reports whether an address is of the range that providers use behind their NAT, and that VPNs use too.
func IsCarrierNAT(a netip.Addr) bool { return carrierNAT.Contains(a) }

// IsBehindNAT reports whether the internet cannot reach an address, so that several sites may use it.
// netip.Addr.IsPrivate is narrower: it covers only the addresses of LANs.
func IsBehindNAT(a netip.Addr) bool { return a.IsPrivate() || IsCarrierNAT(a) }

// exampleLANs are ranges for documentation that the manual and the lab use for a LAN.
var exampleLANs = []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24"), netip.MustParsePrefix("2001:db8::/32")}

// IsPublic reports whether packets to an address may cross the internet.
func IsPublic(a netip.Addr) bool {
	isExample := slices.ContainsFunc(exampleLANs, func(p netip.Prefix) bool { return p.Contains(a) })
	return a.IsGlobalUnicast() && !IsBehindNAT(a) && !isExample
}

// NonPublicRanges returns the ranges of the unicast addresses that IsPublic refuses.
func NonPublicRanges() []netip.Prefix {
	out := append([]netip.Prefix{carrierNAT}, exampleLANs...)
	for _, text := range []string{"10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "169.254.0.0/16", "fc00::/7", "fe80::/10"} {
		out = append(out, netip.MustParsePrefix(text))
	}
	return out
}

// HasFamily reports whether one of some ranges is of a family.
func HasFamily(ranges []netip.Prefix, f Family) bool {
	return slices.ContainsFunc(ranges, func(p netip.Prefix) bool { return FamilyOf(p.Addr()) == f })
}

// FamilyOf returns the family of an address.
func FamilyOf(a netip.Addr) Family {
	if a.Unmap().Is4() {
		return IPv4
	}
	return IPv6
}

// Protocol is an IP protocol number (IANA) that a port can have.
type Protocol uint8

// The protocols.
const (
	TCP  Protocol = 6
	UDP  Protocol = 17
	SCTP Protocol = 132
)

// String returns the name that documents use.
func (p Protocol) String() string {
	switch p {
	case UDP:
		return "UDP"
	case SCTP:
		return "SCTP"
	}
	return "TCP"
}

// NFT returns the protocol's name in nftables, or its number.
func (p Protocol) NFT() string {
	switch p {
	case TCP, UDP, SCTP:
		return strings.ToLower(p.String())
	}
	return strconv.Itoa(int(p))
}

// PortRange is an inclusive range of ports.
type PortRange struct{ First, Last uint16 }

// Contains reports whether the port is in the range.
func (r PortRange) Contains(port uint16) bool { return r.First <= port && port <= r.Last }

// AddrRange is an inclusive range of addresses of one family.
type AddrRange struct{ First, Last netip.Addr }

// RangeOf returns the addresses of a prefix.
func RangeOf(p netip.Prefix) AddrRange {
	p = p.Masked()
	b := p.Addr().AsSlice()
	for i := p.Bits(); i < len(b)*8; i++ {
		b[i/8] |= 0x80 >> (i % 8)
	}
	last, _ := netip.AddrFromSlice(b)
	return AddrRange{p.Addr(), last}
}

// String formats the range as FIRST-LAST, or as a single address.
func (r AddrRange) String() string {
	if r.First == r.Last {
		return r.First.String()
	}
	return r.First.String() + "-" + r.Last.String()
}

// Contains reports whether the address is in the range.
func (r AddrRange) Contains(a netip.Addr) bool {
	return r.First.Compare(a) <= 0 && a.Compare(r.Last) <= 0
}

// Overlaps reports whether the ranges share an address.
func (r AddrRange) Overlaps(o AddrRange) bool { return r.Contains(o.First) || o.Contains(r.First) }

// Size returns the number of addresses, at most math.MaxUint64.
func (r AddrRange) Size() uint64 {
	n := r.Index(r.Last)
	if n == math.MaxUint64 {
		return n
	}
	return n + 1
}

// At returns the address with an index, counted from 0.
func (r AddrRange) At(index uint64) netip.Addr {
	b := r.First.As16()
	low, carry := bits.Add64(binary.BigEndian.Uint64(b[8:]), index, 0)
	binary.BigEndian.PutUint64(b[8:], low)
	binary.BigEndian.PutUint64(b[:8], binary.BigEndian.Uint64(b[:8])+carry)
	a := netip.AddrFrom16(b)
	if r.First.Is4() {
		return a.Unmap()
	}
	return a
}

// Index returns the index of an address in the range, at most math.MaxUint64.
func (r AddrRange) Index(a netip.Addr) uint64 {
	x, y := r.First.As16(), a.As16()
	low, borrow := bits.Sub64(binary.BigEndian.Uint64(y[8:]), binary.BigEndian.Uint64(x[8:]), 0)
	high, _ := bits.Sub64(binary.BigEndian.Uint64(y[:8]), binary.BigEndian.Uint64(x[:8]), borrow)
	if high != 0 {
		return math.MaxUint64
	}
	return low
}

// Outermost returns the prefixes that are not inside others, sorted.
func Outermost(prefixes []netip.Prefix) []netip.Prefix {
	var out []netip.Prefix
	for _, p := range slices.SortedFunc(slices.Values(prefixes), netip.Prefix.Compare) {
		if n := len(out); n == 0 || !out[n-1].Contains(p.Addr()) {
			out = append(out, p)
		}
	}
	return out
}

package discovery

import (
	"net/netip"
	"slices"
)

// Nameservers returns the nameservers of a resolv.conf as the destinations of their packets,
// without duplicates and without those that cannot be asked. Only link-local IPv6 addresses
// keep their zone.
func Nameservers(listed []netip.Addr) []netip.Addr {
	var out []netip.Addr
	for _, a := range listed {
		a = a.Unmap()
		needsZone := a.Is6() && a.IsLinkLocalUnicast()
		if !needsZone {
			a = a.WithZone("")
		}

		switch a { // Linux takes an unspecified destination for loopback
		case netip.IPv4Unspecified():
			a = netip.AddrFrom4([4]byte{127, 0, 0, 1})
		case netip.IPv6Unspecified():
			a = netip.IPv6Loopback()
		}

		unicast := a.IsGlobalUnicast() || a.IsLinkLocalUnicast() || a.IsLoopback()
		if unicast && needsZone == (a.Zone() != "") && !slices.Contains(out, a) {
			out = append(out, a)
		}
	}

	return out
}

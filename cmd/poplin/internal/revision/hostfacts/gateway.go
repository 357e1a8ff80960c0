package hostfacts

import (
	"cmp"
	"net"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
)

// GatewayMAC returns the MAC address of the default gateway on the first link that has one, or nil. It prefers IPv4.
func GatewayMAC(links []string) (_ net.HardwareAddr, isKnown bool) {
	for _, family := range []int{netlink.FAMILY_V4, netlink.FAMILY_V6} {
		for _, name := range links {
			link, err := netlink.LinkByName(name)
			if err != nil {
				return nil, false
			}

			filter := &netlink.Route{LinkIndex: link.Attrs().Index}
			routes, err := netlink.RouteListFiltered(family, filter, netlink.RT_FILTER_OIF|netlink.RT_FILTER_DST)
			if err != nil {
				return nil, false
			}

			routes = slices.DeleteFunc(routes, func(r netlink.Route) bool { return r.Gw == nil })
			if len(routes) == 0 {
				continue
			}

			best := slices.MinFunc(routes, func(a, b netlink.Route) int { return cmp.Compare(a.Priority, b.Priority) })
			entries, _ := netlink.NeighList(best.LinkIndex, family) // after an error, the next round tries again
			i := slices.IndexFunc(entries, func(n netlink.Neigh) bool { return n.IP.Equal(best.Gw) && len(n.HardwareAddr) > 0 })
			if i < 0 {
				return nil, false
			}
			return entries[i].HardwareAddr, true
		}
	}
	return nil, true
}

// SolicitNeighbour makes the kernel resolve an address on a link, unless it has done so. It does not wait for the answer,
// and reports whether that is still missing.
func SolicitNeighbour(name string, a netip.Addr) (isMissing bool, _ error) {
	link, err := netlink.LinkByName(name)
	if err != nil {
		return false, err
	}

	wanted := netlink.Neigh{LinkIndex: link.Attrs().Index, IP: a.AsSlice(), Flags: netlink.NTF_USE}
	entries, err := netlink.NeighList(wanted.LinkIndex, netlink.FAMILY_ALL)
	isResolved := slices.ContainsFunc(entries, func(n netlink.Neigh) bool { return n.IP.Equal(wanted.IP) && len(n.HardwareAddr) > 0 })
	if err != nil || isResolved {
		return false, err
	}
	return true, netlink.NeighSet(&wanted)
}

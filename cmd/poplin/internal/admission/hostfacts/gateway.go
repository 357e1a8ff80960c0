package hostfacts

import (
	"cmp"
	"net"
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

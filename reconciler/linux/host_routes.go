package linux

import (
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// routeCacheTime limits how long the routes of the host are cached. The kernel sends no
// events for the IPv4 routes that it removes together with an address.
const routeCacheTime = time.Minute

// configuredProtocols mark the routes that come from the configuration of a link, and not from
// a routing daemon.
var configuredProtocols = []int{unix.RTPROT_BOOT, unix.RTPROT_STATIC, unix.RTPROT_RA, unix.RTPROT_DHCP}

// unassignedAddresses have no route but the default one: IANA has reserved their ranges.
var unassignedAddresses = []netip.Addr{netip.MustParseAddr("240.0.0.1"), netip.MustParseAddr("4000::1")}

// linkRoutes summarizes the routes through one link.
type linkRoutes struct {
	hasDefault bool
	onLink     []netip.Prefix
}

// describesLink reports whether a route may say where its link leads.
func describesLink(prefixLength, protocol int) bool {
	return prefixLength == 0 || slices.Contains(configuredProtocols, protocol)
}

// readLinkRoutes returns the routes of each link. The caller holds t.mu.
func (t *Target) readLinkRoutes() (map[int]linkRoutes, error) {
	cache, cacheable := &t.hostLinks, t.receivingEvents.Load()
	if !cache.routesChanged.Swap(false) && cacheable && time.Since(cache.routesReadAt) < routeCacheTime {
		return cache.routes, nil
	}

	cache.routes = map[int]linkRoutes{}
	cache.routesReadAt = time.Time{}
	list, err := t.host.describingRoutes()
	if err != nil {
		return nil, err
	}
	for _, r := range list {
		cache.addRoute(r)
	}

	if cacheable {
		cache.routesReadAt = time.Now()
	}
	return cache.routes, nil
}

// describingRoutes returns the configured routes of all tables, and the default routes in use. The
// kernel selects them, because a routing daemon may have added a million others.
func (c *conn) describingRoutes() ([]netlink.Route, error) {
	var out []netlink.Route
	for _, family := range []int{netlink.FAMILY_V4, netlink.FAMILY_V6} {
		for _, protocol := range configuredProtocols {
			filter := &netlink.Route{Table: unix.RT_TABLE_UNSPEC, Protocol: netlink.RouteProtocol(protocol)}
			list, err := c.listRoutes(family, filter, netlink.RT_FILTER_TABLE|netlink.RT_FILTER_PROTOCOL)
			if err != nil {
				return nil, err
			}
			out = append(out, list...)
		}
	}

	for _, a := range unassignedAddresses {
		list, _ := c.RouteGetWithOptions(a.AsSlice(), &netlink.RouteGetOptions{FIBMatch: true}) // fails without a route
		out = append(out, list...)
	}
	return out, nil
}

// addRoute adds a route to the summaries of its links.
func (h *hostLinks) addRoute(r netlink.Route) {
	dst, ok := toPrefix(r.Dst)
	if !ok || r.Type != unix.RTN_UNICAST || !describesLink(dst.Bits(), int(r.Protocol)) {
		return
	}

	for _, hop := range append(r.MultiPath, &netlink.NexthopInfo{LinkIndex: r.LinkIndex, Gw: r.Gw, Via: r.Via}) {
		summary := h.routes[hop.LinkIndex]
		if dst.Bits() == 0 {
			summary.hasDefault = true
		} else if hop.Gw == nil && hop.Via == nil && dst.Addr().IsGlobalUnicast() {
			summary.onLink = append(summary.onLink, dst)
		}
		h.routes[hop.LinkIndex] = summary
	}
}

package linux

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema/text"
)

// metricOf returns the metric of a route for which none is given: 0 for IPv4,
// IP6_RT_PRIO_USER (include/uapi/linux/ipv6_route.h) for IPv6.
func metricOf(family int) int {
	if family == netlink.FAMILY_V6 {
		return 1024
	}
	return 0
}

// unreachableMetric is the metric of unreachable routes. Other routes to the same
// destination have lower metrics, and precedence.
const unreachableMetric = math.MaxInt32

func abs(n int) int { return max(n, -n) }

// routes reads the routes of the main table that have poplin's protocol
// number. names maps the indexes of the namespace's links to their names.
func (c *conn) routes(netns string, names map[int]string) ([]reconciler.Object, error) {
	var out []reconciler.Object
	seen := map[reconciler.Key]bool{}
	for _, family := range []int{netlink.FAMILY_V4, netlink.FAMILY_V6} {
		list, err := c.listRoutes(family, &netlink.Route{Protocol: object.RouteProtocol, Table: unix.RT_TABLE_MAIN},
			netlink.RT_FILTER_PROTOCOL)
		if err != nil {
			return nil, fmt.Errorf("dump of routes: %w", err)
		}
		// Report one route per destination, the one closest to the default
		// metric. The next observation after its deletion reports the others.
		slices.SortStableFunc(list, func(a, b netlink.Route) int {
			return cmp.Compare(abs(a.Priority-metricOf(family)), abs(b.Priority-metricOf(family)))
		})
		for _, r := range list {
			o, ok := routeObject(netns, r, names)
			if ok && !seen[o.Key()] {
				seen[o.Key()] = true
				out = append(out, o)
			}
		}
	}
	return out, nil
}

// listRoutes dumps the routes of a family that pass the filter. The kernel
// filters only with strict checking (older kernels never do). It is on for
// this dump only: with it, Linux 6.18 rejects the library's requests for
// neighbours and for the route to an address.
func (c *conn) listRoutes(family int, filter *netlink.Route, mask uint64) ([]netlink.Route, error) {
	_ = c.SetStrictCheck(true)
	defer func() { _ = c.SetStrictCheck(false) }()
	list, err := dump(func() ([]netlink.Route, error) {
		f := *filter // the library fills in what is missing
		return c.RouteListFiltered(family, &f, mask)
	})
	if errors.Is(err, unix.ENOENT) || errors.Is(err, unix.EAFNOSUPPORT) || errors.Is(err, unix.EOPNOTSUPP) {
		return nil, nil // no such table yet, or no such family
	}
	return list, err
}

func routeObject(netns string, r netlink.Route, names map[int]string) (object.Route, bool) {
	dst, ok := toPrefix(r.Dst)
	if !ok || int(r.Protocol) != object.RouteProtocol {
		return object.Route{}, false
	}
	if r.Type == unix.RTN_UNREACHABLE {
		return object.Route{Netns: netns, Destination: dst, Unreachable: true}, true
	}
	return object.Route{
		Netns: netns, Destination: dst, Gateway: toAddr(r.Gw), Link: names[r.LinkIndex],
		Source: toAddr(r.Src), MTU: r.MTU, Onlink: r.Flags&unix.RTNH_F_ONLINK != 0,
	}, true
}

func kernelRoute(index int, r object.Route) *netlink.Route {
	k := &netlink.Route{
		LinkIndex: index, Dst: toIPNet(r.Destination), MTU: r.MTU,
		Protocol: object.RouteProtocol, Table: unix.RT_TABLE_MAIN, Type: unix.RTN_UNICAST,
	}
	if r.Unreachable {
		k.Type, k.Priority = unix.RTN_UNREACHABLE, unreachableMetric
	} else if r.Gateway.IsValid() {
		k.Gw = r.Gateway.AsSlice()
	} else if r.Destination.Addr().Is4() {
		k.Scope = netlink.SCOPE_LINK
	}
	if r.Source.IsValid() {
		k.Src = r.Source.AsSlice()
	}
	if r.Onlink {
		k.Flags = unix.RTNH_F_ONLINK
	}
	return k
}

// addRoute adds a route. It replaces a managed route to the same destination.
// A route of another protocol is a conflict.
func (c *conn) addRoute(index int, r object.Route) error {
	err := c.RouteAdd(kernelRoute(index, r))
	if !errors.Is(err, unix.EEXIST) {
		return err
	}
	return c.replaceRoute(index, r)
}

// replaceRoute replaces the managed route to the same destination.
func (c *conn) replaceRoute(index int, r object.Route) error {
	family := netlink.FAMILY_V4
	if r.Destination.Addr().Is6() {
		family = netlink.FAMILY_V6
	}
	foreign, err := c.foreignRoutes(family)
	if err != nil {
		return err
	}
	if existing, ok := foreign[r.Destination]; ok {
		return &reconciler.ConflictError{Conflict: routeConflict(r, existing)}
	}
	if r.Onlink && r.Destination.Addr().Is6() {
		// The kernel rejects a gateway that is reached through another link, even if
		// that is because of the route to be replaced.
		gateway := object.Route{Destination: netip.PrefixFrom(r.Gateway, r.Gateway.BitLen())}
		_ = c.RouteAdd(kernelRoute(index, gateway))
		defer c.deleteRoute(index, gateway)
	}
	return c.RouteReplace(kernelRoute(index, r))
}

// foreignRoutes returns the foreign routes that a replacement would overwrite,
// by destination. It reads them once per plan: a dump for each of 1,000 routes
// to replace took six seconds.
func (c *conn) foreignRoutes(family int) (map[netip.Prefix]netlink.Route, error) {
	if known := c.foreign[family]; known != nil {
		return known, nil
	}
	list, err := c.listRoutes(family, &netlink.Route{Table: unix.RT_TABLE_MAIN}, 0)
	if err != nil {
		return nil, err
	}
	out := map[netip.Prefix]netlink.Route{}
	for _, existing := range list {
		dst, _ := toPrefix(existing.Dst)
		if existing.Priority == metricOf(family) && int(existing.Protocol) != object.RouteProtocol {
			out[dst] = existing
		}
	}
	if c.foreign == nil {
		c.foreign = map[int]map[netip.Prefix]netlink.Route{}
	}
	c.foreign[family] = out
	return out, nil
}

func routeConflict(r object.Route, existing netlink.Route) reconciler.Conflict {
	command := "ip route delete " + r.Destination.String()
	if r.Netns != "" {
		command = text.Command("ip -n %s route delete %s", r.Netns, r.Destination.String())
	}
	return reconciler.Conflict{
		Key:    r.Key(),
		What:   fmt.Sprintf("a route to %s with protocol %s already exists and was not created by poplin", r.Destination, existing.Protocol),
		Remedy: command,
	}
}

// deleteRoute deletes a route; one that is missing is success.
func (c *conn) deleteRoute(index int, r object.Route) error {
	return ignore(c.RouteDel(kernelRoute(index, r)), unix.ESRCH, unix.ENODEV)
}

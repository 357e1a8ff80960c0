package object

import (
	"net/netip"

	"github.com/poplin-net/poplin/reconciler"
)

// RouteProtocol is the routing protocol number (rtm_protocol, rt_protos.d) that
// marks poplin's routes.
const RouteProtocol = 112

// Route is a route in the main table, with protocol RouteProtocol.
type Route struct {
	Netns       string // "" for the host
	Destination netip.Prefix
	// Unreachable routes reject packets. All other routes to the same destination
	// have precedence. The remaining fields are empty.
	Unreachable bool
	Gateway     netip.Addr // zero: the destination is on the link
	Link        string
	Source      netip.Addr // preferred source; zero: the kernel chooses
	MTU         int        // bytes; 0: that of the link
	Onlink      bool       // treat the gateway as on the link even if no address of the link covers it
}

func (r Route) Kind() reconciler.Kind { return reconciler.KindRoute }
func (r Route) Key() reconciler.Key {
	return Route{Netns: r.Netns, Destination: r.Destination, Unreachable: r.Unreachable}
}

// Needs returns the keys of the link and its tunnel. The preferred source may be an address
// that poplin does not own; the kernel reports if it is missing.
func (r Route) Needs() []reconciler.Key {
	switch {
	case r.Unreachable:
		return nil
	case r.Link == TunnelDevice: // without its process, the device drops all packets
		return []reconciler.Key{Link{Name: r.Link}, Tunnel{Device: r.Link}}
	}
	return []reconciler.Key{Link{Netns: r.Netns, Name: r.Link}}
}

// RefersTo reports whether key is that of the route's source address, or of the route to its gateway.
func (r Route) RefersTo(key reconciler.Key) bool {
	switch key := key.(type) {
	case Address:
		return key.Netns == r.Netns && key.Prefix.Addr() == r.Source
	case Route:
		return key.Netns == r.Netns && !r.Onlink && !key.Unreachable && key.Destination.Contains(r.Gateway)
	}
	return false
}

func (r Route) String() string {
	return "route " + inNetns(r.Netns) + r.Destination.String() + flag("unreachable", r.Unreachable) + option("via", r.Gateway) + option("dev", r.Link) +
		option("src", r.Source) + option("mtu", r.MTU) + flag("onlink", r.Onlink)
}

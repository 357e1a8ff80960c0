package compile

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// minMTUIPv6 is the smallest MTU of a link with IPv6 (RFC 8200 section 5). The kernel removes
// the IPv6 addresses, routes and settings of smaller links.
const minMTUIPv6 = 1280

// tooSmallForIPv6 reports whether an MTU is known and below the minimum.
func tooSmallForIPv6(mtu int) bool { return mtu > 0 && mtu < minMTUIPv6 }

// UsableAddresses returns those of a pod's assigned addresses that work on this host: all,
// unless the MTU of its pods is too small for IPv6.
func (h Host) UsableAddresses(o schema.Overlay, assigned []netip.Addr) []netip.Addr {
	outerIPv6 := len(h.Underlay.Addresses) > 0 && h.Underlay.Addresses[0].Is6()
	if !tooSmallForIPv6(PodMTU(o, h.Underlay.MTU, outerIPv6)) {
		return assigned
	}
	return slices.DeleteFunc(slices.Clone(assigned), netip.Addr.Is6)
}

// removeUnfitIPv6 removes the IPv6 objects of links and paths whose MTU is too small, so that
// IPv4 works without errors. The IPv6 table stays, because it guards the host.
func (b *builder) removeUnfitIPv6(groups []*reconciler.Group) {
	if !b.hasFamily(schema.IPv6) {
		return
	}
	groups = slices.DeleteFunc(slices.Clone(groups), func(g *reconciler.Group) bool { return g == nil })

	mtus := linkMTUs{}
	for _, g := range groups {
		for _, o := range g.Objects {
			if l, ok := o.(object.Link); ok {
				mtus[linkName{l.Netns, l.Name}] = l.MTU
			}
		}
	}

	smallest := minMTUIPv6 // of the links that lose an address
	for _, g := range groups {
		g.Objects = slices.DeleteFunc(g.Objects, func(o reconciler.Object) bool {
			mtu := mtus.ofIPv6(o)
			if o.Kind() == reconciler.KindAddress && tooSmallForIPv6(mtu) {
				smallest = min(smallest, mtu)
			}
			return tooSmallForIPv6(mtu)
		})
	}

	b.reportUnfitIPv6(smallest)
}

// reportUnfitIPv6 reports if this node's MTU is too small for IPv6, or else the peers whose MTU is.
func (b *builder) reportUnfitIPv6(mtu int) {
	if u := b.Host.Underlay; tooSmallForIPv6(mtu) {
		b.report(record.Problem{
			Code: "ipv6-mtu", Subject: "link " + u.Link,
			What: fmt.Sprintf("IPv6 does not work for pods: the MTU %d of the link %s leaves them %d bytes, and IPv6 needs %d",
				u.MTU, u.Link, mtu, minMTUIPv6),
			Remedy: fmt.Sprintf("raise the MTU of %s, and spec.mtu of the Node if it is set, to %d; "+
				"or remove the IPv6 ranges from the Cluster", u.Link, u.MTU+minMTUIPv6-mtu),
		})
		return
	}

	for _, p := range b.View.Peers {
		if tooSmallForIPv6(p.MTU) {
			b.report(record.Problem{
				Code: "peer-ipv6-mtu", Subject: "peer " + p.Name,
				What:   fmt.Sprintf("the pods of %s have no IPv6: their MTU is %d, and IPv6 needs %d", p.Name, p.MTU, minMTUIPv6),
				Remedy: "see `poplin status` on " + p.Name,
			})
		}
	}
}

// linkName identifies a link on this host.
type linkName struct{ netns, name string }

// linkMTUs has the MTUs of poplin's links.
type linkMTUs map[linkName]int

// ofIPv6 returns the MTU of the link or path that an IPv6 object belongs to, and 0 for other objects.
func (m linkMTUs) ofIPv6(o reconciler.Object) int {
	switch o := o.(type) {
	case object.Address:
		if o.Prefix.Addr().Is6() {
			return m[linkName{o.Netns, o.Link}]
		}
	case object.Neighbour:
		if o.Address.Is6() {
			return m[linkName{name: o.Link}]
		}
	case object.Route:
		if o.Destination.Addr().Is6() {
			return cmp.Or(o.MTU, m[linkName{o.Netns, o.Link}])
		}
	case object.Sysctl:
		if parts := strings.Split(o.Name, "/"); len(parts) == 5 && parts[1] == "ipv6" { // net/ipv6/conf/LINK/NAME
			return m[linkName{o.Netns, parts[3]}]
		}
	}
	return 0
}

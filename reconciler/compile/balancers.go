package compile

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/text"
)

// announcedHere returns the load-balancer addresses that this node announces.
func (b *builder) announcedHere(all []services.LoadBalancerAddress) []services.LoadBalancerAddress {
	if len(b.subnets) == 0 || b.Host.Underlay.Link == "" || len(all) == 0 {
		return nil
	}
	kept := map[netip.Addr]bool{}
	if b.NoGossipYet {
		for _, o := range b.Observed.Objects() {
			if p, ok := o.(object.ProxyNeighbour); ok {
				kept[p.Address] = true
			}
		}
	}
	var out []services.LoadBalancerAddress
	for _, a := range all {
		mine := a.Node == b.Host.Node && !b.NoGossipYet || kept[a.Address]
		fits := a.Address.Is4() || !tooSmallForIPv6(b.mtu)
		if mine && fits && b.hasFamily(schema.FamilyOf(a.Address)) {
			out = append(out, a)
		}
	}
	return out
}

func addressesOf(list []services.LoadBalancerAddress) []netip.Addr {
	var out []netip.Addr
	for _, a := range list {
		out = append(out, a.Address)
	}
	return out
}

// LoadBalancerGroup returns the name of the group with which this node announces an address.
func LoadBalancerGroup(a netip.Addr) string { return "load balancer " + a.String() }

// loadBalancers returns the objects that make this node answer for load-balancer
// addresses. The kernel answers, not the daemon, so that nothing changes while the
// daemon restarts or is stopped.
//
// An address is a proxy neighbour on the link of its network, not an address of a link. As
// an address of the host it could become the source of connections, and node ports and
// other programs that listen on all addresses would be reachable there.
//
// The route to the bridge exists because the kernel answers ARP only for addresses that
// it routes through another link. Packets to a port of the service never take it, because
// DNAT happens before routing. Routing daemons export it (docs/guides/bgp.md), so only the announcing
// node may have it. Routed addresses keep their proxy neighbour, from which a restarted daemon
// learns what it has announced.
func (b *builder) loadBalancers() []*reconciler.Group {
	b.reportBrokenPoolLinks()

	var groups []*reconciler.Group
	var settings []reconciler.Object
	for _, a := range b.announced {
		family := schema.FamilyOf(a.Address)
		b.reportUnreachable(a)

		link, onLink := b.Host.LinkTo(a.Address)
		isRouted := slices.ContainsFunc(b.cluster.LoadBalancerRoutedCIDRs, func(r schema.AddrRange) bool { return r.Contains(a.Address) })
		if !onLink && !isRouted {
			b.reportOffLink(a)
		}

		place := b.cluster.Place
		if !a.IsDNS() {
			place = a.Services[0].Place
		}

		groups = append(groups, &reconciler.Group{
			Name: LoadBalancerGroup(a.Address), Origin: b.origin(place),
			Objects: []reconciler.Object{
				object.Route{Destination: netip.PrefixFrom(a.Address, a.Address.BitLen()), Link: b.subnets[0].Bridge, Source: b.source(family)},
				object.ProxyNeighbour{Address: a.Address, Link: link},
			},
		})
		for _, s := range proxySettings(link, family) {
			if !slices.Contains(settings, s) {
				settings = append(settings, s)
			}
		}
	}
	return append(groups, &reconciler.Group{Name: "load balancers", Origin: b.origin(b.cluster.Place), Objects: settings})
}

// awaitPaused returns the chains that keep this node from resetting the connections of a paused peer. Nodes that
// announce nothing have them, too: neighbours may still send to a node that has just given an address back.
func (b *builder) awaitPaused(poolAddresses []netip.Addr) *reconciler.Group {
	if len(b.View.Self.Paused) == 0 || len(b.subnets) == 0 {
		return nil
	}

	g := &reconciler.Group{Name: "paused peers", Origin: b.origin(b.cluster.Place)}
	for _, a := range poolAddresses {
		link, _ := b.Host.LinkTo(a)
		chain := object.Chain{Family: schema.FamilyOf(a), Method: object.MethodAwaitPaused, Link: link}
		if link != "" && b.hasFamily(chain.Family) && !slices.Contains(g.Objects, reconciler.Object(chain)) {
			g.Objects = append(g.Objects, chain)
		}
	}
	return g
}

// LinkTo returns the link with the smallest network that contains an address. The underlay
// link wins a tie. It is also the result if no link has such a network; then onLink is false.
func (h Host) LinkTo(a netip.Addr) (link string, onLink bool) {
	link, bits := h.Underlay.Link, -1

	for _, l := range append([]object.HostLink{{Name: link, Networks: h.Underlay.OnLink}}, h.HostLinks...) {
		for _, p := range l.Networks {
			if !l.NoARP && p.Contains(a) && (p.Bits() > bits || p.Bits() == bits && l.Name == h.Underlay.Link) {
				link, bits = l.Name, p.Bits()
			}
		}
	}
	return link, bits >= 0
}

// BrokenLinkTo returns the link on which an address is announced, if that cannot carry its packets.
func (h Host) BrokenLinkTo(a netip.Addr) (_ object.HostLink, broken bool) {
	name, _ := h.LinkTo(a)
	for _, l := range h.HostLinks {
		if l.Name == name {
			return l, l.NoCarrier || l.NoForwarding && a.Is4()
		}
	}
	return object.HostLink{}, false
}

// reportBrokenPoolLinks reports links to pools that cannot carry their packets. That is critical
// if no other node takes the addresses over. The check of the host reports the underlay.
func (b *builder) reportBrokenPoolLinks() {
	for _, pool := range b.cluster.LoadBalancerCIDRs {
		l, broken := b.Host.BrokenLinkTo(pool.First)
		if !broken || l.Name == b.Host.Underlay.Link {
			continue
		}

		fault, remedy := "has no carrier", "check its cable and switch"
		if !l.NoCarrier {
			fault, remedy = "does not forward packets", text.Command("sysctl -w net/ipv4/conf/%s/forwarding=1", l.Name)
		}
		b.report(record.Problem{
			Code: "load-balancer-link-down", Subject: "link " + l.Name, Critical: slices.ContainsFunc(addressesOf(b.announced), pool.Contains),
			What:   fmt.Sprintf("this node cannot serve the load-balancer addresses %s: link %s %s", pool, l.Name, fault),
			Remedy: remedy,
		})
	}
}

// reportOffLink reports an announced address that is in no network of the host. It is only
// a warning, because a router may send the pool to the underlay link.
func (b *builder) reportOffLink(a services.LoadBalancerAddress) {
	subject := a.User()
	if a.IsDNS() {
		subject = "address " + a.Address.String()
	}

	b.report(record.Problem{
		Code: "load-balancer-off-link", Subject: subject,
		What: fmt.Sprintf("%s may be unreachable at %s: no link of this host has that network, so it is announced on %s",
			a.User(), a.Address, b.Host.Underlay.Link),
		Remedy: "correct spec.loadBalancerCIDRs of the Cluster; with BGP, add the pool to spec.loadBalancerRoutedCIDRs; " +
			"if the pool is routed to a link, run: ip route add POOL dev LINK metric 2000",
	})
}

// reportUnreachable reports services that clients cannot reach at an address that this
// node announces, because it has no endpoint of them. It ignores addresses that move to
// another node.
func (b *builder) reportUnreachable(a services.LoadBalancerAddress) {
	if a.Node != b.Host.Node {
		return
	}
	for _, s := range a.Unreachable {
		remedy := "undrain a node with an endpoint, or use externalTrafficPolicy: Cluster"
		if len(a.Services) > 1 {
			remedy = "give the service an address of its own, or use externalTrafficPolicy: Cluster"
		}
		b.report(record.Problem{
			Code: "load-balancer-no-local-endpoint", Subject: "service " + s.Meta.Name.String(),
			What: fmt.Sprintf("service %s drops clients outside of the cluster at %s: this node announces the address, "+
				"but has no endpoint, and externalTrafficPolicy is Local",
				s.Meta.Name, a.Address),
			Remedy: fmt.Sprintf("run an endpoint on %s, %s", b.Host.Node, remedy),
		})
	}
}

// proxySettings returns the sysctls of a link that proxy neighbours need.
// Without proxy_delay=0 the kernel delays its answers by up to 0.8 s, in case the owner
// of the address answers, too (RFC 4861 section 7.2.8). Here there is no other owner.
func proxySettings(link string, family schema.Family) []reconciler.Object {
	version := strings.ToLower(family.String())
	out := []reconciler.Object{object.Sysctl{Name: fmt.Sprintf("net/%s/neigh/%s/proxy_delay", version, link), Value: "0"}}
	if family == schema.IPv6 {
		out = append(out, object.Sysctl{Name: fmt.Sprintf("net/ipv6/conf/%s/proxy_ndp", link), Value: "1"})
		// Neighbours confirm their entries by unicast. The kernel forwards such solicitations
		// unless the host-wide switch is on, too (ip6_forward).
		out = append(out, object.Sysctl{Name: "net/ipv6/conf/all/proxy_ndp", Value: "1"})
	}
	return out
}

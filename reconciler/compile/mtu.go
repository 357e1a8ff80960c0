package compile

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// minMTUIPv4 is the smallest path MTU that Linux accepts from an ICMP error by default (net.ipv4.route.min_pmtu).
const minMTUIPv4 = 552

// OuterHeaders returns the number of bytes that a backend adds to a packet, which depends on
// the family of the outer header. udp adds IP and UDP headers (28 or 48 bytes), vxlan also its
// own and an Ethernet header, wireguard its own header and an authentication tag.
func OuterHeaders(kind schema.Backend, v6 bool) int {
	n := 0
	switch kind {
	case schema.BackendUDP:
		n = 28
	case schema.BackendVXLAN:
		n = 50
	case schema.BackendWireGuard:
		n = 60
	default:
		return 0
	}
	if v6 {
		n += 20
	}
	return n
}

// PodMTU returns the MTU of a node's pods: the MTU of its underlay minus the overhead of the
// backend, limited by the Cluster document.
func PodMTU(o schema.Overlay, underlay int, v6 bool) int {
	mtu := underlay - OuterHeaders(o.Backend, v6)
	if o.MTU > 0 {
		mtu = min(mtu, o.MTU)
	}
	return mtu
}

// tunnelMTU returns the largest packet that fits in a tunnel of a backend.
func (b *builder) tunnelMTU(kind schema.Backend) int {
	return b.Host.Underlay.MTU - OuterHeaders(kind, b.tunnelEndpoint().Is6())
}

// tunnelEndpoint returns the underlay address of this node's tunnels, or the zero value.
func (b *builder) tunnelEndpoint() netip.Addr {
	if len(b.Host.Underlay.Addresses) == 0 {
		return netip.Addr{}
	}
	return b.Host.Underlay.Addresses[0]
}

// maxSegments returns how many segments of a TCP connection pods send as one packet; 0
// means the kernel's default. The udp backend sends as many as fit in a datagram with one
// system call. One more would double the calls on both nodes.
func (b *builder) maxSegments(mtu int) int {
	if b.cluster.Overlay.Backend != schema.BackendUDP {
		return 0
	}
	return 65507 / mtu
}

func (b *builder) subnetMTU(s Subnet) int {
	if s.MTU > 0 {
		return min(s.MTU, b.mtu)
	}
	return b.mtu
}

// pathMTU returns the MTU for packets to a peer: the lower of what both nodes announce, limited
// by the tunnel.
func (b *builder) pathMTU(p record.Peer, kind schema.Backend) int {
	mtu := min(b.mtu, b.tunnelMTU(kind))
	if p.MTU > 0 {
		mtu = min(mtu, p.MTU)
	}
	return mtu
}

// fittedMTU lowers the MTU of a route to what arrives at a peer, as far as the family allows. This node then sends the
// ICMP errors that the line omits.
func (b *builder) fittedMTU(peer string, family schema.Family, full int) int {
	measured, isMeasured := b.View.Self.PathMTUs[peer]
	switch {
	case !isMeasured:
		return full
	case family == schema.IPv6:
		return min(full, max(measured, minMTUIPv6))
	}
	return min(full, max(measured, minMTUIPv4))
}

// fitRoutes applies fittedMTU to the routes among the objects of a peer.
func (b *builder) fitRoutes(peer string, objects []reconciler.Object) {
	for i, o := range objects {
		route, isRoute := o.(object.Route)
		if !isRoute {
			continue
		}

		b.fullMTUs[peer] = cmp.Or(b.fullMTUs[peer], route.MTU) // the probes take the first route
		route.MTU = b.fittedMTU(peer, schema.FamilyOf(route.Destination.Addr()), route.MTU)
		objects[i] = route
	}
}

// needsBackend reports whether this node needs a backend: it uses the backend, used it until
// recently, or a peer announces it.
func (b *builder) needsBackend(kind schema.Backend) bool {
	is := func(o record.Backend) bool { return o.Kind == string(kind) }
	isAnnouncedBy := func(p record.Peer) bool { return is(p.Backend) }

	return slices.ContainsFunc(b.acceptedBackends(), is) || slices.ContainsFunc(b.View.Peers, isAnnouncedBy)
}

// acceptedBackends returns this node's backend, followed by the previous ones that peers may
// still use.
func (b *builder) acceptedBackends() []record.Backend {
	o := b.cluster.Overlay
	return append([]record.Backend{{Kind: string(o.Backend), Port: o.Port, VNI: o.VNI, Direct: o.DirectRouting}}, b.View.Self.Former...)
}

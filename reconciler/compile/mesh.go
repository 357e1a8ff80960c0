package compile

import (
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// relayKeepalive keeps a session through a relay ready, in seconds. Only the node with the smaller key sends it:
// both ends lose a direct path at the same moment, and first handshakes that cross fail for five seconds.
const relayKeepalive = 20

// relayQueue is tunnelQueue on a relay, in packets. One that cannot keep up must drop rather than delay: after seconds
// in its queue, every packet is answered too late, and has been repeated.
const relayQueue = 512

// meshLayout has what all objects of a mesh depend on.
type meshLayout struct {
	relays []string
	// mtu is that of RelayDevice. It fits through every relay, so that no route depends on which one is in use.
	mtu int
}

// layOutMesh returns nil if this node is not a part of a mesh.
func (b *builder) layOutMesh() *meshLayout {
	if !b.cluster.Overlay.Mesh || b.node(b.Host.Node) == nil {
		return nil
	}

	m := &meshLayout{relays: b.Config.Relays()}
	outer := b.wireguardMTU()
	for _, name := range m.relays {
		if p := b.View.Peer(name); p != nil {
			outer = min(outer, b.pathMTU(*p, schema.BackendWireGuard))
		}
	}

	m.mtu = b.relayedMTU(outer)
	return m
}

// relayedMTU returns what a second session leaves of a path. wireguardRoute says why it is a multiple of 16.
// IPv6 keeps its minimum: the packets of the second session are then fragmented inside the tunnel.
func (b *builder) relayedMTU(outer int) int {
	mtu := (outer - OuterHeaders(schema.BackendWireGuard, false)) &^ 15
	if b.hasFamily(schema.IPv6) && !tooSmallForIPv6(b.mtu) {
		return max(mtu, minMTUIPv6)
	}
	return mtu
}

// relaysTo returns the relays between this node and a peer, which may be "" for any.
func (b *builder) relaysTo(peer string) []string {
	return slices.DeleteFunc(slices.Clone(b.mesh.relays), func(name string) bool { return name == peer || name == b.Host.Node })
}

func (b *builder) hasRelayDevice() bool { return b.mesh != nil && len(b.relaysTo("")) > 0 }

// inMesh reports whether a peer has addresses in the mesh. An external one has only a direct session.
func (b *builder) inMesh(p record.Peer) bool {
	n := b.node(p.Name)
	return b.mesh != nil && n != nil && !n.External
}

// ownMeshAddress returns this node's address on a path; see schema.MeshAddress.
func (b *builder) ownMeshAddress(via string) netip.Addr { return schema.MeshAddress(b.Host.Node, via) }

func hostPrefix(a netip.Addr) netip.Prefix { return netip.PrefixFrom(a, a.BitLen()) }

// meshGroups returns this node's addresses in the mesh with their protection, and the second device.
func (b *builder) meshGroups() []*reconciler.Group {
	if b.mesh == nil {
		return nil
	}

	g := &reconciler.Group{Name: "mesh", Origin: b.origin(b.cluster.Place)}
	g.Objects = append(g.Objects,
		object.Route{Destination: schema.MeshRange(), Unreachable: true},
		// A relay on a TUN device sends redirects, because packets leave by the link on which they came.
		linkSysctl(WireGuardDevice, "ipv4", "accept_redirects", "0"))

	for _, via := range append([]string{"", b.Host.Node}, b.relaysTo("")...) {
		g.Objects = append(g.Objects, object.Address{Link: WireGuardDevice, Prefix: hostPrefix(b.ownMeshAddress(via))})
	}

	if !b.hasRelayDevice() {
		return []*reconciler.Group{g}
	}
	return []*reconciler.Group{g, b.wireguardDevice(object.RelayDevice, b.mesh.mtu, b.cluster.Overlay.RelayPort())}
}

// meshPeer returns the sessions with a peer, and the routes to its subnets and to its addresses in the mesh. All of
// them follow from the documents, because gossip needs them.
func (b *builder) meshPeer(p record.Peer, key string) []reconciler.Object {
	direct := b.directSession(p, key)
	gossip := hostPrefix(schema.MeshAddress(p.Name, ""))
	relays := b.relaysTo(p.Name)

	// The route to the peer's gossip and pods follows the path in use.
	link, mtu := WireGuardDevice, b.wireguardRouteMTU(p)
	if len(relays) > 0 && slices.Contains(b.View.Self.Relayed, p.Name) {
		link, mtu = object.RelayDevice, min(b.mesh.mtu, b.relayedMTU(mtu))
	}
	b.fullMTUs[p.Name] = mtu

	for _, relay := range relays {
		if outer, isMeasured := b.View.Self.PathMTUs[relay]; isMeasured && link == object.RelayDevice {
			mtu = min(mtu, max(b.relayedMTU(outer), minMTUIPv4))
		}
	}

	var out []reconciler.Object
	for _, prefix := range append(slices.Clone(p.Subnets), gossip) {
		if b.usesSubnet(prefix) {
			continue
		}

		family := schema.FamilyOf(prefix.Addr())
		route := object.Route{Destination: prefix, Link: link, Source: b.tunnelSource(family), MTU: b.fittedMTU(p.Name, family, mtu)}
		if prefix == gossip {
			route.Source = b.ownMeshAddress("")
		}
		out = append(out, route, allow(direct, prefix))

		if len(relays) > 0 {
			out = append(out, allow(b.relayedSession(p, key, relays[0]), prefix))
		}
	}

	// The other addresses each have one path. On a narrow one, the packets of second sessions are fragmented inside the tunnel:
	// their sender may be at the other side of a relay, and know nothing of this line.
	through := func(to, from netip.Addr) {
		route := object.Route{Destination: hostPrefix(to), Link: WireGuardDevice, Source: from}
		if measured, isMeasured := b.View.Self.PathMTUs[p.Name]; isMeasured {
			route.MTU = max(measured, minMTUIPv4)
		}
		out = append(out, route, allow(direct, hostPrefix(to)))
	}
	through(schema.MeshAddress(p.Name, p.Name), b.ownMeshAddress(b.Host.Node))

	if b.node(b.Host.Node).Relay {
		through(schema.MeshAddress(p.Name, b.Host.Node), b.ownMeshAddress(b.Host.Node))
	}
	for _, n := range b.Config.Nodes {
		if name := n.Meta.Name.Name; b.node(p.Name).Relay && !n.External && name != p.Name && name != b.Host.Node {
			through(schema.MeshAddress(name, p.Name), b.ownMeshAddress(p.Name))
		}
	}
	return out
}

func allow(session object.WireGuardPeer, prefix netip.Prefix) reconciler.Object {
	session.Subnet = prefix
	return session
}

// directSession returns the session on WireGuardDevice. It has no endpoint if the peer's address is unknown, or leads
// to this host or into a tunnel, as the private address of another site may. The peer then has to call.
func (b *builder) directSession(p record.Peer, key string) object.WireGuardPeer {
	session := object.WireGuardPeer{Device: WireGuardDevice, PublicKey: key, Keepalive: int(b.cluster.Overlay.Keepalive.Seconds())}

	endpoints := p.Endpoints
	if len(endpoints) == 0 { // a view that package round has not completed
		endpoints = []netip.AddrPort{netip.AddrPortFrom(b.underlayOf(p), b.cluster.Overlay.Port)}
	}

	inside := slices.Concat(b.cluster.PodCIDRs, b.cluster.ServiceCIDRs, []netip.Prefix{schema.MeshRange()})
	for _, own := range b.Host.Underlay.Addresses {
		for _, at := range endpoints {
			a := at.Addr()
			if a.Is4() == own.Is4() && a.IsGlobalUnicast() && a != own && !view.Owns(inside, a) {
				session.Endpoint = at
				return session
			}
		}
	}
	return session
}

// relayedSession returns the session on RelayDevice. The daemon moves its endpoint to a relay that works.
func (b *builder) relayedSession(p record.Peer, key, relay string) object.WireGuardPeer {
	session := object.WireGuardPeer{
		Device: object.RelayDevice, PublicKey: key,
		Endpoint: netip.AddrPortFrom(schema.MeshAddress(p.Name, relay), b.cluster.Overlay.RelayPort()),
	}
	if b.Host.PublicKey < key {
		session.Keepalive = relayKeepalive
	}
	return session
}

package compile

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// peers returns the routes to every peer's subnets, by the backend that the peer
// announces. A failed peer keeps its routes. A peer without a Node document has the
// Cluster as its origin.
func (b *builder) peers() []*reconciler.Group {
	var groups []*reconciler.Group
	if len(b.subnets) == 0 {
		return nil
	}
	b.usesUDP, b.usesWireGuard = b.needsBackend(schema.BackendUDP), b.needsBackend(schema.BackendWireGuard)
	b.vteps, b.keys = map[object.FDBEntry]string{}, map[string]string{}
	b.fullMTUs = make(map[string]int, len(b.View.Peers))
	for _, n := range b.Config.Nodes {
		b.keys[n.PublicKey] = n.Meta.Name.Name
	}
	for _, p := range b.localPods {
		if p.IsClient() {
			b.keys[p.ClientKey] = "client " + p.Meta.Name.String()
		}
	}
	b.keys[b.Host.PublicKey] = "this node"
	for _, p := range b.View.Peers {
		g := &reconciler.Group{Name: "peer " + p.Name, Origin: b.peerOrigin(p.Name)}
		key := b.publicKey(p)
		if b.inMesh(p) && key != "" {
			g.Objects = b.meshPeer(p, key)
			groups = append(groups, g)
			continue
		}

		g.Objects = append(g.Objects, b.vtepEntries(p)...)
		for _, subnet := range p.Subnets {
			if !b.usesSubnet(subnet) {
				g.Objects = append(g.Objects, b.peerSubnetObjects(p, subnet, key)...)
			}
		}
		b.fitRoutes(p.Name, g.Objects)
		groups = append(groups, g)
	}
	return groups
}

// usesSubnet reports whether this node uses a subnet. If it lost its claim while pods still
// use the subnet, another node owns it, too. Poplin does not renumber pods; gossip reports
// the conflict.
func (b *builder) usesSubnet(subnet netip.Prefix) bool {
	return slices.ContainsFunc(b.subnets, func(s Subnet) bool { return slices.Contains(s.Prefixes, subnet) })
}

// peerOrigin returns the place of a peer's Node document, or else that of the Cluster.
func (b *builder) peerOrigin(name string) reconciler.Origin {
	if n := b.node(name); n != nil {
		return b.origin(n.Place)
	}
	return b.origin(b.cluster.Place)
}

// node returns a node's document, or nil.
func (b *builder) node(name string) *schema.Node {
	if b.nodes == nil {
		b.nodes = make(map[string]*schema.Node, len(b.Config.Nodes))
		for _, n := range b.Config.Nodes {
			b.nodes[n.Meta.Name.Name] = n
		}
	}
	return b.nodes[name]
}

// peerSubnetObjects returns the objects for packets to and from one subnet of a peer. While
// this node has a tunnel of the backends udp or wireguard, every peer may send through it,
// not only those that announce it: a peer may still follow a revision in which this node had that backend.
// key is the peer's public key, or "".
func (b *builder) peerSubnetObjects(p record.Peer, subnet netip.Prefix, key string) []reconciler.Object {
	if len(p.Endpoints) > 0 && key != "" { // an external node of a mesh
		if session := b.directSession(p, key); session.Endpoint.IsValid() || !b.tunnelEndpoint().IsValid() {
			return []reconciler.Object{allow(session, subnet), b.wireguardRoute(p, subnet)}
		}
	}

	var out []reconciler.Object
	kind, endpoint := schema.Backend(p.Backend.Kind), b.underlayOf(p)
	if b.usesUDP && endpoint.IsValid() {
		out = append(out, object.TunnelPeer{Device: object.TunnelDevice, Subnet: subnet, Endpoint: netip.AddrPortFrom(endpoint, udpPort(p)), Node: p.Name})
	}
	if b.usesWireGuard && endpoint.IsValid() && key != "" {
		out = append(out, b.wireguardPeer(p, subnet, endpoint, key))
	}
	gateway := b.onLinkAddress(p, subnet)
	tunnelled := kind == schema.BackendUDP || kind == schema.BackendVXLAN
	switch {
	case kind == schema.BackendNone:
		return out
	case gateway.IsValid() && (kind == schema.BackendHostGW || tunnelled && p.Backend.Direct):
		return append(out, b.directRoute(p, subnet, gateway))
	case kind == schema.BackendHostGW:
		b.report(record.Problem{
			Code: "peer-off-link", Subject: "peer " + p.Name,
			What: fmt.Sprintf("no route to %s of %s: backend host-gw needs an underlay address of the same family on the link %s",
				subnet, p.Name, b.Host.Underlay.Link),
			Remedy: "connect the nodes to one link, or use another spec.overlay.backend in the Cluster",
		})
	case kind == schema.BackendWireGuard && key == "":
		return out // the key will arrive by gossip, or publicKey reported a problem
	case !tunnelled && kind != schema.BackendWireGuard:
		b.report(record.Problem{
			Code: "peer-backend-unknown", Subject: "peer " + p.Name,
			What:   fmt.Sprintf("no route to %s of %s: its backend %q is unknown to this version", subnet, p.Name, kind),
			Remedy: "install the same version of poplin on all nodes",
		})
	case !endpoint.IsValid():
		family := schema.FamilyOf(b.tunnelEndpoint())
		b.report(record.Problem{
			Code: "peer-underlay-family", Subject: "peer " + p.Name,
			What: fmt.Sprintf("no tunnel to %s: tunnels of this node use %s, and %s has only the underlay addresses %v",
				p.Name, family, p.Name, p.Underlay),
			Remedy: b.underlayFamilyRemedy(p, family),
		})
	case kind == schema.BackendVXLAN:
		return append(out, b.vxlanRoute(p, subnet))
	case kind == schema.BackendWireGuard:
		return append(out, b.wireguardRoute(p, subnet))
	default:
		return append(out, object.Route{
			Destination: subnet, Link: object.TunnelDevice,
			Source: b.tunnelSource(schema.FamilyOf(subnet.Addr())), MTU: b.pathMTU(p, schema.BackendUDP),
		})
	}
	return out
}

// underlayOf returns the peer's underlay address of the same family as this node's tunnels,
// or the zero value.
func (b *builder) underlayOf(p record.Peer) netip.Addr {
	for _, a := range p.Underlay {
		if local := b.tunnelEndpoint(); local.IsValid() && a.Is4() == local.Is4() {
			return a
		}
	}
	return netip.Addr{}
}

// underlayFamilyRemedy says how to get a tunnel to a peer that has no address of this node's family.
func (b *builder) underlayFamilyRemedy(p record.Peer, family schema.Family) string {
	remedy := fmt.Sprintf("give the host %s an %s address", p.Name, family)
	if b.node(p.Name) != nil {
		remedy += " and list it in spec.addresses of its Node"
	}
	return remedy + ", or set spec.overlay.underlayFamily in the Cluster to a family that all nodes have"
}

// udpPort returns the port of a peer's udp tunnel. It is the default port if the peer now
// announces another backend.
func udpPort(p record.Peer) uint16 {
	if p.Backend.Kind == string(schema.BackendUDP) {
		return cmp.Or(p.Backend.Port, schema.BackendUDP.DefaultPort())
	}
	return schema.BackendUDP.DefaultPort()
}

// directRoute returns a route through the peer's underlay address. Its source is an address of
// this node's subnet, as for packets of pods.
func (b *builder) directRoute(p record.Peer, subnet netip.Prefix, gateway netip.Addr) reconciler.Object {
	return object.Route{
		Destination: subnet, Gateway: gateway, Link: b.Host.Underlay.Link,
		Source: b.source(schema.FamilyOf(subnet.Addr())), MTU: b.pathMTU(p, schema.BackendHostGW),
	}
}

// onLinkAddress returns the peer's underlay address of the subnet's family if it is on this
// node's underlay link, or else the zero value.
func (b *builder) onLinkAddress(p record.Peer, subnet netip.Prefix) netip.Addr {
	for _, a := range p.Underlay {
		if a.Is4() == subnet.Addr().Is4() && slices.ContainsFunc(b.Host.Underlay.OnLink, func(l netip.Prefix) bool { return l.Contains(a) }) {
			return a
		}
	}
	return netip.Addr{}
}

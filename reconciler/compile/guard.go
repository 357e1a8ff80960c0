package compile

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// GuardGroup is the name of the group that guards links and ports.
const GuardGroup = "nftables guard"

// guard returns the elements that detect forged packets: the ports that accept packets from
// peers only, and the source addresses that are valid on each link. Packets from tunnels of
// the backends udp and wireguard are not checked again, because the tunnel's process or
// WireGuard itself verifies which peer sent them.
//
// Peers use the backend that this node publishes, or one that it published until recently,
// so any peer may use any of the links. The subnets of all peers are therefore valid on each.
func (b *builder) guard() *reconciler.Group {
	if len(b.subnets) == 0 || !b.canTunnel() {
		return nil
	}
	g := &reconciler.Group{Name: GuardGroup, Origin: b.origin(b.cluster.Place)}
	b.guardPorts(g)
	b.answerProbes(g)

	outside := b.outsideLinks()
	b.guardLinks(g, outside)
	b.guardOutside(g, outside)

	return g
}

// outsideLinks returns the links that are guarded against other hosts.
func (b *builder) outsideLinks() []object.HostLink {
	var out []object.HostLink
	if u := b.Host.Underlay; u.Link != "" {
		out = append(out, object.HostLink{Name: u.Link, IsBridge: u.IsBridge})
	}

	for _, l := range b.Host.HostLinks {
		if l.Uplink && l.Name != b.Host.Underlay.Link && b.cluster.GuardsUplinks() {
			out = append(out, l)
		}
	}
	return out
}

// leadsToPeers reports whether peers may send to this node over a link. That includes a second
// link in the underlay's network, because the kernel answers ARP for any address on any link.
func (b *builder) leadsToPeers(l object.HostLink) bool {
	return l.Name == b.Host.Underlay.Link ||
		slices.ContainsFunc(b.Host.Underlay.Addresses, func(a netip.Addr) bool { return view.Owns(l.Networks, a) })
}

// forwardedFamilies returns the families that the host forwards for Poplin. The package enables IPv4 for every cluster.
func (b *builder) forwardedFamilies() []schema.Family {
	return lists.AppendNew(slices.Clone(b.families), schema.IPv4)
}

// tableFamilies returns the families that need a table: the forwarded ones, and that of
// the underlay, whose ports must be guarded.
func (b *builder) tableFamilies() []schema.Family {
	out := b.forwardedFamilies()
	if outer := schema.FamilyOf(b.tunnelEndpoint()); b.tunnelEndpoint().IsValid() {
		out = lists.AppendNew(out, outer)
	}
	return out
}

// tunnelPorts returns the UDP ports of tunnels that do not authenticate peers.
func (b *builder) tunnelPorts() []uint16 {
	var out []uint16
	if b.needsBackend(schema.BackendUDP) {
		out = append(out, b.tunnelPort())
	}
	for _, s := range b.segments() {
		if !slices.Contains(out, s.port) {
			out = append(out, s.port)
		}
	}
	return out
}

// guardPorts restricts who may send to the ports of tunnels and of gossip.
func (b *builder) guardPorts(g *reconciler.Group) {
	outer := schema.FamilyOf(cmp.Or(b.tunnelEndpoint(), netip.IPv4Unspecified()))
	for _, port := range b.tunnelPorts() {
		e := object.Element{Family: outer, Set: object.SetUnknownPeers, Protocol: schema.UDP, Port: port}
		g.Objects = append(g.Objects, e)
		e.Set, e.Chain = object.SetGuardedPorts, object.ChainGuardPort
		g.Objects = append(g.Objects, e)
		e.Set, e.Chain = object.SetNodeOnlyPorts, ""
		g.Objects = append(g.Objects, e)
	}
	families := b.tableFamilies()
	for _, f := range families {
		for _, protocol := range []schema.Protocol{schema.TCP, schema.UDP} {
			e := object.Element{Family: f, Set: object.SetGuardedPorts, Protocol: protocol, Port: b.cluster.Gossip.Port, Chain: object.ChainGuardGossip}
			g.Objects = append(g.Objects, e)
			e.Set, e.Chain = object.SetNodeOnlyPorts, ""
			g.Objects = append(g.Objects, e)
		}
	}
	seen := map[netip.Addr]bool{} // peers may announce the same address
	for _, p := range b.View.Peers {
		addresses := p.Underlay
		if b.inMesh(p) { // its private address may be that of a stranger at this site
			addresses = []netip.Addr{schema.MeshAddress(p.Name, "")}
		}

		for _, a := range addresses {
			if f := schema.FamilyOf(a); !seen[a] && slices.Contains(families, f) {
				seen[a] = true
				g.Objects = append(g.Objects, object.Element{Family: f, Set: object.SetPeers, Address: a})
			}
		}
	}
}

// answerProbes refuses the port of gossip at the gateways of this node's subnets. The refusal shows a peer that its packet
// has arrived, even if the host's firewall accepts nothing from it: the port is refused before the hook input.
func (b *builder) answerProbes(g *reconciler.Group) {
	for _, s := range b.subnets {
		for _, gateway := range s.Gateways {
			for _, protocol := range []schema.Protocol{schema.TCP, schema.UDP} {
				g.Objects = append(g.Objects, object.Element{
					Family: schema.FamilyOf(gateway), Set: object.SetSpecialServices,
					Address: gateway, Protocol: protocol, Port: b.cluster.Gossip.Port, Chain: object.ChainRefuse,
				})
			}
		}
	}
}

// metadataAddresses are the addresses of metadata services: all link-local addresses, and
// the others of Alibaba, Azure and Oracle, then those of AWS, Akamai, Oracle, Scaleway and
// Google for IPv6.
var metadataAddresses = []netip.Prefix{
	netip.MustParsePrefix("100.100.100.200/32"), netip.MustParsePrefix("168.63.129.16/32"), netip.MustParsePrefix("169.254.0.0/16"),
	netip.MustParsePrefix("192.0.0.192/32"),
	netip.MustParsePrefix("fd00:ec2::/64"), netip.MustParsePrefix("fd00:a9fe:a9fe::1/128"), netip.MustParsePrefix("fd00:c1::a9fe:a9fe/128"),
	netip.MustParsePrefix("fd00:42::42/128"), netip.MustParsePrefix("fd20:ce::254/128"),
}

// MetadataRanges returns the ranges for which IsMetadataAddress is true.
func MetadataRanges() []netip.Prefix { return slices.Clone(metadataAddresses) }

// IsMetadataAddress reports whether an address is that of a cloud's metadata service, which pods may not reach by default.
func IsMetadataAddress(a netip.Addr) bool { return view.Owns(metadataAddresses, a) }

// guardOutside restricts what hosts outside the cluster reach through this node, and the
// access of pods to metadata services. Networks in which pods use their own addresses may
// connect to pods, since replies of a UDP server there look like new connections if they
// arrive at another node than the request left.
func (b *builder) guardOutside(g *reconciler.Group, outside []object.HostLink) {
	if !b.cluster.Masquerade.Enabled {
		outside = nil
	}

	unencrypted := slices.ContainsFunc(b.acceptedBackends(), func(o record.Backend) bool { return o.Kind != string(schema.BackendWireGuard) })
	for _, f := range b.forwardedFamilies() {
		g.Objects = append(g.Objects, b.guardBridges(f, outside)...)

		for _, l := range outside {
			g.Objects = append(g.Objects, object.Element{Family: f, Set: object.SetOutsideLinks, Link: l.Name})
			if unencrypted && b.leadsToPeers(l) {
				g.Objects = append(g.Objects, object.Element{Family: f, Set: object.SetPeerLinks, Link: l.Name})
			}
			// With br_netfilter, the rules would also see the packets that a bridge forwards.
			if !b.Host.forwards(f) && !l.IsBridge {
				g.Objects = append(g.Objects, object.Element{Family: f, Set: object.SetClosedLinks, Link: l.Name})
			}
		}
	}
	b.addRanges(g, object.SetClientRanges, b.clientRanges())
	if !b.cluster.MetadataAccess {
		b.addRanges(g, object.SetMetadataAddresses, metadataAddresses)
	}
}

// guardBridges returns the objects that close the networks of container engines to the outside links that are bridges.
func (b *builder) guardBridges(f schema.Family, outside []object.HostLink) []reconciler.Object {
	bridges := lists.Filter(outside, func(l object.HostLink) bool { return l.IsBridge })
	if len(bridges) == 0 || b.Host.forwards(f) {
		return nil
	}

	out := []reconciler.Object{object.Chain{Family: f, Method: object.MethodBridgeRouted}}
	for _, l := range bridges {
		out = append(out,
			object.Chain{Family: f, Method: object.MethodGuardBridge, Link: l.Name},
			object.Element{Family: f, Set: object.SetRoutedBridges, Link: l.Name})
	}

	for _, l := range b.Host.HostLinks {
		if l.OfEngine {
			out = append(out, object.Element{Family: f, Set: object.SetEngineBridges, Link: l.Name})
		}
	}
	return out
}

// clientRanges returns the outside hosts that may connect to pods.
func (b *builder) clientRanges() []netip.Prefix {
	return slices.Concat(b.cluster.ClientCIDRs, b.cluster.Masquerade.Exclude)
}

// guardLinks restricts the source addresses on each link.
func (b *builder) guardLinks(g *reconciler.Group, outside []object.HostLink) {
	var links []object.Element
	for _, s := range b.segments() {
		links = append(links, object.Element{Link: s.link(), Chain: object.ChainGuardTunnel})
	}
	for _, l := range outside {
		if chain := b.sourceGuard(l); chain != "" {
			links = append(links, object.Element{Link: l.Name, Chain: chain})
		}
	}
	if len(links) == 0 && !b.hasClients() {
		return
	}
	for _, f := range b.families {
		for _, e := range links {
			e.Family, e.Set = f, object.SetGuardedLinks
			g.Objects = append(g.Objects, e)
			e.Set, e.Chain = object.SetForeignSources, ""
			g.Objects = append(g.Objects, e)
		}
	}
	b.addRanges(g, object.SetPeerSubnets, b.peerSubnets())
}

// sourceGuard returns the chain for packets from a link of the host, or "" if they are not
// checked. With the backend none, routers outside poplin's control forward the packets of
// pods, including pods that no node of the cluster owns, over any link. Only they know which
// packets are valid.
func (b *builder) sourceGuard(l object.HostLink) string {
	is := func(kind schema.Backend) func(record.Backend) bool {
		return func(o record.Backend) bool { return o.Kind == string(kind) }
	}
	accepted := b.acceptedBackends()
	switch {
	case slices.ContainsFunc(accepted, is(schema.BackendNone)):
		return ""
	case b.leadsToPeers(l) && slices.ContainsFunc(accepted, is(schema.BackendHostGW)),
		b.leadsToPeers(l) && slices.ContainsFunc(accepted, func(o record.Backend) bool { return o.Direct }),
		b.podAddressesVisible():
		return object.ChainGuardDirect
	}
	return object.ChainGuardPods
}

// podAddressesVisible reports whether pods may connect to other hosts with their own
// addresses and outside the tunnel, because they are not masqueraded or only for some
// destinations.
func (b *builder) podAddressesVisible() bool {
	m := b.cluster.Masquerade
	return !m.Enabled || len(m.Exclude) > 0 || slices.ContainsFunc(b.Config.Subnets, func(s *schema.Subnet) bool { return !s.Masquerade })
}

// peerSubnets returns the subnets of all peers, except those that this node owns.
func (b *builder) peerSubnets() []netip.Prefix {
	var out []netip.Prefix
	for _, p := range b.View.Peers {
		for _, subnet := range p.Subnets {
			if !b.usesSubnet(subnet) {
				out = append(out, subnet.Masked())
			}
		}
	}
	return out
}

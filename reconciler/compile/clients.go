package compile

import (
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// hasClients reports whether this node has WireGuard clients, and a device for them.
func (b *builder) hasClients() bool {
	return len(b.subnets) > 0 && b.canTunnel() && slices.ContainsFunc(b.localPods, (*schema.Pod).IsClient)
}

// client returns the objects of a pod whose link is a WireGuard session. WireGuard holds it to its addresses.
// The other pods of its subnet look for it on the bridge, where the host answers in its place.
func (b *builder) client(p *schema.Pod, addresses []netip.Addr) *reconciler.Group {
	g := &reconciler.Group{Name: "pod " + p.Meta.Name.String(), Origin: b.origin(p.Place)}

	for _, a := range b.Host.UsableAddresses(b.cluster.Overlay, addresses) {
		i := slices.IndexFunc(b.subnets, func(s Subnet) bool { return s.contains(a) })
		if i < 0 || !b.hasClients() {
			continue
		}

		g.Objects = append(g.Objects,
			object.WireGuardPeer{Device: WireGuardDevice, Subnet: hostPrefix(a), PublicKey: p.ClientKey},
			object.Route{
				Destination: hostPrefix(a), Link: WireGuardDevice,
				Source: b.tunnelSource(schema.FamilyOf(a)), MTU: min(schema.ClientMTU, b.wireguardMTU()),
			})

		if s := b.subnets[i]; !s.Docker {
			g.Objects = append(g.Objects, object.ProxyNeighbour{Address: a, Link: s.Bridge})
		}
	}
	return g
}

// clientChains returns the chains for WireGuard clients, and for the outside hosts that may connect to pods.
func (b *builder) clientChains() []reconciler.Object {
	var out []reconciler.Object
	for _, f := range b.families {
		if b.hasClients() {
			chain := object.Chain{Family: f, Method: object.MethodGuardClients, Link: WireGuardDevice}
			if i := slices.IndexFunc(b.cluster.DNS.Addresses, sameFamily(f.Wildcard())); i >= 0 && b.cluster.DNS.Enabled {
				chain.Address = b.cluster.DNS.Addresses[i]
			}
			out = append(out, chain)
		}

		if len(b.subnets) > 0 && b.canTunnel() && schema.HasFamily(b.clientRanges(), f) {
			for _, link := range b.tunnelLinks() {
				out = append(out, object.Chain{Family: f, Method: object.MethodClientSource, Link: link})
			}
		}
	}
	return out
}

// clientGuard returns the objects that lead clients to the pods of peers, but not to their hosts; package ruleset explains them.
func (b *builder) clientGuard() *reconciler.Group {
	g := &reconciler.Group{Name: "nftables clients", Origin: b.origin(b.cluster.Place), Objects: b.clientChains()}
	if len(g.Objects) == 0 {
		return nil
	}

	for _, a := range b.innerAddressesOfPeers() {
		isLocal := slices.ContainsFunc(b.subnets, func(s Subnet) bool { return s.contains(a) })
		if f := schema.FamilyOf(a); b.hasFamily(f) && !isLocal {
			g.Objects = append(g.Objects, object.Element{Family: f, Set: object.SetHairpin, Address: a})
		}
	}
	return g
}

// innerAddressesOfPeers returns the addresses in the subnets of peers that lead to their hosts: the gateways, the first
// address (of tunnels, or the anycast address of routers) and the broadcast address.
func (b *builder) innerAddressesOfPeers() []netip.Addr {
	var out []netip.Addr
	for _, peer := range b.View.Peers {
		for _, s := range OwnSubnets(b.Config, peer.Name, peer.Subnets) {
			out = append(out, s.Gateways...)

			for _, p := range s.Prefixes {
				out = append(out, p.Masked().Addr())
				if p.Addr().Is4() {
					out = append(out, schema.RangeOf(p).Last)
				}
			}
		}
	}

	slices.SortFunc(out, netip.Addr.Compare)
	return slices.Compact(out)
}

// clientSettings returns the sysctls with which bridges answer for clients, except those that other groups have.
func (b *builder) clientSettings(groups []*reconciler.Group) *reconciler.Group {
	if !b.hasClients() {
		return nil
	}

	isSet := map[reconciler.Key]bool{}
	var needed []reconciler.Object
	for _, g := range groups {
		if g == nil {
			continue
		}

		for _, o := range g.Objects {
			switch o := o.(type) {
			case object.Sysctl:
				isSet[o.Key()] = true
			case object.ProxyNeighbour:
				needed = append(needed, proxySettings(o.Link, schema.FamilyOf(o.Address))...)
			}
		}
	}

	missing := slices.DeleteFunc(distinct(needed), func(o reconciler.Object) bool { return isSet[o.Key()] })
	return &reconciler.Group{Name: "clients", Origin: b.origin(b.cluster.Place), Objects: missing}
}

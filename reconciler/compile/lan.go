package compile

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/schema"
)

// LANGroup is the name of the group that leads queries to the DNS server for the LAN.
const LANGroup = "dns for the LAN"

// LANListener returns where a node with some subnets serves the queries for an address of spec.dns.lan.
func LANListener(subnets []Subnet, a netip.Addr) (_ netip.AddrPort, ok bool) {
	s, ok := firstSubnet(subnets, schema.FamilyOf(a))
	_, gateway, _ := s.prefix(schema.FamilyOf(a))
	return netip.AddrPortFrom(gateway, schema.LANDNSPort), ok
}

// lanGroup returns the frontends of the DNS server for the LAN, and the chains that this and other groups use. Their only
// endpoint is the node's own server. Every node has them, so it answers as soon as it gets the address, and its own
// queries never leave it.
func (b *builder) lanGroup(poolAddresses []netip.Addr, otherChains map[object.Chain]int) (*reconciler.Group, map[object.Chain]int) {
	if len(b.subnets) == 0 || len(b.cluster.LANDNS.Addresses) == 0 {
		return nil, otherChains
	}

	compiled := compiledService{group: &reconciler.Group{Name: LANGroup, Origin: b.origin(b.cluster.Place)}, slots: newSlots()}
	for _, a := range b.cluster.LANDNS.Addresses {
		listener, ok := LANListener(b.subnets, a)
		if !ok || !b.hasFamily(schema.FamilyOf(a)) || !slices.Contains(poolAddresses, a) { // the address may belong to another site
			continue
		}

		for _, protocol := range []schema.Protocol{schema.TCP, schema.UDP} {
			compiled.addFrontend(services.Frontend{
				Kind: services.LoadBalancer, Family: schema.FamilyOf(a), Address: a, Protocol: protocol, Port: dnsPort,
				Endpoints: []services.Endpoint{{Target: listener, Weight: 1}},
			}, Slots{})
		}
	}

	uses := maps.Clone(otherChains)
	for _, chain := range compiled.chains {
		uses[chain]++
	}
	return compiled.group, uses
}

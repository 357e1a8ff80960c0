package round

import (
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// locate sets the endpoints of a peer in a mesh, and its likeliest address of each family. The addresses that it has
// published come before the hints in its document. They come after the fixed ones, which a commit must be able to move
// while no record arrives. resolved is Inputs.NodeNames.
func locate(c *schema.Cluster, n *schema.Node, p *record.Peer, resolved map[string][]netip.Addr) {
	advertised := resolved[n.AdvertiseName]
	_, port := n.Endpoint(c)
	if n.AdvertiseName == "" && port != c.Overlay.Port {
		advertised = []netip.Addr{n.Advertise.Addr()}
	}
	addEndpoints(p, advertised, port)

	if n.External {
		addEndpoints(p, p.Underlay, c.Overlay.Port)
		return
	}

	// Neighbours need the private addresses if the router has no hairpin NAT. The advertised ones get the overlay's port, too:
	// routers do not translate ports of IPv6.
	addresses := slices.Concat(FixedAddresses(n), p.Underlay, n.Addresses)
	addEndpoints(p, slices.Concat(addresses, advertised), c.Overlay.Port)

	p.Underlay = AppendNewFamilies(nil, addresses...)
}

func addEndpoints(p *record.Peer, addresses []netip.Addr, port uint16) {
	for _, a := range addresses {
		p.Endpoints = lists.AppendNew(p.Endpoints, netip.AddrPortFrom(a, port))
	}
}

// AppendNewFamilies appends each address whose family the list does not have yet.
func AppendNewFamilies(list []netip.Addr, addresses ...netip.Addr) []netip.Addr {
	for _, a := range addresses {
		if !slices.ContainsFunc(list, func(other netip.Addr) bool { return other.Is4() == a.Is4() }) {
			list = append(list, a)
		}
	}
	return list
}

// FixedAddresses returns the addresses in the document of a roaming node that are more than hints.
func FixedAddresses(n *schema.Node) []netip.Addr {
	return slices.DeleteFunc(UnderlayAddresses(n), func(a netip.Addr) bool { return slices.Contains(n.Addresses, a) && !n.RelaysAt(a) })
}

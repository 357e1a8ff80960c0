package planner

import (
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// locate sets the endpoints of a peer in a mesh, and its likeliest address of each family. The addresses that it has
// published come before the hints in its document. They come after the fixed ones, which a commit must be able to move
// while no record arrives.
func locate(c *schema.Cluster, n *schema.Node, p *view.Peer) {
	addresses := slices.Concat(fixedAddresses(n), p.Underlay, n.Addresses)
	addEndpoints(p, addresses, c.Overlay.Port)

	p.Underlay = nil
	for _, a := range addresses {
		if !slices.ContainsFunc(p.Underlay, func(other netip.Addr) bool { return other.Is4() == a.Is4() }) {
			p.Underlay = append(p.Underlay, a)
		}
	}
}

func addEndpoints(p *view.Peer, addresses []netip.Addr, port uint16) {
	for _, a := range addresses {
		if at := netip.AddrPortFrom(a, port); !slices.Contains(p.Endpoints, at) {
			p.Endpoints = append(p.Endpoints, at)
		}
	}
}

// fixedAddresses returns the addresses in the document of a roaming node that are more than hints.
func fixedAddresses(n *schema.Node) []netip.Addr {
	return slices.DeleteFunc(UnderlayAddresses(n), func(a netip.Addr) bool { return slices.Contains(n.Addresses, a) && !n.RelaysAt(a) })
}

package proxies

import (
	"cmp"
	"net"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/planner"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// testsClients reports whether the proxies of a class treat clients differently by their addresses.
func testsClients(c *schema.Config, class *schema.IngressClass) bool {
	return len(class.TrustedProxies) > 0 || slices.ContainsFunc(c.Routes, func(r *schema.Route) bool {
		return r.Class == class.Name && len(r.Allow)+len(r.Deny) > 0
	})
}

// hiddenAddresses returns the addresses that a connection can get when a node masquerades it: that of its tunnel
// or bridge on the way to a pod, and one of the host on the way to another node.
func (r round) hiddenAddresses() []netip.Addr {
	c, v := r.config(), r.result.View
	out := slices.Clone(r.in.Underlay.Addresses)

	addSubnets := func(node string, claims []netip.Prefix) {
		for _, s := range compile.OwnSubnets(c, node, claims) {
			out = append(out, s.Gateways...)
			for _, p := range s.Prefixes {
				out = append(out, p.Masked().Addr())
			}
		}
	}

	addSubnets(v.Self.Name, slices.Concat(v.Self.Subnets, v.Self.Lost))
	for _, peer := range v.Peers {
		addSubnets(peer.Name, peer.Subnets)
		out = append(append(out, peer.Underlay...), peer.Sources...)
	}
	for _, node := range c.Nodes {
		out = append(append(out, node.Addresses...), node.Advertise.Addr())
	}

	out = slices.DeleteFunc(out, func(a netip.Addr) bool { return !a.IsValid() })
	slices.SortFunc(out, netip.Addr.Compare)
	return slices.Compact(out)
}

// Sources returns record.Info.Sources, if a proxy tests the addresses of clients. A pod that connects to another node's
// port gets any address of its host, not only that of the Node. Those that match the underlay come first.
func Sources(in planner.Inputs) []netip.Addr {
	c := in.Revision.Config
	if !slices.ContainsFunc(c.Cluster.Ingress.Classes, func(class schema.IngressClass) bool { return testsClients(c, &class) }) {
		return nil
	}

	addresses, _ := net.InterfaceAddrs() // after an error, the next round tries again

	var out []netip.Addr
	for _, address := range addresses {
		network, isIP := address.(*net.IPNet)
		if !isIP {
			continue
		}

		a, _ := netip.AddrFromSlice(network.IP)
		if a = a.Unmap(); a.IsGlobalUnicast() && !view.Owns(c.Cluster.PodCIDRs, a) && !view.Owns(c.Cluster.ServiceCIDRs, a) {
			out = append(out, a)
		}
	}

	slices.SortFunc(out, func(a, b netip.Addr) int {
		return cmp.Or(compile.CompareTrueFirst(view.Owns(in.Underlay.OnLink, a), view.Owns(in.Underlay.OnLink, b)), a.Compare(b))
	})
	return out
}

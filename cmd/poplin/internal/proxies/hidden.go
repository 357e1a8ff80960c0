package proxies

import (
	"net"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/planner"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/schema"
)

// testsClients reports whether the proxies of a class treat clients differently by their addresses.
func testsClients(c *schema.Config, class *schema.IngressClass) bool {
	return len(class.TrustedProxies) > 0 || slices.ContainsFunc(c.Routes, func(r *schema.Route) bool {
		return r.Class == class.Name && len(r.Allow)+len(r.Deny) > 0
	})
}

// hiddenAddresses returns the addresses that a connection can get when a node masquerades it. The kernel takes one of the
// link by which the connection leaves: a tunnel, a bridge or the underlay.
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

// Sources returns record.Info.Sources: the addresses of the underlay link, if proxies may see them in place of a client's.
// Without a tunnel, the kernel may prefer any of them to the address of the Node.
func Sources(in planner.Inputs) []netip.Addr {
	cluster := in.Revision.Config.Cluster
	overlay := cluster.Overlay
	isDirect := overlay.DirectRouting || overlay.Backend == schema.BackendHostGW || overlay.Backend == schema.BackendNone
	if len(cluster.Ingress.Classes) == 0 || !isDirect {
		return nil
	}

	// A link that cannot be read is gone, and sends nothing.
	link, err := net.InterfaceByName(in.Underlay.Link)
	if err != nil {
		return nil
	}
	addresses, _ := link.Addrs()

	var out []netip.Addr
	for _, address := range addresses {
		if network, ok := address.(*net.IPNet); ok {
			if a, _ := netip.AddrFromSlice(network.IP); a.Unmap().IsGlobalUnicast() {
				out = append(out, a.Unmap())
			}
		}
	}
	return out
}

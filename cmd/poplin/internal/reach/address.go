package reach

import (
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// address is an address that may be known only roughly: it is in one of the ranges. That of a pod without a static
// address, for example, is somewhere in the pod ranges.
type address []netip.Prefix

func exactly(a netip.Addr) address { return address{netip.PrefixFrom(a, a.BitLen())} }

// exact returns the address if it is known, or else the zero value.
func (a address) exact() netip.Addr {
	if len(a) != 1 || !a[0].IsSingleIP() {
		return netip.Addr{}
	}
	return a[0].Addr()
}

func ofFamily(list []netip.Addr, f schema.Family) netip.Addr {
	return lists.First(list, func(a netip.Addr) bool { return schema.FamilyOf(a) == f })
}

func rangesOfFamily(list []netip.Prefix, f schema.Family) []netip.Prefix {
	return lists.Filter(list, func(p netip.Prefix) bool { return schema.FamilyOf(p.Addr()) == f })
}

// podAddress returns the address of a pod that is not in the host's network.
func (n *Network) podAddress(p *pod, f schema.Family) address {
	if a := ofFamily(p.addresses, f); a.IsValid() {
		return exactly(a)
	}

	var own []netip.Prefix
	if p.node != nil {
		for _, s := range p.node.subnets {
			own = append(own, rangesOfFamily(s.Prefixes, f)...)
		}
	}
	if len(own) > 0 {
		return own
	}
	return rangesOfFamily(n.config.Cluster.PodCIDRs, f)
}

// underlayAddress returns the address of a node on the network between the hosts. host may be nil for any node.
func underlayAddress(host *node, f schema.Family) address {
	if host != nil {
		if a := ofFamily(host.addresses, f); a.IsValid() {
			return exactly(a)
		}
	}
	return address{netip.PrefixFrom(f.Wildcard(), 0)}
}

// innerAddresses returns the addresses that a host has in its first subnet: that from which it sends through the
// overlay, and the gateway of its pods.
func (n *Network) innerAddresses(host *node, f schema.Family) (tunnel, gateway address) {
	for _, s := range host.subnets {
		for i, p := range s.Prefixes {
			switch {
			case schema.FamilyOf(p.Addr()) != f:
			case f == schema.IPv4:
				return exactly(p.Masked().Addr()), exactly(s.Gateways[i])
			default:
				return exactly(s.Gateways[i]), exactly(s.Gateways[i])
			}
		}
	}

	all := rangesOfFamily(n.config.Cluster.PodCIDRs, f)
	return all, all
}

// test applies a test that tells only some ranges apart to an address. The verdict is api.Unknown if the result depends
// on where exactly the address is.
func (n *Network) test(a address, ranges func() []netip.Prefix, passes func(netip.Addr) bool) api.Verdict {
	samples := []netip.Addr{a.exact()}
	if !samples[0].IsValid() {
		samples = n.samples(a, ranges)
	}

	switch lists.Count(samples, passes) {
	case 0:
		return api.Fails
	case len(samples):
		return api.Passes
	}
	return api.Unknown
}

// isIn tests whether an address is in one of some ranges.
func (n *Network) isIn(a address, ranges []netip.Prefix) api.Verdict {
	return n.test(a, func() []netip.Prefix { return ranges }, func(sample netip.Addr) bool { return view.Owns(ranges, sample) })
}

// samples returns an address from each piece into which some ranges cut a rough address. A node's unknown address is
// not among those of pods and Services, and a pod's is not that of a host.
func (n *Network) samples(a address, allRanges func() []netip.Prefix) (out []netip.Addr) {
	for _, whole := range a {
		if whole.IsSingleIP() {
			out = append(out, whole.Addr())
			continue
		}

		ranges := lists.Filter(allRanges(), whole.Overlaps)

		var excluded []netip.Prefix
		if whole.Bits() == 0 {
			excluded = n.innerRanges()
		} else if len(ranges) > 0 {
			excluded = lists.Filter(n.ownerIndex().inner, func(own netip.Prefix) bool {
				return whole.Contains(own.Addr()) && view.Owns(ranges, own.Addr())
			})
		}

		for _, piece := range split(schema.RangeOf(whole), slices.Concat(ranges, excluded)) {
			if !view.Owns(excluded, piece.First) {
				out = append(out, piece.First)
			}
		}
	}
	return out
}

// split cuts a range of addresses at both ends of each prefix.
func split(whole schema.AddrRange, cuts []netip.Prefix) []schema.AddrRange {
	starts := []netip.Addr{whole.First}
	for _, p := range cuts {
		r := schema.RangeOf(p)
		for _, a := range [...]netip.Addr{r.First, r.Last.Next()} {
			if a.IsValid() && whole.Contains(a) {
				starts = append(starts, a)
			}
		}
	}

	slices.SortFunc(starts, netip.Addr.Compare)
	starts = slices.Compact(starts)

	out := make([]schema.AddrRange, len(starts))
	for i, first := range starts {
		out[i] = schema.AddrRange{First: first, Last: whole.Last}
		if i+1 < len(starts) {
			out[i].Last = starts[i+1].Prev()
		}
	}
	return out
}

// innerRanges returns the ranges of pods, of Services and of a mesh. No outside host has such an address.
func (n *Network) innerRanges() []netip.Prefix {
	return slices.Concat(n.config.Cluster.InnerRanges(), n.config.Cluster.ServiceCIDRs)
}

// owners has the pods, nodes and Services by their known addresses and ports.
type owners struct {
	pods      map[netip.Addr]*pod
	nodes     map[netip.Addr]*node // the underlay, and the addresses of a host in its subnets
	services  map[netip.Addr][]*schema.Service
	nodePorts map[port]*schema.Service
	// inner has the addresses of hosts in their subnets.
	inner []netip.Prefix

	// The fields below are nil until they are needed.
	classes    [][]*node
	labels     map[[2]string][]schema.Name
	announcers map[netip.Addr]string
}

func (n *Network) ownerIndex() *owners {
	if n.owners != nil {
		return n.owners
	}

	o := &owners{
		pods: map[netip.Addr]*pod{}, nodes: map[netip.Addr]*node{},
		services: map[netip.Addr][]*schema.Service{}, nodePorts: map[port]*schema.Service{},
	}
	for _, p := range n.config.Pods {
		for _, a := range n.pods[p.Meta.Name].addresses {
			o.pods[a] = n.pods[p.Meta.Name]
		}
	}

	for _, host := range n.nodes {
		own := slices.Clone(host.addresses)
		for _, s := range host.subnets {
			own = slices.Concat(own, s.Gateways, lists.Map(rangesOfFamily(s.Prefixes, schema.IPv4), netip.Prefix.Addr))
		}
		for _, a := range own {
			if o.nodes[a] = host; !slices.Contains(host.addresses, a) {
				o.inner = append(o.inner, exactly(a)...)
			}
		}
	}

	for _, s := range n.config.Services {
		for _, a := range slices.Concat(s.ClusterIPs, s.LoadBalancerIPs, s.ExternalIPs) {
			o.services[a] = lists.AppendNew(o.services[a], s)
		}
		for _, p := range s.Ports {
			if p.NodePort != 0 {
				o.nodePorts[port{p.Protocol, p.NodePort}] = s
			}
		}
	}

	n.owners = o
	return o
}

// announcer returns the node that announces a load-balancer address, or nil.
func (n *Network) announcer(a netip.Addr) *node {
	o := n.ownerIndex()
	if o.announcers == nil {
		o.announcers = map[netip.Addr]string{}
		for _, b := range n.resolver.Outside(n.peers, nil).LoadBalancerAddresses {
			o.announcers[b.Address] = b.Node
		}
	}
	return n.node(o.announcers[a])
}

// subnetOwner returns the node that is known to have a subnet with an address, or nil.
func (n *Network) subnetOwner(a netip.Addr) *node {
	for _, host := range n.nodes {
		for _, s := range host.subnets {
			if view.Owns(s.Prefixes, a) {
				return host
			}
		}
	}
	return nil
}

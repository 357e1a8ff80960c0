package web

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// testsClients reports whether the proxies of a class treat clients differently by their addresses.
func testsClients(c *schema.Config, class *schema.IngressClass) bool {
	return len(class.TrustedProxies) > 0 || slices.ContainsFunc(c.Routes, func(r *schema.Route) bool {
		exempts := r.Options.RateLimit != nil && len(r.Options.RateLimit.Exempt) > 0
		borrowsRanges := slices.ContainsFunc(r.Closed, func(p schema.ClosedPaths) bool { return len(p.Allow)+len(p.Deny) > 0 })
		return r.Class == class.Name && (len(r.Allow)+len(r.Deny) > 0 || exempts || borrowsRanges)
	})
}

// hiddenAddresses returns the addresses that may stand for an unknown client. Another node gives a forwarded connection an
// address of its tunnel or bridge. The addresses of hosts stand only for the hosts and their pods, unless there is a detour.
func (r lastRound) hiddenAddresses(class *schema.IngressClass) []netip.Addr {
	v := r.result.View

	out := r.subnetAddresses(v.Self.Name, slices.Concat(v.Self.Subnets, v.Self.Lost))
	if class.NodeClients && r.detour(class) == nil {
		own := r.subnetAddresses(v.Self.Name, v.Self.Subnets)
		out = slices.DeleteFunc(out, func(a netip.Addr) bool { return slices.Contains(own, a) })
	} else {
		out = append(out, r.hostAddresses()...)
	}
	for _, peer := range v.Peers {
		out = append(out, r.subnetAddresses(peer.Name, peer.Subnets)...)
	}

	out = slices.DeleteFunc(out, func(a netip.Addr) bool { return !a.IsValid() })
	slices.SortFunc(out, netip.Addr.Compare)
	return slices.Compact(out)
}

// subnetAddresses returns the addresses of a node's tunnels and bridges.
func (r lastRound) subnetAddresses(node string, claims []netip.Prefix) (out []netip.Addr) {
	for _, s := range compile.OwnSubnets(r.config(), node, claims) {
		out = append(out, s.Gateways...)
		for _, p := range s.Prefixes {
			out = append(out, p.Masked().Addr())
		}
	}
	return out
}

// hostAddresses returns the known addresses of all nodes outside of the pod ranges. Some may be zero.
func (r lastRound) hostAddresses() []netip.Addr {
	out := slices.Clone(r.in.Underlay.Addresses)
	for _, peer := range r.result.View.Peers {
		out = append(append(out, peer.Underlay...), peer.Sources...)
	}
	for _, node := range r.config().Nodes {
		out = append(append(out, node.Addresses...), node.Advertise.Addr())
		out = append(out, r.in.NodeNames[node.AdvertiseName]...)
	}
	return out
}

// detour returns a Service that brings outside clients to the proxies of a class with the address of a host, or nil.
// Its endpoint is no pod, but a port of the proxies on a node, or a trusted proxy in front of them.
func (r lastRound) detour(class *schema.IngressClass) *schema.Service {
	c := r.config()
	addresses := r.hostAddresses()
	entrances := entrancesOf(c, class)

	var ports []uint16
	for _, pod := range podsOf(c, class) {
		for _, port := range pod.HostPorts {
			ports = append(ports, port.Port)
		}
	}
	for _, s := range r.result.Services {
		for _, f := range s.Frontends {
			if f.Kind != services.ClusterIP && slices.Contains(entrances, s.Document) {
				addresses = append(addresses, f.Address)
				ports = append(ports, f.Port)
			}
		}
	}

	hides := func(f services.Frontend) bool {
		isOpen := f.Kind != services.ClusterIP || len(c.Cluster.ClientCIDRs) > 0
		leadsToProxy := func(e services.Endpoint) bool {
			address := e.Target.Addr()
			if view.Owns(c.Cluster.PodCIDRs, address) {
				return false
			}

			isEntrance := slices.Contains(ports, e.Target.Port()) && slices.Contains(addresses, address)
			return isEntrance || (isOpen && view.Owns(class.TrustedProxies, address))
		}
		return f.Protocol == schema.TCP && !f.ExternalLocal && slices.ContainsFunc(f.Endpoints, leadsToProxy)
	}

	for _, s := range r.result.Services {
		if slices.ContainsFunc(s.Frontends, hides) {
			return s.Document
		}
	}
	return nil
}

// nodeClientProblems reports the Services because of which nodes get 403 in spite of nodeClients.
func (r lastRound) nodeClientProblems(class *schema.IngressClass) (out []record.Problem) {
	if !class.NodeClients || !testsClients(r.config(), class) {
		return nil
	}

	add := func(s *schema.Service, what, remedy string) {
		out = append(out, record.Problem{
			Code: "route-client-hidden", Subject: "service " + s.Meta.Name.String(),
			What: fmt.Sprintf(what, s.Meta.Name, class.Name), Remedy: fmt.Sprintf("%s (%s)", remedy, s.Place),
		})
	}

	if s := r.detour(class); s != nil {
		add(s, "service %s gives outside clients the addresses of nodes, so nodeClients of the ingress class %s has no effect",
			"let the Service select the pods of the proxies; if it is for something else, take its endpoints out of trustedProxies")
	}

	const elsewhere = "service %s sends this host to other nodes' proxies, where it gets 403 from the restricted routes of the class %s"
	pods := podsOf(r.config(), class)
	hasProxy := slices.ContainsFunc(pods, func(pod *schema.Pod) bool { return pod.NodeName == r.in.Node })

	for _, s := range entrancesOf(r.config(), class) {
		switch {
		case !s.ExternalLocal: // HiddenClientProblems has it
		case hasProxy && len(pods) > 1 && s.TrafficDistribution != schema.PreferSameNode:
			add(s, elsewhere, "set trafficDistribution: PreferSameNode in the Service")
		case !hasProxy && s.Type == schema.LoadBalancer:
			add(s, elsewhere, "run a proxy on this node too, and set trafficDistribution: PreferSameNode in the Service")
		}
	}
	return out
}

// Sources returns record.Info.Sources, if a proxy tests the addresses of clients. A pod that connects to another node's
// port gets any address of its host, not only that of the Node. Those that match the underlay come first.
func Sources(in round.Inputs) []netip.Addr {
	c := in.Revision.Config
	if !slices.ContainsFunc(c.Cluster.Ingress.Classes, func(class schema.IngressClass) bool { return testsClients(c, &class) }) {
		return nil
	}
	return ownAddresses(in)
}

// ownAddresses returns the addresses of this host outside of the cluster's ranges.
func ownAddresses(in round.Inputs) []netip.Addr {
	c := in.Revision.Config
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

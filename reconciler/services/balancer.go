package services

import (
	"cmp"
	"hash/fnv"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// LoadBalancerAddress is a load-balancer address from poplin's pools and the node
// that announces it. That node answers ARP requests and neighbour solicitations for
// the address, and so receives its packets.
type LoadBalancerAddress struct {
	Address netip.Addr
	// Node is "" if no node can announce the address: all are drained, failed, or cut off from its endpoints.
	Node string
	// Services use the address. They are in the order of the documents. An address of spec.dns.lan has none.
	Services []*schema.Service
	// Unreachable are the services that clients outside the cluster cannot reach:
	// their externalTrafficPolicy is Local and they have endpoints, but none on
	// Node.
	Unreachable []*schema.Service
}

// IsDNS reports whether the address is that of the DNS server for the LAN.
func (b LoadBalancerAddress) IsDNS() bool { return len(b.Services) == 0 }

// User names the first user of the address for messages, such as "service default/web".
func (b LoadBalancerAddress) User() string {
	if b.IsDNS() {
		return "the DNS server for the LAN"
	}
	return "service " + b.Services[0].Meta.Name.String()
}

// Equal reports whether b and o are equal.
func (b LoadBalancerAddress) Equal(o LoadBalancerAddress) bool {
	return b.Address == o.Address && b.Node == o.Node && slices.Equal(b.Services, o.Services) && slices.Equal(b.Unreachable, o.Unreachable)
}

// loadBalancerAddresses selects the node that announces each address, in the order
// of the addresses. The result depends only on documents and view, so all nodes with
// the same information select the same node.
//
// Candidates are the nodes at its site that are alive, have a subnet, are not drained, and are not cut
// off from all endpoints. If a service has externalTrafficPolicy Local, they must also have
// an endpoint of it. If several such services share an address, nodes with endpoints of all
// of them are preferred to nodes with endpoints of one. With policy Cluster any node will do, so
// the address stays when endpoints change: moving it would break its connections.
//
// Candidates that say that they cannot serve the address come last.
//
// Rendezvous hashing selects among the candidates. When a node fails, only its own
// addresses move, and they return when it does.
func (r *Resolver) loadBalancerAddresses(v view.View, sites []*poolSites) []LoadBalancerAddress {
	nodes, faults := r.announcers(v), findFaults(v)
	byAddress := map[netip.Addr]*LoadBalancerAddress{}
	for _, a := range r.config.Cluster.LANDNS.Addresses {
		byAddress[a] = &LoadBalancerAddress{Address: a}
	}
	for _, s := range r.config.Services {
		for _, a := range s.PoolIPs {
			if byAddress[a] == nil {
				byAddress[a] = &LoadBalancerAddress{Address: a}
			}
			byAddress[a].Services = append(byAddress[a].Services, s)
		}
	}
	out := make([]LoadBalancerAddress, 0, len(byAddress))
	for _, b := range byAddress {
		localServices := r.localServices(b)
		candidates := r.servingNodes(b, r.nodesOnLink(b.Address, r.nodesAtSite(b, nodes, sites), v), faults)
		b.Node = selectNode(b.Address, withoutUnserving(b.Address, preferredNodes(localServices, candidates), v))
		for _, l := range localServices {
			if b.Node != "" && len(l.nodes) > 0 && !slices.Contains(l.nodes, b.Node) {
				b.Unreachable = append(b.Unreachable, l.service)
			}
		}
		out = append(out, *b)
	}
	slices.SortFunc(out, func(a, b LoadBalancerAddress) int { return a.Address.Compare(b.Address) })
	return out
}

// announcers returns the nodes that can announce addresses.
func (r *Resolver) announcers(v view.View) []string {
	external := map[string]bool{}
	for _, n := range r.config.Nodes {
		external[n.Meta.Name.Name] = n.External
	}
	var out []string
	add := func(name string, subnets []netip.Prefix) {
		if len(subnets) > 0 && !external[name] && !r.live.get(name).drain {
			out = append(out, name)
		}
	}
	add(v.Self.Name, v.Self.Subnets)
	for _, p := range v.Peers {
		if p.State == record.Alive {
			add(p.Name, p.Subnets)
		}
	}
	return out
}

// nodesOnLink returns the nodes except those without a link to the pool of an address. If no node
// is known to have one, the pool may be routed to all of them.
func (r *Resolver) nodesOnLink(a netip.Addr, nodes []string, v view.View) []string {
	pools := r.config.Cluster.LoadBalancerCIDRs
	i := slices.IndexFunc(pools, func(pool schema.AddrRange) bool { return pool.Contains(a) })
	if i < 0 {
		return nodes
	}

	anyOnLink := false
	out := slices.DeleteFunc(slices.Clone(nodes), func(node string) bool {
		onLink, known := r.publishedPools(node, v)[pools[i].First]
		anyOnLink = anyOnLink || onLink
		return known && !onLink
	})
	if !anyOnLink {
		return nodes
	}
	return out
}

// withoutUnserving returns the nodes except those that cannot serve an address. If none can, it
// returns all: a fault may affect only some connections.
func withoutUnserving(a netip.Addr, nodes []string, v view.View) []string {
	unserving := map[string]bool{}
	if view.Owns(v.Self.Unserved, a) {
		unserving[v.Self.Name] = true
	}
	for i := range v.Peers {
		if p := &v.Peers[i]; view.Owns(p.Unserved, a) {
			unserving[p.Name] = true
		}
	}
	if len(unserving) == 0 {
		return nodes
	}

	if out := slices.DeleteFunc(slices.Clone(nodes), func(node string) bool { return unserving[node] }); len(out) > 0 {
		return out
	}
	return nodes
}

// faults describes which nodes cannot reach each other.
type faults struct {
	anyFailed bool
	broken    map[string]record.Info // what the nodes with broken paths publish
}

func findFaults(v view.View) faults {
	f := faults{broken: map[string]record.Info{}}
	if len(v.Self.Broken) > 0 {
		f.broken[v.Self.Name] = record.Info{Broken: record.ListBroken(v.Self.Broken, len(v.Peers))} // as the others see it
	}

	for _, p := range v.Peers {
		f.anyFailed = f.anyFailed || p.State == record.Failed
		if len(p.Broken) > 0 {
			f.broken[p.Name] = p.Info
		}
	}
	return f
}

// servingNodes returns the nodes that reach an endpoint of an address. If all endpoints are on
// failed nodes, there are none: those nodes may only be cut off from this one, and still serve
// the clients. No majority is needed, so that the last of two nodes takes over.
func (r *Resolver) servingNodes(b *LoadBalancerAddress, nodes []string, f faults) []string {
	if !f.anyFailed && len(f.broken) == 0 {
		return nodes
	}

	var active []candidate
	lost := false
	for _, s := range b.Services {
		all := r.portlessCandidates(s, schema.FamilyOf(b.Address))
		alive := lists.Filter(all, func(c candidate) bool { return !r.live.get(c.node).failed })
		active = append(active, activeCandidates(s, alive)...)
		lost = lost || len(alive) < len(all) || r.selectsPodOnFailedNode(s)
	}
	if len(active) == 0 && !lost {
		return nodes // any node can refuse the connections
	}

	serving := slices.DeleteFunc(slices.Clone(nodes), func(node string) bool {
		return !slices.ContainsFunc(active, func(c candidate) bool {
			return c.node == node || f.broken[node].Reaches(c.node) || !r.live.get(c.node).isBehindOverlay(c)
		})
	})
	if len(serving) == 0 && len(active) > 0 {
		return nodes // only the pings may be lost
	}
	return serving
}

// selectsPodOnFailedNode also finds pods whose addresses this node has never received.
func (r *Resolver) selectsPodOnFailedNode(s *schema.Service) bool {
	return len(s.Selector) > 0 &&
		slices.ContainsFunc(r.pods.match(s.Namespace, s.Selector), func(p *schema.Pod) bool { return r.live.get(p.NodeName).failed })
}

// localService is a service with externalTrafficPolicy Local and the nodes that have
// endpoints of it.
type localService struct {
	service *schema.Service
	nodes   []string
}

// localServices returns the services with externalTrafficPolicy Local of an address.
func (r *Resolver) localServices(b *LoadBalancerAddress) []localService {
	var out []localService
	for _, s := range b.Services {
		if s.ExternalLocal {
			out = append(out, localService{s, r.nodesWithEndpoints(s, schema.FamilyOf(b.Address))})
		}
	}
	return out
}

// preferredNodes returns the nodes with endpoints of all the local services, else
// those with endpoints of at least one, else all nodes.
func preferredNodes(local []localService, nodes []string) []string {
	matches := map[string]int{}
	for _, l := range local {
		for _, n := range l.nodes {
			matches[n]++
		}
	}
	for _, want := range []int{len(local), 1} {
		some := slices.DeleteFunc(slices.Clone(nodes), func(n string) bool { return matches[n] < want })
		if len(some) > 0 {
			return some
		}
	}
	return nodes
}

// nodesWithEndpoints returns the nodes that have endpoints of s that take
// connections; see activeCandidates.
func (r *Resolver) nodesWithEndpoints(s *schema.Service, family schema.Family) []string {
	var all []candidate
	for _, port := range s.Ports {
		all = append(all, r.candidates(s, port, family)...)
	}
	var out []string
	for _, c := range activeCandidates(s, all) {
		if c.node != "" {
			out = append(out, c.node)
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// selectNode selects the node for an address by rendezvous hashing; "" if there is
// none.
func selectNode(address netip.Addr, nodes []string) string {
	h := fnv.New64a()
	_, _ = h.Write(address.AsSlice()) // never fails
	salt := mix(h.Sum64())
	return slices.MaxFunc(append([]string{""}, nodes...), func(a, b string) int {
		if a == "" || b == "" {
			return cmp.Compare(a, b)
		}
		return cmp.Or(cmp.Compare(nodeHash(a, salt), nodeHash(b, salt)), cmp.Compare(a, b))
	})
}

// nodeHash returns the hash of a node for the address that salt was derived from.
func nodeHash(node string, salt uint64) uint64 {
	h := fnv.New64a()
	_, _ = h.Write([]byte(node)) // never fails
	return mix(h.Sum64() ^ salt)
}

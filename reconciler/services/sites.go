package services

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// location is the site of a node. It follows from the records alone, so that all nodes agree, also while some are down.
type location struct {
	node string
	site string // one of its routers, the same for all its nodes; "": unknown
}

// poolSites has the nodes whose links have the network of a pool, including failed ones: a site keeps its addresses while it is down.
type poolSites struct {
	pool    schema.AddrRange
	members []location // sorted by name
	// twins are two members at different sites, or nil. If there are any, all members have a known site.
	twins []string
}

// locate returns the nodes with the network of a pool. Those that share a router, also by way of others, get the same site.
func (r *Resolver) locate(pool schema.AddrRange, v view.View) []location {
	joined := map[string]string{}
	siteOf := func(router string) string {
		for joined[router] != "" {
			router = joined[router]
		}
		return router
	}

	var out []location
	for _, n := range r.config.Nodes {
		l := location{node: n.Meta.Name.Name}
		if !r.publishedPools(l.node, v)[pool.First] {
			continue
		}

		routers := v.Self.Routers
		if p := v.Peer(l.node); p != nil {
			routers = p.Routers
		}

		for _, router := range routers {
			site := siteOf(router)
			l.site = cmp.Or(l.site, site)
			if site != "" && site != l.site {
				joined[site] = l.site
			}
		}
		out = append(out, l)
	}

	for i := range out {
		out[i].site = siteOf(out[i].site)
	}
	return out
}

// findPoolSites returns the sites of the private pools. There are none if nodes reach each other at their underlay
// addresses, because then a prefix identifies a network.
func (r *Resolver) findPoolSites(v view.View) []*poolSites {
	if !slices.ContainsFunc(v.Peers, func(p record.Peer) bool { return len(p.Inner) > 0 }) {
		return nil
	}

	var out []*poolSites
	for _, pool := range r.config.Cluster.LoadBalancerCIDRs {
		if !schema.IsBehindNAT(pool.First) {
			continue
		}

		p := &poolSites{pool: pool, members: r.locate(pool, v)}
		known := slices.DeleteFunc(slices.Clone(p.members), func(l location) bool { return l.site == "" })
		if i := slices.IndexFunc(known, func(l location) bool { return l.site != known[0].site }); i >= 0 {
			p.members = known
			p.twins = []string{known[0].node, known[i].node}
		}
		out = append(out, p)
	}
	return out
}

// publishedPools returns record.Info.Pools of a node.
func (r *Resolver) publishedPools(node string, v view.View) map[netip.Addr]bool {
	if node == r.live.self {
		return v.Self.Pools
	}
	if p := v.Peer(node); p != nil {
		return p.Pools
	}
	return nil
}

// nodesAtSite returns those of some nodes that are at the site of an address.
func (r *Resolver) nodesAtSite(b *LoadBalancerAddress, nodes []string, sites []*poolSites) []string {
	keep := func(isThere func(node string) bool) []string {
		return slices.DeleteFunc(slices.Clone(nodes), func(node string) bool { return !isThere(node) })
	}

	if zones := r.config.Cluster.ZonesOf(b.Address); zones != nil {
		return keep(func(node string) bool { return slices.Contains(zones, r.live.get(node).zone) })
	}

	i := slices.IndexFunc(sites, func(p *poolSites) bool { return p.pool.Contains(b.Address) })
	if i < 0 || len(sites[i].members) == 0 {
		return nodes
	}

	p := sites[i]
	members := p.members
	if p.twins != nil {
		anchor := r.guessSite(b, p)
		members = slices.DeleteFunc(slices.Clone(members), func(l location) bool { return l.site != anchor.site })
	}
	return keep(func(node string) bool {
		return slices.ContainsFunc(members, func(l location) bool { return l.node == node })
	})
}

// guessSite returns the first member with an endpoint of an address, or else the first of all. The state of nodes and
// endpoints does not count, so that a failure moves no address to another site.
func (r *Resolver) guessSite(b *LoadBalancerAddress, p *poolSites) location {
	var hosts []string
	for _, s := range b.Services {
		if len(s.Selector) > 0 {
			for _, pod := range r.pods.match(s.Namespace, s.Selector) {
				hosts = append(hosts, pod.NodeName)
			}
			continue
		}

		for _, slice := range r.slices[s.Meta.Name] {
			hosts = append(hosts, nodesOf(slice)...)
		}
	}

	i := slices.IndexFunc(p.members, func(l location) bool { return slices.Contains(hosts, l.node) })
	return p.members[max(i, 0)]
}

// reportAmbiguousSites reports the pools with an address whose site is only a guess.
func (r *Resolver) reportAmbiguousSites(addresses []LoadBalancerAddress, sites []*poolSites) []record.Problem {
	var out []record.Problem
	for _, p := range sites {
		i := slices.IndexFunc(addresses, func(b LoadBalancerAddress) bool {
			return p.pool.Contains(b.Address) && r.config.Cluster.ZonesOf(b.Address) == nil
		})
		if p.twins == nil || i < 0 {
			continue
		}

		guess := r.guessSite(&addresses[i], p)
		zone := cmp.Or(r.live.get(guess.node).zone, "home")
		unbound := p.pool.String()
		if slices.ContainsFunc(r.config.Cluster.LoadBalancerZones, func(z schema.ZonedRange) bool {
			return p.pool.Contains(z.Range.First) || z.Range.Contains(p.pool.First)
		}) {
			unbound = addresses[i].Address.String()
		}

		out = append(out, record.Problem{
			Code: "load-balancer-site-ambiguous", Subject: "range " + p.pool.String(),
			What: fmt.Sprintf("the load-balancer addresses %s may be announced at the wrong site: %s and %s have that network at "+
				"different sites; %s is assumed to be at that of %s", p.pool, p.twins[0], p.twins[1], addresses[i].Address, guess.node),
			Remedy: fmt.Sprintf("name their site in spec.loadBalancerZones of the Cluster, such as [{range: %q, zones: [%s]}], "+
				"and give only the Nodes of that site the label %s: %[2]s", unbound, zone, schema.ZoneLabel),
		})
	}
	return out
}

// updateForeign records the load-balancer addresses that belong to another site although this node's link has their network.
// Here they are the addresses of neighbours, so they are no frontends.
func (r *Resolver) updateForeign(v view.View) {
	if len(v.Self.Pools) == 0 && r.foreign == nil {
		return
	}

	var foreign []schema.AddrRange
	for _, bound := range r.config.Cluster.LoadBalancerZones {
		if slices.Contains(bound.Zones, r.live.get(r.live.self).zone) {
			continue
		}

		for _, pool := range r.config.Cluster.LoadBalancerCIDRs {
			first := slices.MaxFunc([]netip.Addr{pool.First, bound.Range.First}, netip.Addr.Compare)
			last := slices.MinFunc([]netip.Addr{pool.Last, bound.Range.Last}, netip.Addr.Compare)
			if v.Self.Pools[pool.First] && !last.Less(first) {
				foreign = append(foreign, schema.AddrRange{First: first, Last: last})
			}
		}
	}

	if !slices.Equal(foreign, r.foreign) {
		r.foreign = foreign
		r.allDirty = true
	}
}

// IsForeign reports whether a load-balancer address of another site is in a network of this node, as of the last Resolve.
func (r *Resolver) IsForeign(a netip.Addr) bool {
	return slices.ContainsFunc(r.foreign, func(f schema.AddrRange) bool { return f.Contains(a) })
}

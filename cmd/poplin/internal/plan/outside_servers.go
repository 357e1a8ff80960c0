package plan

import (
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/plan/consequence"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/changes"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// outsideServer is an address that the documents name as that of another host.
type outsideServer struct {
	address netip.Addr
	role    string // such as "an endpoint of default/db"
}

// outsideServers returns the endpoints of EndpointSlices, and the upstream DNS servers.
func outsideServers(c *schema.Config) []outsideServer {
	var out []outsideServer
	for _, slice := range c.Slices {
		role := "an endpoint of " + schema.Name{Namespace: slice.Namespace, Name: slice.Service}.String()
		for _, e := range slice.Endpoints {
			out = append(out, outsideServer{e.Address, role})
		}
	}

	for _, upstream := range c.Cluster.DNS.Upstreams {
		out = append(out, outsideServer{upstream.Addr(), "a server in dns.upstreams"})
	}
	return out
}

// compareOutsideServers finds the servers whose addresses the cluster begins to use or to treat differently, and the
// EndpointSlices whose probes begin to ask a port that they do not list.
func (c *comparison) compareOutsideServers(before, after *schema.Config) {
	existed, seen := map[outsideServer]bool{}, map[outsideServer]bool{}
	for _, s := range outsideServers(before) {
		existed[s] = true
	}

	for _, s := range outsideServers(after) {
		if !seen[s] {
			seen[s] = true
			c.compareOutsideServer(s, existed[s])
		}
	}

	for was, now := range changes.Pairs(before.Slices, after.Slices, func(s *schema.EndpointSlice) schema.Name { return s.Meta.Name }) {
		if port := strayProbePort(now); port != 0 && port != strayProbePort(was) {
			c.Add(consequence.HarmfulIf(was != nil),
				"the endpoints of EndpointSlice %s may never be ready: the readinessProbe asks port %d, which is not in ports", now.Meta.Name, port)
		}
	}
}

func (c *comparison) compareOutsideServer(s outsideServer, existed bool) {
	before, after := c.Before.Config.Cluster, c.After.Config.Cluster
	contains := func(r schema.AddrRange) bool { return r.Contains(s.address) }

	wasInPool := slices.ContainsFunc(before.LoadBalancerCIDRs, contains)
	if slices.ContainsFunc(after.LoadBalancerCIDRs, contains) {
		had, has := balancerAt(c.Before.Config, s.address), balancerAt(c.After.Config, s.address)
		switch {
		case has != nil && (had == nil || !existed):
			c.Add(consequence.HarmfulIf(existed), "the load balancer of %s has the address %s, which is %s", has.Meta.Name, s.address, s.role)
		case !wasInPool || !existed:
			c.Add(consequence.HarmfulIf(existed), "loadBalancerCIDRs covers %s, which is %s; a load balancer may take that address",
				s.address, s.role)
		}
	}

	isCovered := func(was, now []netip.Prefix) bool {
		return existed && !view.Owns(was, s.address) && view.Owns(now, s.address)
	}
	if isCovered(before.PodCIDRs, after.PodCIDRs) {
		c.Add(outage, "podCIDRs covers %s, which is %s; nodes take it for the address of a pod", s.address, s.role)
	}
	if after.Masquerade.Enabled && isCovered(before.Masquerade.Exclude, after.Masquerade.Exclude) && !c.isInCluster(s.address) {
		c.Add(outage, "masquerade.exclude covers %s, which is %s; it answers pods only if it has routes to them", s.address, s.role)
	}
}

// isInCluster reports whether an address is that of a node or in the pod ranges. Such a host has routes to the pods.
func (c *comparison) isInCluster(a netip.Addr) bool {
	config := c.After.Config
	return view.Owns(config.Cluster.PodCIDRs, a) ||
		slices.ContainsFunc(config.Nodes, func(n *schema.Node) bool { return slices.Contains(n.Addresses, a) })
}

// balancerAt returns the Service for which Poplin announces an address, or nil.
func balancerAt(c *schema.Config, a netip.Addr) *schema.Service {
	return lists.First(c.Services, func(s *schema.Service) bool { return slices.Contains(s.PoolIPs, a) })
}

// strayProbePort returns the port that the probe of a slice asks although the slice does not list it, or 0. s may be nil.
func strayProbePort(s *schema.EndpointSlice) uint16 {
	if s == nil {
		return 0
	}

	port := probePort(s.Probe)
	if slices.ContainsFunc(s.Ports, func(p schema.SlicePort) bool { return p.Port == port }) {
		return 0
	}
	return port
}

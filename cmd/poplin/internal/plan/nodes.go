package plan

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/plan/consequence"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/changes"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// compareNodes finds changes of the Node documents. losing are the services that
// lose endpoints.
func (c *comparison) compareNodes(before, after *schema.Config, losing []*services.Service) {
	d := changes.Nodes(before, after)
	for _, name := range c.leavingNodes(before, after) {
		leaving := api.Consequence{What: name + " leaves"}
		for _, s := range losing {
			if c.hadEndpointOn(s, name) {
				leaving.Names = append(leaving.Names, s.Document.Meta.Name.String())
			}
		}
		switch len(leaving.Names) {
		case 0:
		case 1:
			leaving.What += ": 1 service loses an endpoint"
		default:
			leaving.What += fmt.Sprintf(": %d services lose an endpoint", len(leaving.Names))
		}
		c.Append(outage, leaving)
	}
	c.compareDrained(before, after)
	c.compareTrust(before, after)
	c.askSubjects(consequence.Nodes)
	d.Changed = slices.DeleteFunc(d.Changed, func(name string) bool { return c.compareNode(after, before.Node(name), after.Node(name)) })
	if c.documentsOnly && len(before.Nodes) == 0 && len(after.Nodes) > 0 && before.Documents > 0 {
		c.Add(topology, "every host without a Node document leaves the cluster")
	}
	if len(after.Nodes) == 0 {
		c.AddNames(topology, "Nodes: %d removed", d.Removed)
	}
	c.AddNames(topology, "Nodes: %d added", d.Added)
	c.AddNames(topology, "Nodes: %d changed", d.Changed)
	c.compareSubnets(before, after)
}

// compareNode describes the change of a Node document, and reports whether it has found words for it.
func (c *comparison) compareNode(next *schema.Config, before, after *schema.Node) bool {
	name, found := after.Meta.Name.Name, len(c.Found)

	was, now := round.UnderlayAddresses(before), round.UnderlayAddresses(after)
	onlyHints := next.Roams(name) && (after.AdvertiseName != "" || slices.Equal(round.FixedAddresses(before), round.FixedAddresses(after)))
	if !slices.Equal(was, now) && !onlyHints {
		c.Add(consequence.HarmfulIf(len(now) < len(was) && len(now) > 0), "%s moves from %v to %v", name, was, now)
	}
	if next.Cluster.Overlay.Mesh {
		c.compareEndpoint(next.Cluster, before, after)
	}

	if after.Drain != before.Drain {
		c.Add(topology, "%s %s", name,
			consequence.Either(after.Drain, "is drained: new connections go to other nodes", "is no longer drained"))
	}
	if after.External && !before.External {
		c.Add(outage, "%s becomes external: other nodes no longer gossip with it", name)
	}
	return len(c.Found) > found
}

// compareSubnets finds the nodes that stay, but lose all their subnets or a pinned one.
func (c *comparison) compareSubnets(before, after *schema.Config) {
	reported := map[string]bool{}
	compare := func(node string, was, now []netip.Prefix) {
		if reported[node] = len(was) > 0 && len(now) == 0; reported[node] {
			c.Add(outage, "%s loses its subnets %v", node, was)
		}
	}

	for _, p := range c.before.View.Peers {
		if now := c.after.View.Peer(p.Name); now != nil {
			compare(p.Name, p.Subnets, now.Subnets)
		}
	}
	compare(c.before.View.Self.Name, c.before.View.Self.Subnets, c.after.View.Self.Subnets)

	pinned := pinnedSubnets(after)
	for _, s := range before.Subnets {
		if s.Node != "" && rollout.IsMember(after, s.Node) && !reported[s.Node] && !changes.Covers(pinned[s.Node], s.CIDRs) {
			c.Add(outage, "%s no longer has the subnet %s, so pods there get other addresses", s.Node, consequence.ListText(s.CIDRs))
		}
	}

	for was, now := range changes.Pairs(before.Subnets, after.Subnets, func(s *schema.Subnet) schema.Name { return s.Meta.Name }) {
		if was != nil && now != nil && was.Masquerade && !now.Masquerade && after.Cluster.Masquerade.Enabled {
			c.Add(outage, "Subnet %s is no longer masqueraded: hosts outside of the cluster need routes to its pods", now.Meta.Name.Name)
		}
	}
}

// pinnedSubnets returns the subnets that the documents give to each node.
func pinnedSubnets(c *schema.Config) map[string][]netip.Prefix {
	out := map[string][]netip.Prefix{}
	for _, s := range c.Subnets {
		if s.Node != "" {
			out[s.Node] = append(out[s.Node], s.CIDRs...)
		}
	}
	return out
}

// leavingNodes returns the nodes that are members before the change only. Without
// any Node document, every node may be a member.
func (c *comparison) leavingNodes(before, after *schema.Config) []string {
	names := map[string]bool{c.before.View.Self.Name: true}
	delete(names, "") // there is no view without a current revision
	for _, n := range before.Nodes {
		names[n.Meta.Name.Name] = true
	}
	for _, p := range c.before.View.Peers {
		names[p.Name] = true
	}
	maps.DeleteFunc(names, func(name string, _ bool) bool {
		return !rollout.IsMember(before, name) || rollout.IsMember(after, name)
	})
	return slices.Sorted(maps.Keys(names))
}

// hadEndpointOn reports whether a service had an endpoint on a node.
func (c *comparison) hadEndpointOn(s *services.Service, node string) bool {
	subnets, underlay := c.before.View.Self.Subnets, c.before.Host.Underlay.Addresses
	if p := c.before.View.Peer(node); p != nil {
		subnets, underlay = p.Subnets, p.HostAddresses()
	}
	isThere := func(a netip.Addr) bool { return view.Owns(subnets, a) || slices.Contains(underlay, a) }
	return slices.ContainsFunc(s.Frontends, func(f services.Frontend) bool {
		return slices.ContainsFunc(f.Endpoints, func(e services.Endpoint) bool { return isThere(e.Target.Addr()) })
	}) || slices.ContainsFunc(s.Headless, func(e services.HeadlessEndpoint) bool { return isThere(e.Address) })
}

// compareEndpoint describes a change of the name or port that a node advertises.
func (c *comparison) compareEndpoint(cluster *schema.Cluster, before, after *schema.Node) {
	if before.AdvertiseName == after.AdvertiseName && before.AdvertisePort == after.AdvertisePort {
		return
	}

	if host, port := after.Endpoint(cluster); host != "" {
		c.Add(topology, "other nodes call %s at %s, UDP port %d", after.Meta.Name.Name, host, port)
	}
}

package plan

import (
	"maps"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/plan/consequence"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/schema"
)

// compareDrained finds the services that come to depend on drained nodes. The number of their endpoints
// does not show that, because a drained node keeps serving as long as no other does.
func (c *comparison) compareDrained(before, after *schema.Config) {
	was := c.servedByDrained(before, c.before.Services)
	now := c.servedByDrained(after, c.after.Services)

	for _, name := range slices.SortedFunc(maps.Keys(now), schema.Name.Compare) {
		if was[name] == nil && !c.emptied[name] {
			c.Add(degraded, "%s has %s only on drained nodes: it fails when you switch off %s",
				name, consequence.Either(c.HidesContainers, "documented endpoints", "endpoints"), record.JoinNames(now[name]))
		}
	}
}

// servedByDrained returns the services that only drained nodes serve, with the names of those nodes.
func (c *comparison) servedByDrained(config *schema.Config, all []*services.Service) map[schema.Name][]string {
	if !slices.ContainsFunc(config.Nodes, func(n *schema.Node) bool { return n.Drain }) {
		return nil
	}

	isInService := func(node string) bool { return config.Node(node) == nil || !config.Node(node).Drain }
	pods := podSelector{pods: config.Pods}

	out := map[schema.Name][]string{}
	for _, s := range all {
		nodes := slices.Sorted(maps.Keys(endpointNodes(config, &pods, s.Document)))

		// Pods that are not ready do not count. With the policy Local, this node's endpoints say nothing about the others.
		if !s.Document.InternalLocal {
			nodes = slices.DeleteFunc(nodes, func(node string) bool { return node != "" && !c.hadEndpointOn(s, node) })
		}
		if len(nodes) > 0 && !slices.ContainsFunc(nodes, isInService) {
			out[s.Document.Meta.Name] = nodes
		}
	}
	return out
}

// Package rules says what a revision changes for the relays of a mesh, and holds one back that cuts nodes off. It is pure.
package rules

import (
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/plan/consequence"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/guard"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// Guards decide about a revision.
var Guards = guard.Rules{
	Guards: []guard.Guard{{Kind: guard.Loss, Check: checkRelays}},
}

// Plan adds to plans.
var Plan = consequence.Rules{
	Compare: map[consequence.Section]func(*consequence.Comparison){consequence.Nodes: compareRelays},
}

// checkRelays returns a reason if a revision leaves a node that nobody can find, unless it does so by revoking the last relay.
func checkRelays(step guard.Step) string {
	before, after := step.Before, step.After
	if step.IsRevert || len(after.Relays()) > 0 {
		return ""
	}

	isFindable := func(n *schema.Node) bool { return n.Advertise.Addr().IsValid() || n.AdvertiseName != "" }
	hasDemoted := slices.ContainsFunc(before.Relays(), func(name string) bool { return after.Node(name) != nil })
	for _, n := range after.Nodes {
		if isFindable(n) || !after.Roams(n.Meta.Name.Name) {
			continue
		}

		name := n.Meta.Name.Name
		if was := before.Node(name); hasDemoted || was == nil || isFindable(was) {
			return "Node " + name + " has no addresses, and no Node has relay: true"
		}
	}
	return ""
}

// compareRelays finds changes of the relays of a mesh.
func compareRelays(c *consequence.Comparison) {
	before, after := c.Before.Config, c.After.Config

	was, now := before.Relays(), after.Relays()
	if !after.Cluster.Overlay.Mesh {
		return
	}

	if len(was) > 0 && len(now) == 0 {
		c.Add(consequence.Outage, "the last relay goes (%s): nodes without a direct path lose each other", record.JoinNames(was))
		return
	}

	for _, name := range lists.Without(now, was) {
		c.Add(consequence.Topology, "%s becomes a relay: all nodes must reach its UDP port %d", name, after.Cluster.Overlay.Port)
	}
	for _, name := range lists.Without(was, now) {
		c.Add(consequence.Topology, "%s is no longer a relay: its paths move to %s", name, record.JoinNames(now))
	}
}

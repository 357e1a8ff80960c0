package plan

import (
	"maps"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/plan/consequence"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/admission"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/changes"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
)

// compareTrust finds the nodes and keys that a revision revokes.
func (c *comparison) compareTrust(before, after *schema.Config) {
	revoked := rollout.Revoked(before, after)

	final := "at once, and no rollback undoes that"
	current, next := admission.Documents{Config: before}, admission.Documents{Config: after}
	if len(revoked) > 0 && !admission.MayRevoke(c.subjects.Guards, nil, current, next) {
		final = "only once the removal limit lets the revision pass"
	}

	for _, name := range slices.Sorted(maps.Keys(revoked)) {
		switch host, _ := c.published(name); {
		case revoked[name].Removed:
			c.Add(outage, "%s is revoked: other nodes refuse its gossip and packets %s", name, final)
		case revoked[name].PublicKey == host.NextKey:
			c.Add(topology, "%s changes to its next key; the former one is revoked %s", name, final)
		case revoked[name].PublicKey == host.PublicKey && after.Cluster.NodeKeys:
			c.Add(topology, "nodes accept only the key that %s uses now; that applies %s", name, final)
		case before.Node(name).PublicKey != "":
			c.Add(outage, "the WireGuard key of %s is revoked: other nodes refuse it %s", name, final)
		default:
			c.Add(topology, "nodes accept only the WireGuard key in the document of %s; that applies %s", name, final)
		}
	}

	if after.Cluster.NodeKeys && !before.Cluster.NodeKeys {
		c.checkNodeKeys(after)
	}
}

// published returns what a node has told the others, and whether that is known.
func (c *comparison) published(node string) (record.Info, bool) {
	if c.documentsOnly {
		return record.Info{}, false
	}
	if host := c.before.Host; node == host.Node {
		return record.Info{PublicKey: host.PublicKey, NextKey: host.NextKey}, true
	}
	if p := c.before.View.Peer(node); p != nil && p.Digest != "" {
		return p.Info, true
	}
	return record.Info{}, false
}

// checkNodeKeys finds the nodes that lose something when node keys are switched on.
func (c *comparison) checkNodeKeys(after *schema.Config) {
	pinned := pinnedSubnets(after)

	for _, n := range after.Nodes {
		name := n.Meta.Name.Name
		host, isKnown := c.published(name)
		if !isKnown || n.External {
			continue
		}

		if n.PublicKey != host.PublicKey && n.PublicKey != host.NextKey {
			c.Add(outage, "%s does not have the key of its Node: other nodes will ignore its changes; run `poplin enroll` there", name)
		}

		subnets := c.before.View.Self.Subnets
		if p := c.before.View.Peer(name); p != nil {
			subnets = p.Subnets
		}
		if !changes.Covers(pinned[name], subnets) {
			c.Add(outage, "%s keeps only its pinned subnets of %s, so pods in the others get new addresses", name,
				consequence.ListText(subnets))
		}
	}
}

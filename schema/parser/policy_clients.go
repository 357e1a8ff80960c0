package parser

import (
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/syntax"
)

// hiddenExceptionRule finds ingress rules that except hosts with a route to the pods, and admit the pod ranges.
// A node gives such a host its own address in these ranges before the tunnel, so the rule admits the host after all.
func (c *checker) hiddenExceptionRule() {
	cluster := c.config.Cluster
	clients := slices.Concat(cluster.ClientCIDRs, cluster.Masquerade.Exclude)
	if len(clients) == 0 || cluster.Overlay.Port == 0 || len(c.nodes) == 1 {
		return
	}

	for _, doc := range c.policies {
		for i, rule := range doc.policy.Ingress.Rules {
			for j, peer := range rule.Peers {
				if peer.Block == nil || !overlapsAny(peer.Block.Except, clients) || !admitsPods(peer.Block, cluster) {
					continue
				}

				c.flagUnsafe(doc, syntax.Pointer("/spec/ingress").Item(i).Field("from").Item(j).Field("ipBlock", "except"),
					"an excepted host of clientCIDRs or masquerade.exclude gets in through another node, whose address in podCIDRs "+
						"it has then; also except podCIDRs, and admit pods with a selector")
			}
		}
	}
}

func overlapsAny(a, b []netip.Prefix) bool {
	return slices.ContainsFunc(a, func(p netip.Prefix) bool { return slices.ContainsFunc(b, p.Overlaps) })
}

// admitsPods reports whether a block has a part of the pod ranges that no exception covers.
func admitsPods(b *schema.IPBlock, cluster *schema.Cluster) bool {
	return slices.ContainsFunc(cluster.PodCIDRs, func(pods netip.Prefix) bool {
		covers := func(p netip.Prefix) bool { return p.Bits() <= pods.Bits() && p.Contains(pods.Addr()) }
		return b.CIDR.Overlaps(pods) && !slices.ContainsFunc(b.Except, covers)
	})
}

package parser

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/syntax"
	"github.com/poplin-net/poplin/schema/lists"
)

// hiddenClientRule finds ingress rules that admit the pod ranges, but not all hosts with a route to the pods.
// A node gives such a host its own address in these ranges before the tunnel, so the rule admits the host after all.
func (c *checker) hiddenClientRule() {
	cluster := c.config.Cluster
	clients := slices.Concat(cluster.ClientCIDRs, cluster.Masquerade.Exclude)
	if len(clients) == 0 || cluster.Overlay.Port == 0 || len(c.nodes) == 1 {
		return
	}

	for _, doc := range c.policies {
		for i, rule := range doc.policy.Ingress.Rules {
			for j, peer := range rule.Peers {
				if peer.Block == nil || !admitsSubnets(peer.Block, cluster) {
					continue
				}

				isHidden := func(client netip.Prefix) bool {
					return client.Addr().Is4() == peer.Block.CIDR.Addr().Is4() && !admitsRange(rule.Peers, client)
				}
				if hidden := lists.Filter(clients, isHidden); len(hidden) > 0 {
					at := syntax.Pointer("/spec/ingress").Item(i).Field("from").Item(j).Field("ipBlock")
					c.flagHiddenClients(doc, at, peer.Block, hidden)
				}
			}
		}
	}
}

func (c *checker) flagHiddenClients(doc *document, at syntax.Pointer, b *schema.IPBlock, clients []netip.Prefix) {
	remedy := "add podCIDRs to except, and admit pods with a selector"
	if isWithin(c.config.Cluster.PodCIDRs, b.CIDR) { // an exception must be smaller than its block
		remedy = "replace this block with a selector"
	}

	c.flagUnsafe(doc, at, "hosts in %s pass this block, because a node that routes for them gives them its address in podCIDRs; "+
		"to keep them out, %s; to admit them, add an ipBlock for them", strings.Join(lists.Map(clients, netip.Prefix.String), ", "), remedy)
}

// admitsRange reports whether one block among the peers has all addresses of a range.
func admitsRange(peers []schema.PolicyPeer, p netip.Prefix) bool {
	return slices.ContainsFunc(peers, func(peer schema.PolicyPeer) bool {
		return peer.Block != nil && isWithin([]netip.Prefix{peer.Block.CIDR}, p) && !slices.ContainsFunc(peer.Block.Except, p.Overlaps)
	})
}

// admitsSubnets reports whether a block has a part of the pod ranges that no exception covers. A block that is smaller than
// the subnet of a node is taken to mean single pods.
func admitsSubnets(b *schema.IPBlock, cluster *schema.Cluster) bool {
	length := cluster.SubnetLength.IPv6
	if b.CIDR.Addr().Is4() {
		length = cluster.SubnetLength.IPv4
	}

	return b.CIDR.Bits() <= length && slices.ContainsFunc(cluster.PodCIDRs, func(pods netip.Prefix) bool {
		return b.CIDR.Overlaps(pods) && !isWithin(b.Except, pods)
	})
}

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
func (c *policyChecker) hiddenClientRule(nodes roster) {
	cluster := c.cluster
	clients := slices.Concat(cluster.ClientCIDRs, cluster.Masquerade.Exclude)
	if len(clients) == 0 || cluster.Overlay.Port == 0 || len(nodes) == 1 {
		return
	}

	for _, doc := range c.policies {
		for i := range doc.policy.Ingress.Rules {
			c.hiddenClientsOfRule(doc, i, clients)
		}
	}
}

func (c *policyChecker) hiddenClientsOfRule(doc *document, i int, clients []netip.Prefix) {
	rules := doc.policy.Ingress.Rules
	hasPods := func(peer schema.PolicyPeer) bool {
		return peer.Block != nil && admitsSubnets(peer.Block, c.cluster)
	}
	if !slices.ContainsFunc(rules[i].Peers, hasPods) {
		return
	}

	denied := lists.Filter(clients, func(client netip.Prefix) bool { return !admitsClients(rules, client, rules[i].Ports) })
	for j, peer := range rules[i].Peers {
		if !hasPods(peer) {
			continue
		}

		isSameFamily := func(client netip.Prefix) bool { return client.Addr().Is4() == peer.Block.CIDR.Addr().Is4() }
		if hidden := lists.Filter(denied, isSameFamily); len(hidden) > 0 {
			at := syntax.Pointer("/spec/ingress").Item(i).Field("from").Item(j).Field("ipBlock")
			c.flagHiddenClients(doc, at, peer.Block, hidden)
		}
	}
}

func (c *policyChecker) flagHiddenClients(doc *document, at syntax.Pointer, b *schema.IPBlock, clients []netip.Prefix) {
	remedy := "add podCIDRs to except, and admit pods with a selector"
	if isWithin(c.cluster.PodCIDRs, b.CIDR) { // an exception must be smaller than its block
		remedy = "replace this block with a selector"
	}

	c.flagUnsafe(doc, at, "hosts in %s pass this block, because a node that routes for them gives them its address in podCIDRs; "+
		"to keep them out, %s; to admit them, add an ipBlock for them", strings.Join(lists.Map(clients, netip.Prefix.String), ", "), remedy)
}

// admitsClients reports whether one of the rules admits all addresses of a range to some ports. No ports stand for all.
func admitsClients(rules []schema.PolicyRule, clients netip.Prefix, ports []schema.PolicyPort) bool {
	return slices.ContainsFunc(rules, func(r schema.PolicyRule) bool {
		hasClients := len(r.Peers) == 0 || admitsRange(r.Peers, clients)
		return hasClients && (len(r.Ports) == 0 || len(ports) > 0 && len(lists.Without(ports, r.Ports)) == 0)
	})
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

package reach

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/changes"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/policy"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// blocksPerQuestion is about the number of rules and exceptions that can be tried in the time of one question.
const blocksPerQuestion = 100

// undialable has the ranges in which no outside server is. Unlike unusable, it leaves out the prefix of NAT64.
var undialable = lists.Map([]string{"0.0.0.0/8", "127.0.0.0/8", "224.0.0.0/3", "::/10", "ff00::/8"}, netip.MustParsePrefix)

// exampleHost6 is an IPv6 address that is reserved for examples.
var exampleHost6 = netip.MustParseAddr("2001:db8::1")

// egressGroup has pods that the same egress policies select, in each of two revisions. They reach the same outside hosts.
type egressGroup struct {
	pods          []schema.Name
	before, after []*schema.NetworkPolicy
}

// compareEgress finds the connections from pods to hosts outside of the cluster that end or begin. No document lists
// those hosts, so the targets are the ranges of addresses and ports that the policies of the pods tell apart.
// It returns false if there are too many.
func (c *comparison) compareEgress() bool {
	groups := c.egressGroups()
	if len(groups) == 0 {
		return true
	}

	reserved := c.reservedRanges()
	for _, g := range groups {
		var blocks []netip.Prefix
		scanned := 0
		for _, p := range slices.Concat(g.before, g.after) {
			blocks = appendBlocks(blocks, p.Egress.Rules)
			scanned += countScanned(p.Egress.Rules)
		}

		for _, family := range c.after.families() {
			for _, piece := range split(schema.RangeOf(netip.PrefixFrom(family.Wildcard(), 0)), blocks) {
				if c.spent() > maxQuestions {
					return false
				}

				if a := outsideHostIn(piece, reserved); a.IsValid() {
					asked := c.compareOutside(g, piece, a)
					c.questions += (asked + 1) * (1 + scanned/blocksPerQuestion)
				}
			}
		}
	}
	return true
}

// countScanned returns the number of rules and exceptions. A question tries each of them, but finds other ipBlocks by an index.
func countScanned(rules []schema.PolicyRule) int {
	n := len(rules)
	for _, rule := range rules {
		for _, entry := range rule.Peers {
			if entry.Block != nil {
				n += len(entry.Block.Except)
			}
		}
	}
	return n
}

// egressGroups groups the affected pods by their enforced egress policies. It leaves out those whose rules stay the same.
func (c *comparison) egressGroups() (out []*egressGroup) {
	pods := c.changedPods
	if c.isAll {
		pods = c.pods
	}

	byKey := map[string]*egressGroup{}
	for _, name := range pods {
		if c.before.pods[name].IsClient() || c.after.pods[name].IsClient() { // a WireGuard client reaches no outside host
			continue
		}

		before, after := c.before.enforcedEgress(name), c.after.enforcedEgress(name)
		key := fmt.Sprint(before, after)
		if byKey[key] == nil {
			byKey[key] = &egressGroup{before: before, after: after}
			out = append(out, byKey[key])
		}
		byKey[key].pods = append(byKey[key].pods, name)
	}

	return slices.DeleteFunc(out, func(g *egressGroup) bool { return slices.EqualFunc(g.before, g.after, changes.Same) })
}

// enforcedEgress returns the policies that limit the egress of a pod.
func (n *Network) enforcedEgress(name schema.Name) []*schema.NetworkPolicy {
	if n.config.PolicyMode() != schema.PolicyEnforce {
		return nil
	}
	return n.policiesOf(n.pods[name], policy.Egress)
}

// reservedRanges returns the ranges that one of the revisions does not treat as outside hosts, sorted by their start.
func (c *comparison) reservedRanges() (out []schema.AddrRange) {
	for _, n := range []*Network{c.before, c.after} {
		cluster := n.config.Cluster
		prefixes := slices.Concat(undialable, n.innerRanges(), n.nodeAddresses())
		for _, s := range n.config.Services {
			for _, a := range slices.Concat(s.LoadBalancerIPs, s.ExternalIPs) {
				prefixes = append(prefixes, exactly(a)...)
			}
		}
		if !cluster.MetadataAccess {
			prefixes = append(prefixes, compile.MetadataRanges()...)
		}

		out = slices.Concat(out, cluster.LoadBalancerCIDRs, lists.Map(prefixes, schema.RangeOf))
	}

	slices.SortFunc(out, func(a, b schema.AddrRange) int { return a.First.Compare(b.First) })
	return slices.Compact(out)
}

// outsideHostIn returns an address of a piece that is not reserved, or the zero value if there is none.
func outsideHostIn(piece schema.AddrRange, reserved []schema.AddrRange) netip.Addr {
	for _, a := range [...]netip.Addr{exampleHost6, Sample(piece), piece.First} {
		for _, r := range reserved {
			if r.Contains(a) {
				a = r.Last.Next()
			}
		}

		if a.IsValid() && piece.Contains(a) {
			return a
		}
	}
	return netip.Addr{}
}

// compareOutside records the ports that a group gains or loses at a piece. host is an address of the piece.
// It returns the number of port ranges that have changed.
func (c *comparison) compareOutside(g *egressGroup, piece schema.AddrRange, host netip.Addr) int {
	was, is := c.before.portsAt(g.pods[0], host), c.after.portsAt(g.pods[0], host)
	changed := lists.Filter(slices.Concat(was.Without(is), is.Without(was)), func(r policy.PortRange) bool {
		return r.Protocol.HasPorts() && r.Last > 0
	})

	for _, r := range changed {
		d := dialed{Target: Target{Address: host, Protocol: r.Protocol, Port: max(r.First, 1)}, outside: piece}
		if r.Last > d.Port {
			d.lastPort = r.Last
		}

		if found, differs := c.ask(Client{Pod: g.pods[0]}, d); differs {
			found.Pods, found.Reason = lists.Map(g.pods, schema.Name.String), found.reason()
			c.found = append(c.found, found.Difference)
		}
	}
	return len(changed)
}

// portsAt returns the ports of an outside host that the policies of a pod let it reach.
func (n *Network) portsAt(name schema.Name, host netip.Addr) (out policy.Ports) {
	policies := n.enforcedEgress(name)
	if len(policies) == 0 {
		return policy.AllPorts()
	}

	for _, g := range n.rules.GrantsOf(policies, policy.Egress, n.pods[name].Pod, policy.End{Address: host}) {
		out = out.Union(g.Ports)
	}
	return out
}

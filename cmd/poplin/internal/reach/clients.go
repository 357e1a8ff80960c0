package reach

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/reconciler/policy"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// Outsiders cuts a range of addresses into the pieces that the documents tell apart, and leaves out those of the cluster.
// Any address of a piece gets the same answers as all others.
func (n *Network) Outsiders(whole netip.Prefix, moreCuts ...netip.Prefix) []schema.AddrRange {
	own := schema.Outermost(slices.Concat(n.innerRanges(), n.nodeAddresses(), unusable))
	pieces := split(schema.RangeOf(whole), slices.Concat(own, n.clientRanges(), moreCuts))
	return slices.DeleteFunc(pieces, func(r schema.AddrRange) bool {
		i, found := slices.BinarySearchFunc(own, r.First, func(p netip.Prefix, a netip.Addr) int { return p.Addr().Compare(a) })
		return found || i > 0 && own[i-1].Contains(r.First)
	})
}

// nodeAddresses returns the known addresses of the nodes on the underlay.
func (n *Network) nodeAddresses() (out []netip.Prefix) {
	for _, host := range n.nodes {
		for _, a := range host.addresses {
			out = append(out, exactly(a)...)
		}
	}
	return out
}

// unusable has the ranges from which no other host sends.
var unusable = lists.Map([]string{"0.0.0.0/8", "127.0.0.0/8", "224.0.0.0/3", "::/3", "ff00::/8"}, netip.MustParsePrefix)

// stranger is a public address that is reserved for examples.
var stranger = netip.AddrFrom4([4]byte{203, 0, 113, 1})

// Sample returns the address that stands for a piece. If it can, it is one that readers recognize as an example.
func Sample(piece schema.AddrRange) netip.Addr {
	for _, a := range [...]netip.Addr{stranger, piece.First.Next()} {
		if piece.Contains(a) {
			return a
		}
	}
	return piece.First
}

// clientRanges returns all ranges by which a document tells clients apart, and those that are not public.
func (n *Network) clientRanges() []netip.Prefix {
	out := slices.Concat(append(n.clientLists(), schema.NonPublicRanges())...)
	for _, e := range n.FirewallEntries() {
		out = append(out, e.From...)
	}
	return out
}

// clientLists returns the lists in which rules look up the address of a client, other than the entries of firewalls.
func (n *Network) clientLists() [][]netip.Prefix {
	c := n.config
	out := [][]netip.Prefix{c.Cluster.ClientCIDRs, c.Cluster.Masquerade.Exclude, c.Cluster.Metrics.AllowFrom, c.Cluster.Gossip.AllowedCIDRs}

	for _, p := range c.Policies {
		for _, rule := range p.Ingress.Rules {
			var plain []netip.Prefix
			for _, entry := range rule.Peers {
				switch b := entry.Block; {
				case b != nil && len(b.Except) > 0:
					out = append(out, []netip.Prefix{b.CIDR}, b.Except)
				case b != nil:
					plain = append(plain, b.CIDR)
				}
			}
			out = append(out, plain)
		}
	}

	for _, s := range c.Services {
		out = append(out, s.SourceRanges)
	}
	for _, r := range c.Routes {
		out = append(out, r.Allow, r.Deny)
	}
	for _, class := range c.Cluster.Ingress.Classes {
		out = append(out, class.TrustedProxies)
	}
	return out
}

// FirewallEntries returns the entries of the Cluster and of all Nodes.
func (n *Network) FirewallEntries() []schema.FirewallEntry {
	out := slices.Clone(n.config.Cluster.Firewall.Allow)
	for _, document := range n.config.Nodes {
		out = append(out, document.Firewall.Allow...)
	}
	return out
}

// nodeClasses groups the nodes whose addresses are in the same ranges of the documents.
func (n *Network) nodeClasses() [][]*node {
	o := n.ownerIndex()
	if o.classes != nil {
		return o.classes
	}

	ranges, byKey := n.clientRanges(), map[string]int{}
	for _, host := range n.managedNodes() {
		key := fmt.Sprint(len(host.addresses), lists.Filter(ranges, func(r netip.Prefix) bool {
			return slices.ContainsFunc(host.addresses, r.Contains) || slices.ContainsFunc(host.claims, r.Overlaps)
		}))

		if _, isKnown := byKey[key]; !isKnown {
			byKey[key], o.classes = len(o.classes), append(o.classes, nil)
		}
		o.classes[byKey[key]] = append(o.classes[byKey[key]], host)
	}
	return o.classes
}

// Families returns the families that pods have, the preferred one first.
func (n *Network) Families() []schema.Family { return n.families() }

// Covers reports whether the address of a pod or a node is in a range.
func (n *Network) Covers(r netip.Prefix, c Client) api.Verdict {
	family := schema.FamilyOf(r.Addr())
	switch client, host := n.locate(c); {
	case client != nil:
		return n.isIn(n.podAddress(client, family), []netip.Prefix{r})
	case host != nil && len(host.addresses) > 0 && !ofFamily(host.addresses, family).IsValid():
		return api.Fails
	default:
		return n.isIn(underlayAddress(host, family), []netip.Prefix{r})
	}
}

// Candidates returns the pods that may get through to a target, in no order, and perhaps some more. isAll says that any pod
// may. It spares its callers a question for each pair of pods, which takes seconds with 1,000 policies.
func (n *Network) Candidates(t Target) (names []schema.Name, isAll bool) {
	if t.URL.Path != "" || t.Pod.Name == "" && t.Service.Name == "" || n.config.PolicyMode() != schema.PolicyEnforce {
		return nil, true
	}

	if s := lists.Search(n.config.Services, t.Service); s != nil && s.Type == schema.ExternalName {
		return nil, true
	}

	servers, _ := n.Servers(t)
	for _, s := range servers {
		server := n.pods[s.Pod]
		if server == nil || len(n.policiesOf(server, policy.Ingress)) == 0 {
			return nil, true
		}

		names = append(names, s.Pod)
		for _, p := range n.policiesOf(server, policy.Ingress) {
			for _, rule := range p.Ingress.Rules {
				matching, isAll := n.podsNear(rule)
				if isAll {
					return nil, true
				}
				names = append(names, matching...)
			}
		}
	}
	return names, false
}

// podsNear returns the pods that have one of the labels that a rule asks for. isAll says that it may match others, too.
func (n *Network) podsNear(rule schema.PolicyRule) (names []schema.Name, isAll bool) {
	for _, peer := range rule.Peers {
		if peer.Block != nil && !slices.ContainsFunc(n.config.Cluster.PodCIDRs, peer.Block.CIDR.Overlaps) {
			continue
		}
		if peer.Pods == nil {
			return nil, true
		}

		requirement := lists.First(*peer.Pods, func(r schema.LabelRequirement) bool { return r.Operator == schema.LabelIn })
		if requirement.Key == "" {
			return nil, true
		}
		for _, value := range requirement.Values {
			names = append(names, n.labelIndex()[[2]string{requirement.Key, value}]...)
		}
	}
	return names, len(rule.Peers) == 0
}

// labelIndex returns the pods by the key and the value of each label.
func (n *Network) labelIndex() map[[2]string][]schema.Name {
	o := n.ownerIndex()
	if o.labels == nil {
		o.labels = map[[2]string][]schema.Name{}
		for _, p := range n.config.Pods {
			for key, value := range p.AllLabels() {
				o.labels[[2]string{key, value}] = append(o.labels[[2]string{key, value}], p.Meta.Name)
			}
		}
	}
	return o.labels
}

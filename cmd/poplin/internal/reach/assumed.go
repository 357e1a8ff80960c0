package reach

import (
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// AnyNode stands for the hosts that may join a cluster without Node documents.
const AnyNode = "{other nodes}"

// placeholderRanges have the addresses by which the resolver tells pods apart if their real ones are not known. They are
// reserved, and no answer shows them.
var placeholderRanges = []netip.Prefix{netip.MustParsePrefix("240.0.0.0/5"), netip.MustParsePrefix("100::/64")}

// Assume returns the network that follows from the documents alone, with all nodes alive and all pods ready. A pod
// without a node stands for containers, which may run on any node.
func Assume(c *schema.Config, firewalls Firewalls) *Network {
	n := newNetwork(c, firewalls, true)

	pinned := map[string][]netip.Prefix{}
	for _, s := range c.Subnets {
		pinned[s.Node] = append(pinned[s.Node], s.CIDRs...)
	}

	addresses := map[string][]netip.Addr{}
	for _, document := range c.Nodes {
		addresses[document.Meta.Name.Name] = document.Addresses
	}
	if len(c.Nodes) == 0 {
		addresses[AnyNode] = nil
		for _, p := range c.Pods {
			addresses[p.NodeName] = nil
		}
		delete(addresses, "")
	}
	for _, name := range slices.Sorted(maps.Keys(addresses)) {
		n.addNode(name, addresses[name], pinned[name])
	}

	n.addPods()
	n.observe(n.assumedView())
	return n
}

// assumedView returns what the nodes would publish. The stand-ins for containers are the pods of Self, which has no name.
func (n *Network) assumedView() view.View {
	families, count := n.families(), uint64(0)
	placeholders := func() (out []netip.Addr) {
		count++
		for _, r := range placeholderRanges {
			if slices.Contains(families, schema.FamilyOf(r.Addr())) {
				out = append(out, schema.RangeOf(r).At(count))
			}
		}
		return out
	}

	pods := map[string][]record.Pod{}
	for _, p := range n.config.Pods {
		published := record.Pod{Namespace: p.Namespace, Name: p.Meta.Name.Name, Ready: true, Addresses: placeholders()}
		pods[p.NodeName] = append(pods[p.NodeName], published)
	}

	v := view.View{Self: view.Self{Subnets: placeholderRanges, Pods: pods[""]}}
	for _, host := range n.nodes {
		peer := record.Peer{Name: host.name, State: record.Alive, Subnets: placeholderRanges, Pods: pods[host.name]}
		peer.Underlay = append(slices.Clone(host.addresses), placeholders()...)
		v.Peers = append(v.Peers, peer)
	}
	return v
}

// isStandIn reports whether a pod stands for containers. Such a pod may listen on any port.
func (p *pod) isStandIn() bool { return strings.HasPrefix(p.Meta.Name.Name, "{") }

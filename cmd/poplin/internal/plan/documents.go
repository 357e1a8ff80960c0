package plan

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/plan/consequence"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// CompareDocuments is Consequences without a node. It assumes that all nodes are alive and all documented pods
// are ready. It names no address that a node selects, and no container.
func CompareDocuments(subjects consequence.Subjects, before, after *schema.Config) []api.Consequence {
	placeholders := placeholders{nodes: map[string]int{}, pods: map[podPlace]placeholder{}, used: map[string]int{}}

	names := map[string]bool{}
	for _, n := range slices.Concat(before.Nodes, after.Nodes) {
		names[n.Meta.Name.Name] = true
	}
	for _, pod := range slices.Concat(before.Pods, after.Pods) {
		names[pod.NodeName] = true
	}

	c := comparison{
		before: placeholders.resolve(before, names), after: placeholders.resolve(after, names),
		subjects: subjects, documentsOnly: true,
	}
	c.HidesContainers = len(after.Cluster.RuntimePods) > 0
	return c.compare(before, after)
}

// placeholders stand for the subnets and addresses that nodes select. They come from reserved ranges, and
// a pod has the same one in both revisions unless it moves.
type placeholders struct {
	nodes map[string]int
	pods  map[podPlace]placeholder
	used  map[string]int // addresses, by node
}

type placeholder struct {
	number int
	static []netip.Addr // a pod keeps an address that is no longer static
}

type podPlace struct {
	pod          schema.Name
	node, subnet string
}

// resolve returns a result with the services of a revision. Its peers are those of some nodes that are members.
func (p placeholders) resolve(c *schema.Config, nodes map[string]bool) round.Result {
	var r round.Result
	pinned := pinnedSubnets(c)
	for _, name := range slices.Sorted(maps.Keys(nodes)) {
		if rollout.IsMember(c, name) {
			r.View.Peers = append(r.View.Peers, p.peer(c, name, pinned[name]))
		}
	}

	r.Services = services.NewResolver(c).Resolve(r.View, nil)
	return r
}

// peer returns what a node would publish.
func (p placeholders) peer(c *schema.Config, node string, pinned []netip.Prefix) record.Peer {
	if _, found := p.nodes[node]; !found {
		p.nodes[node] = len(p.nodes)
	}

	peer := record.Peer{Name: node, State: record.Alive, Subnets: slices.Clone(pinned)}
	own := p.addresses(node, 0, c.Cluster.PodCIDRs)
	for _, a := range own {
		peer.Subnets = append(peer.Subnets, netip.PrefixFrom(a, a.BitLen()-16))
	}
	peer.Underlay = round.PublishedAddresses(c, node, own)

	ranges := pinned
	if len(ranges) == 0 {
		ranges = c.Cluster.PodCIDRs
	}

	for _, pod := range c.PodsOn(node) {
		published := record.Pod{Namespace: pod.Namespace, Name: pod.Meta.Name.Name, Ready: true}
		if !pod.HostNetwork {
			published.Addresses = p.podAddresses(pod, ranges)
		}
		peer.Pods = append(peer.Pods, published)
	}
	return peer
}

// podAddresses returns the static addresses of a pod, and placeholders in the other families of some ranges.
func (p placeholders) podAddresses(pod *schema.Pod, ranges []netip.Prefix) []netip.Addr {
	place := podPlace{pod.Meta.Name, pod.NodeName, pod.Subnet}
	own := p.pods[place]
	if own.number == 0 {
		p.used[pod.NodeName]++
		own.number = p.used[pod.NodeName]
	}
	if len(pod.StaticIPs) > 0 {
		own.static = pod.StaticIPs
	}
	p.pods[place] = own

	out := p.addresses(pod.NodeName, own.number, ranges)
	for i, a := range out {
		if j := slices.IndexFunc(own.static, func(s netip.Addr) bool { return s.Is4() == a.Is4() }); j >= 0 {
			out[i] = own.static[j]
		}
	}
	return out
}

// addresses returns the n-th address of a node in each family of some ranges, from 240.0.0.0/4 and 100::/64.
func (p placeholders) addresses(node string, n int, ranges []netip.Prefix) []netip.Addr {
	i := p.nodes[node]
	b := [4]byte{0xf0 | byte(i>>8), byte(i), byte(n >> 8), byte(n)}

	var out []netip.Addr
	if slices.ContainsFunc(ranges, func(r netip.Prefix) bool { return r.Addr().Is4() }) {
		out = append(out, netip.AddrFrom4(b))
	}
	if slices.ContainsFunc(ranges, func(r netip.Prefix) bool { return r.Addr().Is6() }) {
		out = append(out, netip.AddrFrom16([16]byte{0: 1, 12: b[0], 13: b[1], 14: b[2], 15: b[3]}))
	}
	return out
}

// documentedAddresses returns the addresses by which policies can know a pod: its static ones, or else the
// first free ones of its node's pinned subnets.
func documentedAddresses(c *schema.Config) map[schema.Name][]netip.Addr {
	pinned := pinnedSubnets(c)

	out := map[schema.Name][]netip.Addr{}
	for _, pod := range c.Pods {
		addresses := slices.Clone(pod.StaticIPs)
		for _, subnet := range pinned[pod.NodeName] {
			addresses = round.AppendNewFamilies(addresses, subnet.Addr().Next().Next()) // the host has the first two
		}
		out[pod.Meta.Name] = addresses
	}
	return out
}

func addressesByPod(v view.View) map[schema.Name][]netip.Addr {
	out := map[schema.Name][]netip.Addr{}
	add := func(pods []record.Pod) {
		for _, p := range pods {
			out[schema.Name{Namespace: p.Namespace, Name: p.Name}] = p.Addresses
		}
	}

	add(v.Self.Pods)
	for _, p := range v.Peers {
		add(p.Pods)
	}
	return out
}

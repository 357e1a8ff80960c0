package daemon

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/health/monitor"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/discovery"
	"github.com/poplin-net/poplin/schema"
)

const (
	containersPerNode = 250
	applications      = 1000
)

// crowdedDocuments has a Service for each application, and with policies a NetworkPolicy.
func crowdedDocuments(nodes int, policies bool) string {
	var out strings.Builder
	out.WriteString(`--- {apiVersion: poplin/v1alpha1, kind: Cluster, metadata: {name: test},
  spec: {podCIDRs: [10.128.0.0/14], serviceCIDRs: [10.96.0.0/16], runtimePods: [podman], networkPolicy: enforce}}
`)
	for i := 1; i <= nodes; i++ {
		fmt.Fprintf(&out, `--- {apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: node-%d}, spec: {addresses: [%s]}}
--- {apiVersion: poplin/v1alpha1, kind: Subnet, metadata: {name: of-%[1]d}, spec: {node: node-%[1]d, cidrs: [%[3]s/24]}}
`, i, crowdedUnderlay(i), crowdedAddress(i, 0))
	}

	for i := range applications {
		fmt.Fprintf(&out, "--- {apiVersion: v1, kind: Service, metadata: {name: a%d}, spec: {selector: {app: a%[1]d}, ports: [{port: 80}]}}\n", i)
		if policies {
			fmt.Fprintf(&out, `--- {apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: p%d},
  spec: {podSelector: {matchLabels: {app: a%[1]d}}, ingress: [{from: [{podSelector: {matchLabels: {app: a%d}}}]}]}}
`, i, (i+1)%applications)
		}
	}
	return out.String()
}

func crowdedUnderlay(node int) netip.Addr {
	return netip.AddrFrom4([4]byte{198, 18, byte(node / 250), byte(1 + node%250)})
}

func crowdedAddress(node, host int) netip.Addr {
	return netip.AddrFrom4([4]byte{10, byte(128 + node/256), byte(node), byte(host)})
}

func crowdedContainer(node, i, application int) record.Pod {
	labels := map[string]string{"app": fmt.Sprint("a", application%applications)}
	return record.Pod{
		Namespace: "default", Name: fmt.Sprintf("c%03d-node-%d", i, node), Engine: schema.Podman, Ready: true,
		Addresses: []netip.Addr{crowdedAddress(node, i+2)}, Labels: labels, Digests: record.DigestLabels(labels),
	}
}

// crowdedNode returns node-1 of crowdedDocuments, with the containers of all nodes.
func crowdedNode(b *testing.B, nodes int, policies bool) *fakeNode {
	c, tree := &fakeCluster{t: b}, treeWith("first", crowdedDocuments(nodes, policies))
	n := c.addNode("node-1")
	n.loop = reconciler.NewLoop(reconciler.NewEngine(&quickKernel{fakeKernel: n.kernel}), nil, nil)

	for number := 1; number <= nodes; number++ {
		peer := record.Peer{Name: fmt.Sprint("node-", number), State: record.Alive}
		peer.Digest, peer.MTU = tree.Digest, 1450
		peer.Backend, peer.Underlay = record.Backend{Kind: "vxlan"}, []netip.Addr{crowdedUnderlay(number)}
		for i := range containersPerNode {
			peer.Pods = append(peer.Pods, crowdedContainer(number, i, number*containersPerNode+i))
		}

		if number > 1 {
			c.nodes = append(c.nodes, &fakeNode{node: &node{process: &process{o: Options{Node: peer.Name}}}, published: peer})
			continue
		}
		for _, pod := range peer.Pods {
			n.containers = append(n.containers, round.Container{Pod: pod})
		}
	}

	offer(n.documents.Follower, tree)
	settle(n)
	return n
}

// BenchmarkRoundAfterContainer starts or stops one container on a peer before each round. Each node has 250, and the
// cluster has 1,000 Services. The kernel and the peers are simulated. A round includes what the DNS zone, the
// probes and the owners of addresses do with its result.
func BenchmarkRoundAfterContainer(b *testing.B) {
	for _, policies := range []bool{false, true} {
		for _, containers := range []int{1000, 100000} {
			b.Run(fmt.Sprintf("policies=%v/containers=%d", policies, containers), func(b *testing.B) {
				n := crowdedNode(b, containers/containersPerNode, policies)
				names, owners := &resolver{zone: discovery.NewZone()}, monitor.NewAddressOwners(nil, n.o.Log)
				paths := monitor.NewPaths(monitor.PathOptions{Log: n.o.Log})

				round := func() (operations int) {
					operations = n.round()
					snap := n.status.snapshot()
					paths.Prepare(snap.Inputs, snap.Result)
					names.load(snap.Inputs, snap.Result)
					owners.Finish(snap)
					return operations
				}
				round()

				peer := &n.cluster.nodes[1].published
				for b.Loop() {
					peer.Pods = slices.Clone(peer.Pods) // as gossip does
					if len(peer.Pods) == containersPerNode {
						peer.Pods = append(peer.Pods, crowdedContainer(2, containersPerNode, 0))
					} else {
						peer.Pods = peer.Pods[:containersPerNode]
					}

					if round() == 0 {
						b.Fatal("the round has changed nothing")
					}
				}
			})
		}
	}
}

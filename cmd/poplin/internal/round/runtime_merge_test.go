package round

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"reflect"
	"slices"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
)

// TestChangedContainers compares the result after each change of a few nodes with that of a new RuntimePods. Node 1
// can publish the names of node-1, and a document has the name of a container.
func TestChangedContainers(t *testing.T) {
	nodes := []string{"self", "1", "node-1", "node-2"}

	for seed := range uint64(20) {
		r := rand.New(rand.NewPCG(seed, 0))
		c := &schema.Config{Cluster: &schema.Cluster{NodeKeys: seed%2 == 0, RuntimePods: []string{schema.Docker}}}
		c.Pods = []*schema.Pod{{Meta: schema.Meta{Name: schema.Name{Namespace: "default", Name: "a-node-2"}}, NodeName: "node-1"}}
		for i, name := range nodes {
			c.Subnets = append(c.Subnets, &schema.Subnet{Node: name, CIDRs: []netip.Prefix{netip.MustParsePrefix(fmt.Sprintf("10.244.%d.0/24", i))}})
		}

		in := Inputs{Revision: &revision.Revision{Config: c}, Gossip: true}
		in.Node = "self"
		published := make([][]record.Pod, len(nodes))

		var incremental RuntimePods
		for step := range 100 {
			for range 1 + r.IntN(2) {
				i := r.IntN(len(nodes))
				published[i] = randomContainers(r, i, nodes[i])
			}

			in.Containers, in.Members.Peers = nil, nil
			for _, p := range published[0] {
				in.Containers = append(in.Containers, Container{Pod: p})
			}
			for i, name := range nodes[1:] {
				peer := record.Peer{Name: name, State: record.Alive, Info: record.Info{Backend: record.Backend{Kind: "host-gw"}}, Pods: published[i+1]}
				in.Members.Peers = append(in.Members.Peers, peerlist.Peer{Peer: peer})
			}

			got, want := incremental.AddTo(in.Revision, in), new(RuntimePods).AddTo(in.Revision, in)
			if !reflect.DeepEqual(got.Config, want.Config) {
				t.Fatalf("seed %d, step %d: got %v, want %v", seed, step, got.Config.PodsByNode, want.Config.PodsByNode)
			}
		}
	}
}

func randomContainers(r *rand.Rand, subnet int, node string) (pods []record.Pod) {
	for _, name := range []string{"a", "a-node", "b", "c"} {
		if r.IntN(3) == 0 {
			pods = append(pods, record.Pod{
				Namespace: "default", Name: name + "-" + node, Engine: schema.Docker,
				Addresses: []netip.Addr{netip.AddrFrom4([4]byte{10, 244, byte(subnet), byte(2 + r.IntN(2))})},
			})
		}
	}
	slices.SortFunc(pods, record.ComparePods)
	return pods
}

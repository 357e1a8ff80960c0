package daemon

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/schema"
)

// pausingCluster stops a plan at the first step that takes long in a large cluster.
type pausingCluster struct {
	*fakeNode
	planned        string // the ID of the revision
	paused, resume chan struct{}
}

func (c pausingCluster) addHealth(in *inputs) {
	if in.Revision.ID == c.planned {
		close(c.paused)
		<-c.resume
	}
}

// TestRoundsGoOnDuringAPlan also shows the race detector that a plan and rounds share nothing that changes.
func TestRoundsGoOnDuringAPlan(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 0))
	c, tree := &fakeCluster{t: t}, newRandomTree(r)
	tree.mode, tree.rollout = "enforce", false

	n := c.addNode("node-1")
	n.containers = tree.randomContainers(r, 1)
	offer(n.documents.Follower, treeWith("first", tree.String()))
	settle(n)

	tree.setPolicy(r)
	next := treeWith("next", tree.String())
	want, err := n.planLive(next)
	c.check(err)

	pausing := pausingCluster{n, next.Revision, make(chan struct{}), make(chan struct{})}
	n.gatherer.cluster = pausing

	var got api.Plan
	var planning sync.WaitGroup
	planning.Go(func() { got, err = n.planLive(next) })
	<-pausing.paused

	ended := make(chan int, 1)
	go func() {
		n.containers = nil
		ended <- n.round()
	}()

	select {
	case operations := <-ended:
		if operations == 0 {
			t.Error("the round has not removed the containers")
		}
	case <-time.After(30 * time.Second):
		t.Fatal("the round waits for the plan")
	}

	close(pausing.resume)
	for range 5 {
		n.containers = tree.randomContainers(r, 1)
		n.round()
	}

	planning.Wait()
	c.check(err)
	if !reflect.DeepEqual(got, want) {
		t.Errorf("the rounds have changed the plan:\n%+v\n%+v", got, want)
	}
}

// quickKernel is a target that has whatever it was told last. Like the real targets, it answers from a cache.
type quickKernel struct {
	fakeKernel
	state reconciler.State
}

func (k *quickKernel) Observe(context.Context) (reconciler.Observation, error) {
	return reconciler.Observation{State: k.state}, nil
}

func (k *quickKernel) Apply(_ context.Context, _ reconciler.Plan, desired reconciler.State) error {
	k.state = desired
	return nil
}

// largeDocuments has 100 nodes and 1,000 policies. Each policy lets four applications reach a port of a fifth.
func largeDocuments(port int) string {
	var out strings.Builder
	out.WriteString(`--- {apiVersion: poplin/v1alpha1, kind: Cluster, metadata: {name: test},
  spec: {podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16], runtimePods: [podman], networkPolicy: enforce}}
`)
	for i := 1; i <= 100; i++ {
		fmt.Fprintf(&out, `--- {apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: node-%d}, spec: {addresses: [192.0.2.%[1]d]}}
--- {apiVersion: poplin/v1alpha1, kind: Subnet, metadata: {name: of-%[1]d}, spec: {node: node-%[1]d, cidrs: [10.244.%[1]d.0/24]}}
`, i)
	}

	for i := range 1000 {
		var rules []string
		for j := range 4 {
			rules = append(rules, fmt.Sprintf("{from: [{podSelector: {matchLabels: {app: a%d}}}], ports: [{port: %d}]}", (i+j+1)%1000, port+j))
		}
		fmt.Fprintf(&out, `--- {apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: p%d},
  spec: {podSelector: {matchLabels: {app: a%[1]d}}, ingress: [%s]}}
`, i, strings.Join(rules, ", "))
		port = 80 // only the first policy differs
	}
	return out.String()
}

// largeNode returns node-1 of largeDocuments. Each node has 100 containers.
func largeNode(b *testing.B) *fakeNode {
	c, tree := &fakeCluster{t: b}, treeWith("first", largeDocuments(80))
	n := c.addNode("node-1")
	n.loop = reconciler.NewLoop(reconciler.NewEngine(&quickKernel{fakeKernel: n.kernel}), nil, nil)

	for number := 1; number <= 100; number++ {
		peer := record.Peer{Name: fmt.Sprint("node-", number), State: record.Alive}
		peer.Digest, peer.MTU = tree.Digest, 1450
		peer.Backend, peer.Underlay = record.Backend{Kind: "host-gw"}, []netip.Addr{netip.AddrFrom4([4]byte{192, 0, 2, byte(number)})}

		for i := range 100 {
			labels := map[string]string{"app": fmt.Sprint("a", ((number-1)*100+i)%1000)}
			peer.Pods = append(peer.Pods, record.Pod{
				Namespace: "default", Name: fmt.Sprintf("c%02d-%s", i, peer.Name), Engine: schema.Podman, Ready: true,
				Addresses: []netip.Addr{netip.AddrFrom4([4]byte{10, 244, byte(number), byte(i + 2)})},
				Labels:    labels, Digests: record.DigestLabels(labels),
			})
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

// BenchmarkRoundDuringPlan requests a round every 20 ms, first alone and then during a plan that changes one of
// 1,000 policies for 10,000 containers. It reports the longest wait of a round for its start, and by how much the
// slowest round, with that wait, exceeds the usual one.
func BenchmarkRoundDuringPlan(b *testing.B) {
	n, next := largeNode(b), treeWith("next", largeDocuments(81))

	timeRound := func() (waited, took time.Duration) {
		<-time.After(20 * time.Millisecond)
		start := time.Now()
		n.round()
		return n.status.snapshot().LastRound.Started.Sub(start), time.Since(start)
	}

	var alone []time.Duration
	for range 51 {
		_, took := timeRound()
		alone = append(alone, took)
	}
	slices.Sort(alone)
	usual := alone[len(alone)/2]

	var longestWait, slowest time.Duration
	for b.Loop() {
		var isDone atomic.Bool
		go func() {
			if plan, err := n.planLive(next); err != nil || plan.Summary.Delete > 100 || plan.InSync() {
				b.Errorf("%+v: %v", plan.Summary, err)
			}
			isDone.Store(true)
		}()

		for !isDone.Load() {
			waited, took := timeRound()
			longestWait = max(longestWait, waited)
			slowest = max(slowest, took)
		}
	}

	b.ReportMetric(usual.Seconds()*1000, "ms-round")
	b.ReportMetric(longestWait.Seconds()*1000, "ms-wait")
	b.ReportMetric((slowest-usual).Seconds()*1000, "ms-delay")
}

package daemon

import (
	"context"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"log/slog"
	"maps"
	"slices"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/plan"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/admission"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/source"
)

// fakeCluster has nodes whose followers, state directories, rounds and plans are real. Their kernels are
// maps, and what a node publishes reaches the others at once.
type fakeCluster struct {
	t     testing.TB
	nodes []*fakeNode
}

// fakeNode is a node with its machine, and its view of the cluster.
type fakeNode struct {
	*node
	cluster    *fakeCluster
	kernel     fakeKernel
	facts      hostfit.Facts
	containers []round.Container // with all labels
	published  record.Peer
	failed     string // the network digest that was rolled back
	wasTried   bool   // the last revision had a probation
}

// underlayLink exists, but is not Poplin's.
var underlayLink = reconciler.Object(object.Link{Name: "eth0"})

// fakeKernel has a group for each kind, because real targets do not mix links with the objects of nftables either.
type fakeKernel struct{ *reconciler.Memory }

func (k fakeKernel) Observe(ctx context.Context) (reconciler.Observation, error) {
	all, err := k.Memory.Observe(ctx)

	groups := map[reconciler.Kind]*reconciler.Group{}
	for _, o := range all.State.Objects() {
		if o == underlayLink {
			continue
		}
		if groups[o.Kind()] == nil {
			groups[o.Kind()] = &reconciler.Group{Name: o.Kind().String()}
		}
		groups[o.Kind()].Objects = append(groups[o.Kind()].Objects, o)
	}
	return reconciler.Observation{State: reconciler.NewState(slices.Collect(maps.Values(groups))...)}, err
}

func (c *fakeCluster) check(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *fakeCluster) addNode(name string) *fakeNode {
	o := Options{Node: name, StateDir: c.t.TempDir(), Log: slog.New(slog.DiscardHandler)}
	saved, err := loadState(o)
	c.check(err)

	var kinds []reconciler.Kind
	for kind := range reconciler.Kind(64) {
		kinds = append(kinds, kind)
	}

	n := &fakeNode{node: &node{process: &process{o: o, saved: saved}}, cluster: c, kernel: fakeKernel{reconciler.NewMemory(kinds...)}}
	c.check(n.kernel.Apply(context.Background(), reconciler.Plan{{Verb: reconciler.Add, After: underlayLink}}, reconciler.State{}))

	n.documents = &documents{Follower: n.newFollower()}
	n.gatherer = gatherer{saved: saved, machine: n, cluster: n}
	n.loop = reconciler.NewLoop(reconciler.NewEngine(n.kernel), nil, nil)

	c.nodes = append(c.nodes, n)
	return n
}

// newFollower returns the follower of a daemon that starts now.
func (n *fakeNode) newFollower() *revision.Follower {
	host := &admission.HostCheck{
		Node: n.o.Node, Subjects: subjects.Guards,
		Containers: (&round.Lookahead{Inputs: (&Daemon{process: n.process}).containersFor}).Containers,
		Facts:      func(*schema.Config) *hostfit.Facts { return &n.facts },
	}

	f := revision.NewFollower(n.o.Log, n.o.StateDir, subjects.Guards)
	f.Restore()
	f.EnableProbation(n.o.Node, nil)
	f.SetHostCheck(host.Check)
	return f
}

func (n *fakeNode) addHost(_ context.Context, in *inputs) error {
	c := in.Revision.Config
	in.Host = simulatedHost(c, n.o.Node)
	in.Containers = n.containers

	in.namespaces = map[string]uint64{}
	for _, o := range in.Observed.Objects() {
		if netns, ok := o.(object.Namespace); ok {
			in.namespaces[netns.Name] = uint64(crc32.ChecksumIEEE([]byte(netns.Name)))
		}
	}

	for i, container := range n.containers {
		if container.Engine == schema.Docker && compile.Isolates(c) {
			port := compile.DockerPort{Link: fmt.Sprint("veth", i), MAC: object.MAC{2, byte(i)}, Addresses: container.Addresses}
			in.DockerPorts = append(in.DockerPorts, port)
		}
	}
	return nil
}

func (n *fakeNode) addPeers(in *round.Inputs) {
	in.Members.Joined = true
	for _, other := range n.cluster.nodes {
		if other != n && other.published.Name != "" && n.documents.Current().Config.Node(other.o.Node) != nil {
			in.Members.Peers = append(in.Members.Peers, peerlist.Peer{Peer: other.published})
		}
	}
}

// addHealth leaves the pods without probes.
func (*fakeNode) addHealth(*inputs) {}

// round runs one round, and returns its number of operations.
func (n *fakeNode) round() (operations int) {
	var r reconciler.Round
	n.loop.BetweenRounds(func(e *reconciler.Engine) {
		ctx := context.Background()
		r = e.Converge(ctx, func(o reconciler.Observation) (reconciler.Desired, error) {
			allowed, err := n.beginRound(ctx)
			if err != nil {
				return reconciler.Desired{}, err
			}
			read, err := n.gatherer.read(ctx, allowed, o.State)
			return n.desiredFor(read), err
		})

		snap := n.status.recordRound(r)
		n.gatherer.pods = judgePods(snap)
		n.publish(snap)
	})

	n.cluster.check(r.Err)
	return len(r.Done)
}

// publish leaves out the time in which peers may use a former backend.
func (n *fakeNode) publish(snap round.Snapshot) {
	in, c := snap.Inputs, snap.Inputs.Revision.Config
	n.published = record.Peer{
		Name: n.o.Node, State: record.Alive, Pods: round.PublishedPods(in, snap.Result.View.Self.Pods),
		Info: record.Info{
			Underlay: round.PublishedAddresses(c, n.o.Node, in.Underlay.Addresses), Backend: round.ConfiguredBackend(c.Cluster, n.o.Node),
			MTU: snap.Result.MTU, Revision: in.Revision.ID, Digest: in.Revision.Digest, HasHostPods: true, Pools: snap.Result.View.Self.Pools,
		},
	}
	if in.Revision.Fallback != nil {
		n.published.Rollout.Phase = record.PhaseTrying
	}
}

// settle runs the rounds of some nodes until their kernels stay as they are.
func settle(nodes ...*fakeNode) {
	for operations := 1; operations > 0; {
		operations = 0
		for _, n := range nodes {
			operations += n.round()
		}
	}
}

func (n *fakeNode) observe() reconciler.Observation {
	observed, err := n.kernel.Observe(context.Background())
	n.cluster.check(err)
	return observed
}

// offer offers a tree to a follower.
func offer(f *revision.Follower, tree api.Tree) {
	f.Offer(source.Snapshot{State: source.StateOK, Tree: source.Tree{Revision: tree.Revision, Digest: tree.Digest, Files: tree.Files}})
}

// treeWith returns a tree of one file.
func treeWith(name, documents string) api.Tree {
	files := []schema.File{{Path: "all.yaml", Content: []byte(documents)}}
	return api.Tree{Revision: name, Digest: source.Digest(files), Files: files}
}

// planLive is Daemon.Plan.
func (n *fakeNode) planLive(tree api.Tree) (api.Plan, error) {
	next, err := (&Daemon{process: n.process}).revisionToPlan(tree)
	if err != nil {
		return api.Plan{}, err
	}
	return n.plan(context.Background(), next, &n.facts)
}

// planStopped is PlanLocal. It reads the state directory.
func (n *fakeNode) planStopped(tree api.Tree) (api.Plan, error) {
	next, err := parseTree(tree)
	if err != nil {
		return api.Plan{}, err
	}

	s, err := restoreDocuments(n.o.StateDir, next)
	n.cluster.check(err)
	saved, err := loadState(n.o)
	n.cluster.check(err)
	saved.released = n.saved.released // a restart would lose them, but the test goes on with this daemon

	s.observed = n.observe()
	n.cluster.check(s.gather(context.Background(), gatherer{saved: saved, machine: n, cluster: n, noDaemon: true}, &n.facts))
	return s.plan()
}

// planOffline is `poplin state` and `poplin plan --state`.
func (n *fakeNode) planOffline(tree api.Tree) (api.Plan, error) {
	state, err := n.state(context.Background(), &n.facts)
	n.cluster.check(err)
	text, err := json.Marshal(state)
	n.cluster.check(err)

	var read plan.State
	n.cluster.check(json.Unmarshal(text, &read))
	return PlanOffline(read, tree, n.o.Node)
}

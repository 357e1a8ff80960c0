package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/planner"
	"github.com/poplin-net/poplin/cmd/poplin/report"
	"github.com/poplin-net/poplin/cmd/poplin/revision"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/overlay/membership"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/reconciler/wireguard"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/parser"
	"github.com/poplin-net/poplin/schema/source"
)

// Plan implements api.Backend. It plans for the documents of tree or, if that is
// nil, for those in the daemon's directory.
func (d *Daemon) Plan(ctx context.Context, tree *api.Tree) (api.Plan, error) {
	loop := d.loop.Load()
	if loop == nil {
		return api.Plan{}, errors.New("the node has no valid revision yet")
	}
	next, err := d.revisionToPlan(tree)
	if err != nil {
		return api.Plan{}, err
	}
	var plan api.Plan
	loop.BetweenRounds(func(e *reconciler.Engine) {
		snap := d.status.snapshot()
		if snap.Inputs.Revision == nil {
			err = errNotConfigured
			return
		}
		var observed reconciler.Observation
		if observed, err = e.Observe(ctx); err != nil {
			return
		}
		in := snap.Inputs
		in.Observed, in.Revision, in.Members = observed.State, next, d.members(next.Config)
		if in.Host, err = readHost(ctx, d.targets, d.o, next); err != nil {
			err = fmt.Errorf("this node cannot follow the revision: %w", err)
			return
		}
		in.PodAddresses, in.PublicKey = snap.Inputs.PodAddresses, snap.Inputs.PublicKey
		in.Revision = new(planner.RuntimePods).AddTo(next, in)
		plan, err = report.Plan(report.PlanInput{
			Current: snap.Inputs.Revision, Result: snap.Result, Next: in, Compiler: d.compiler.Fork(), Conflicts: observed.Conflicts,
			Diff: func(result planner.Result) reconciler.Plan {
				return e.Plan(observed, reconciler.Desired{State: result.State, Cause: planner.Cause(snap.Inputs, in, snap.Result, result)})
			},
		})
	})
	return plan, err
}

// revisionToPlan returns the revision to plan for.
func (d *Daemon) revisionToPlan(tree *api.Tree) (*revision.Revision, error) {
	current := d.documents.Current()
	if tree == nil {
		read, err := source.Read(d.o.ConfigDir)
		if err != nil {
			return nil, err
		}
		tree = &api.Tree{Revision: read.Label(), Digest: read.Digest, Files: read.Files}
	}
	if tree.Digest == current.Digest {
		return current, nil
	}
	return parseTree(*tree)
}

func parseTree(tree api.Tree) (*revision.Revision, error) {
	config, diagnostics := parser.New().Parse(tree.Files)
	if config == nil {
		return nil, &api.InvalidError{Diagnostics: diagnostics}
	}
	return &revision.Revision{Config: config, ID: tree.Revision, Digest: tree.Digest, Files: tree.Files, Accepted: time.Now()}, nil
}

// State implements api.Backend.
func (d *Daemon) State(ctx context.Context) (api.State, error) {
	snap, observed, err := d.observe(func(e *reconciler.Engine) (reconciler.Observation, error) { return e.Observe(ctx) })
	if err != nil {
		return api.State{}, err
	}
	return report.State(snap.Inputs, observed.State), nil
}

// localState is the state of this host as read without a running daemon, from the
// state directory and the kernel.
type localState struct {
	inputs   planner.Inputs // with the planned revision
	observed reconciler.Observation
	lastGood *revision.Revision // the last good copy, or nil
}

// readLocalState reads the state of this host. It changes nothing. If next is nil,
// the inputs have the last good copy of the documents.
func readLocalState(ctx context.Context, o Options, next *revision.Revision) (localState, error) {
	var l localState
	if err := durable.CheckVersions(o.StateDir); err != nil {
		return l, err
	}

	docs := revision.NewFollower(slog.New(slog.DiscardHandler), o.StateDir)
	docs.Restore()
	l.lastGood = docs.Current()
	next, current := cmp.Or(next, l.lastGood), cmp.Or(l.lastGood, next)
	if next == nil {
		return l, fmt.Errorf("no documents: there is neither a directory nor a saved copy in %s", o.StateDir)
	}
	t, err := openTargets(o, current.Config.Cluster.Meta.Name.Name, nil, true)
	if err != nil {
		return l, err
	}
	defer t.close()
	var addresses map[schema.Name][]netip.Addr
	if err := durable.Load(o.StateDir, durable.Addresses, &addresses); err != nil {
		return l, err
	}
	backends, err := openBackendHistory(o.StateDir)
	if err != nil {
		return l, err
	}
	keys, err := wireguard.OpenKeys(o.StateDir)
	if err != nil {
		return l, err
	}
	members, err := membership.ReadState(o.StateDir, membershipSettings(current.Config, o.Node))
	if err != nil {
		return l, err
	}
	// Without gossip, the saved ledger counts as complete. A node that never had
	// documents has none, and deletes nothing until it has joined.
	members.Joined = l.lastGood != nil
	if l.observed, err = reconciler.Observe[reconciler.Observer](ctx, t.linux, t.nft); err != nil {
		return l, err
	}
	host, err := readHost(ctx, t, o, next)
	if err != nil {
		return l, err
	}
	host.PodAddresses, host.PublicKey = addresses, keys.Public()
	for i := range members.Peers {
		members.Peers[i].State = view.Alive
	}
	dnsHistory, _ := loadDNSHistory(o.StateDir) // empty if damaged
	o.Once = true
	attached, err := openAttached(o.StateDir)
	if err != nil {
		return l, err
	}
	l.inputs = planner.Inputs{
		Host: host, Revision: next, Members: members, Backends: backends.all(), Observed: l.observed.State,
		DNSAddresses: dnsHistory.addresses(), Containers: attached.pods(new(containers), current.Config, o, t.linux),
		Gossip: true, NoDaemon: true,
	}
	var known []*revision.Revision
	for _, r := range []*revision.Revision{l.lastGood, next} {
		if r != nil {
			known = append(known, new(planner.RuntimePods).AddTo(r, l.inputs))
		}
	}
	l.inputs.Health = lastHealth(o, t.linux.Namespaces(), known...)
	return l, nil
}

// PlanLocal plans the documents of tree for this host, without a running daemon.
func PlanLocal(ctx context.Context, o Options, tree api.Tree) (api.Plan, error) {
	next, err := parseTree(tree)
	if err != nil {
		return api.Plan{}, err
	}
	l, err := readLocalState(ctx, o, next)
	if err != nil {
		return api.Plan{}, err
	}
	return planWithoutDaemon(l.lastGood, l.inputs, l.observed)
}

// planWithoutDaemon plans for a host that follows current, or no documents yet.
func planWithoutDaemon(current *revision.Revision, in planner.Inputs, observed reconciler.Observation) (api.Plan, error) {
	in.Revision = new(planner.RuntimePods).AddTo(in.Revision, in)
	p := report.PlanInput{Current: current, Next: in, Compiler: compile.New(), Conflicts: observed.Conflicts}
	if current != nil {
		in.Revision = new(planner.RuntimePods).AddTo(current, in)
		p.Current, p.Result = in.Revision, planner.Compute(in, p.Compiler)
	}
	p.Diff = func(result planner.Result) reconciler.Plan {
		return reconciler.Attribute(reconciler.Diff(observed.State, result.State), p.Result.State, result.State, reconciler.CauseConfig, current == nil)
	}
	return report.Plan(p)
}

// StateLocal returns the state of this host, without a running daemon.
func StateLocal(ctx context.Context, o Options, dir string) (api.State, error) {
	next, err := readRevision(dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return api.State{}, err
	}
	l, err := readLocalState(ctx, o, next)
	if err != nil {
		return api.State{}, err
	}
	if l.lastGood != nil {
		l.inputs.Revision = l.lastGood
	}
	return report.State(l.inputs, l.observed.State), nil
}

// PlanOffline plans the documents of tree for a saved state, on any host.
func PlanOffline(state api.State, tree api.Tree, node string) (api.Plan, error) {
	if node != "" && node != state.Inputs.Node {
		return api.Plan{}, fmt.Errorf("this is the state of node %s, not of %s", state.Inputs.Node, node)
	}
	next, err := parseTree(tree)
	if err != nil {
		return api.Plan{}, err
	}
	var current *revision.Revision
	if len(state.Documents.Files) > 0 {
		if current, err = parseTree(state.Documents); err != nil {
			return api.Plan{}, fmt.Errorf("documents of the state: %w", err)
		}
	}
	in := state.Inputs
	in.Revision, in.Observed = next, state.Observed.State
	if current != nil {
		in.Underlay.Addresses = planner.ForecastUnderlay(current.Config, next.Config, in.Node, in.Underlay.Addresses)
	}
	return planWithoutDaemon(current, in, reconciler.Observation{State: in.Observed})
}

func readRevision(dir string) (*revision.Revision, error) {
	tree, err := source.Read(dir)
	if err != nil {
		return nil, err
	}
	return parseTree(api.Tree{Revision: tree.Label(), Digest: tree.Digest, Files: tree.Files})
}

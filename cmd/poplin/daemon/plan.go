package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/admission/history"
	"github.com/poplin-net/poplin/cmd/poplin/internal/admission/hostfit"
	"github.com/poplin-net/poplin/cmd/poplin/planner"
	"github.com/poplin-net/poplin/cmd/poplin/report"
	"github.com/poplin-net/poplin/cmd/poplin/revision"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/overlay/membership"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema/parser"
	"github.com/poplin-net/poplin/schema/source"
)

// Plan implements api.Backend. It plans for the documents of tree or, if that is
// nil, for those in the daemon's directory.
func (d *Daemon) Plan(ctx context.Context, tree *api.Tree) (api.Plan, error) {
	next, err := d.revisionToPlan(tree)
	if err != nil {
		return api.Plan{}, err
	}

	n, err := d.configured()
	if errors.Is(err, errNoRevision) { // the plan shows why a first revision is held back
		return planLocal(ctx, d.o, next)
	}
	if err != nil {
		return api.Plan{}, err
	}

	var plan api.Plan
	facts := d.factsFor(next.Config)
	n.loop.BetweenRounds(func(e *reconciler.Engine) { plan, err = n.plan(ctx, e, next, *facts) })
	return plan, err
}

// plan is a round that stops before anything is applied.
func (n *node) plan(ctx context.Context, e *reconciler.Engine, next *revision.Revision, facts hostfit.Facts) (api.Plan, error) {
	snap := n.status.snapshot()
	observed, err := e.Observe(ctx)
	if err != nil {
		return api.Plan{}, err
	}

	g := n.gatherer
	g.caches = inputCaches{} // those of the rounds stay
	in, err := g.gather(ctx, snap.Inputs.Revision, next, observed.State)
	if err != nil {
		return api.Plan{}, fmt.Errorf("this node cannot follow the revision: %w", err)
	}
	in.Facts = &facts

	return report.Plan(report.PlanInput{
		Current: snap.Inputs.Revision, Result: snap.Result, Next: in.Inputs, Compiler: n.compiler.Fork(), Conflicts: observed.Conflicts,
		Confirmed: n.documents.Progress().Confirmed.Config, History: n.documents.History(),
		Diff: func(result planner.Result) reconciler.Plan {
			return e.Plan(observed, reconciler.Desired{State: result.State, Cause: planner.Cause(snap.Inputs, in.Inputs, snap.Result, result)})
		},
	})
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
	if current != nil && tree.Digest == current.Digest {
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
	n, err := d.configured()
	if err != nil {
		return api.State{}, err
	}

	snap, observed, err := n.observe(ctx, n.targets.all()...)
	if err != nil {
		return api.State{}, err
	}
	snap.Inputs.Facts = new(d.host.facts())
	snap.Inputs.Facts.Protected = d.sync.resolve(d.knownConfigs()...)

	state := report.State(snap.Inputs, observed.State)
	state.History = d.documents.History()
	return state, nil
}

// localState is the state of this host as read without a running daemon, from the
// state directory and the kernel.
type localState struct {
	inputs   planner.Inputs // with the planned revision
	observed reconciler.Observation
	lastGood *revision.Revision // the last good copy, or nil
	history  history.Log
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
	l.history = docs.History()
	next, current := cmp.Or(next, l.lastGood), cmp.Or(l.lastGood, next)
	if next == nil {
		return l, fmt.Errorf("no documents: there is neither a directory nor a saved copy in %s", o.StateDir)
	}

	with := targetOptionsFor(current.Config.Cluster)
	with.readOnly = true
	t, err := openTargets(o, with)
	if err != nil {
		return l, err
	}
	defer t.close()

	saved, err := loadState(o)
	if err != nil {
		return l, err
	}
	members, err := membership.ReadState(o.StateDir, membershipSettings(current, o.Node))
	if err != nil {
		return l, err
	}

	// Without gossip, the saved ledger counts as complete. A node that never had
	// documents has none, and deletes nothing until it has joined.
	members.Joined = l.lastGood != nil
	for i := range members.Peers {
		members.Peers[i].State = view.Alive
	}

	if l.observed, err = reconciler.Observe(ctx, t.inKernel()...); err != nil {
		return l, err
	}

	g := gatherer{
		o: o, targets: t, saved: saved, noDaemon: true,
		cluster: savedCluster{o, members, current}, engines: newEngines(o, saved, t, listDockerContainers(ctx, o, current.Config.Cluster)),
	}
	in, err := g.gather(ctx, current, next, l.observed.State)
	l.inputs = in.Inputs
	l.inputs.Facts = new((&hostCheck{o: o}).facts())
	l.inputs.Facts.Protected = (&syncAgent{configDir: o.ConfigDir}).resolve(current.Config, next.Config)
	return l, err
}

// PlanLocal plans the documents of tree for this host, without a running daemon.
func PlanLocal(ctx context.Context, o Options, tree api.Tree) (api.Plan, error) {
	next, err := parseTree(tree)
	if err != nil {
		return api.Plan{}, err
	}
	return planLocal(ctx, o, next)
}

func planLocal(ctx context.Context, o Options, next *revision.Revision) (api.Plan, error) {
	l, err := readLocalState(ctx, o, next)
	if err != nil {
		return api.Plan{}, err
	}
	return planWithoutDaemon(l)
}

// planWithoutDaemon plans for a host that follows its last good copy, or no documents yet.
func planWithoutDaemon(l localState) (api.Plan, error) {
	current, in, observed := l.lastGood, l.inputs, l.observed
	in.Revision = new(planner.RuntimePods).AddTo(in.Revision, in)
	p := report.PlanInput{Current: current, Next: in, Compiler: compile.New(), Conflicts: observed.Conflicts, History: l.history}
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

	state := report.State(l.inputs, l.observed.State)
	state.History = l.history
	return state, nil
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
	in.Containers = planner.RestoreLabels(in.Containers, next.Config)
	if current != nil {
		in.Underlay.Addresses = planner.ForecastUnderlay(current.Config, next.Config, in.Node, in.Underlay.Addresses)
	}
	return planWithoutDaemon(localState{in, reconciler.Observation{State: in.Observed}, current, state.History})
}

func readRevision(dir string) (*revision.Revision, error) {
	tree, err := source.Read(dir)
	if err != nil {
		return nil, err
	}
	return parseTree(api.Tree{Revision: tree.Label(), Digest: tree.Digest, Files: tree.Files})
}

package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/plan"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout/runner"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/containers"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/contract"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/mesh/names"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/schema/parser"
	"github.com/poplin-net/poplin/schema/source"
)

// Plan implements api.Backend. It plans for the documents of tree or, if that is
// nil, for those in the daemon's directory.
func (d *Daemon) Plan(ctx context.Context, tree *api.Tree) (api.Plan, error) {
	d.planning.Lock()
	defer d.planning.Unlock()

	if err := ctx.Err(); err != nil { // the client has given up while other plans ran
		return api.Plan{}, err
	}

	if tree != nil {
		return d.planTree(ctx, *tree)
	}

	read, err := source.Read(d.o.ConfigDir)
	if err != nil {
		return api.Plan{}, err
	}
	plan, err := d.planTree(ctx, api.Tree{Revision: read.Label(), Digest: read.Digest, Files: read.Files})
	plan.Errors = slices.Concat(plan.Errors, read.Unsafe)
	plan.HeldBack = cmp.Or(plan.HeldBack, d.documents.CheckLinks(read).String())
	return plan, err
}

func (d *Daemon) planTree(ctx context.Context, tree api.Tree) (api.Plan, error) {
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
	return n.plan(ctx, next, d.factsFor(next.Config, contract.ForPlan))
}

// plan is a round that stops before anything is applied. It delays other rounds only while it reads.
func (n *node) plan(ctx context.Context, next *revision.Revision, facts *hostfit.Facts) (api.Plan, error) {
	f, err := n.fork(ctx, next)
	if err != nil { // without its underlay address, a revision has no desired state
		if reason := hostfit.HoldBack(n.documents.Current().Config, next.Config, n.o.Node, *facts); reason != "" {
			err = fmt.Errorf("the revision will be held back: %s; %w", reason, err)
		}
		return api.Plan{}, err
	}

	in := f.reading.complete(new(containers.Pods)).Inputs
	in.Facts, in.KeptFiles = facts, nil
	notes := names.Preview(ctx, &in)

	planned, err := plan.Compute(plan.Input{
		Subjects: subjects.Plans,
		Current:  f.last.Inputs.Revision, Result: f.last.Result, Next: in, Compiler: f.compiler, Conflicts: f.observed.Conflicts,
		Parsed: next, Accepted: n.documents.Accepted(), History: n.documents.History(),
		Diff: func(result round.Result) reconciler.Plan {
			cause := round.Cause(f.last.Inputs, in, f.last.Result, result)
			return f.engine.Plan(f.observed, reconciler.Desired{State: result.State, Cause: cause})
		},
	})
	planned.Notes = append(planned.Notes, notes...)

	if err == nil {
		change := contract.Change{Before: n.documents.Current().Config, After: next.Config, WithContainers: in.Revision.Config}
		n.subjects.addToPlan(ctx, &planned, change)
	}
	return planned, err
}

// fork has what the next round would start from. Rounds do not change it.
type fork struct {
	last     round.Snapshot
	observed reconciler.Observation
	reading  reading
	compiler *compile.Compiler
	engine   *reconciler.Engine
}

// fork reads the inputs for a revision between two rounds. A plan is for the end of a probation, so all of it is allowed.
func (n *node) fork(ctx context.Context, next *revision.Revision) (f fork, err error) {
	n.loop.BetweenRounds(func(e *reconciler.Engine) {
		f = fork{last: n.status.snapshot(), compiler: n.caches.compiler.Fork(), engine: e.Fork()}
		if f.observed, err = e.Observe(ctx); err != nil {
			return
		}

		if f.reading, err = n.gatherer.read(ctx, runner.Allowed{Revision: next}, f.observed.State); err != nil {
			err = fmt.Errorf("this node cannot follow the revision: %w", err)
		}
	})
	return f, err
}

// revisionToPlan returns the revision to plan for, as parsed.
func (d *Daemon) revisionToPlan(tree api.Tree) (*revision.Revision, error) {
	for _, r := range d.documents.Accepted() {
		if r.Digest == tree.Digest {
			return r, nil
		}
	}
	return parseTree(tree)
}

func parseTree(tree api.Tree) (*revision.Revision, error) {
	config, diagnostics := parser.New().Parse(tree.Files)
	if config == nil {
		return nil, &api.InvalidError{Diagnostics: diagnostics}
	}
	return &revision.Revision{Config: config, ID: tree.Revision, Digest: tree.Digest, Files: tree.Files, Accepted: time.Now()}, nil
}

func readRevision(dir string) (*revision.Revision, error) {
	tree, err := source.Read(dir)
	if err != nil {
		return nil, err
	}
	return parseTree(api.Tree{Revision: tree.Label(), Digest: tree.Digest, Files: tree.Files})
}

// State implements api.Backend.
func (d *Daemon) State(ctx context.Context) (any, error) {
	n, err := d.configured()
	if err != nil {
		return nil, err
	}

	facts := d.host.facts()
	facts.Protected = d.rollouts.Protected()
	d.parts.addFacts(ctx, &facts, d.documents.Current().Config, contract.ForState)
	return n.state(ctx, &facts)
}

// state returns all that PlanOffline needs.
func (n *node) state(ctx context.Context, facts *hostfit.Facts) (_ plan.State, err error) {
	var in round.Inputs
	var observed reconciler.Observation
	n.loop.BetweenRounds(func(e *reconciler.Engine) {
		in = n.status.snapshot().Inputs
		observed, err = e.Observe(ctx)
	})
	if err != nil {
		return plan.State{}, err
	}

	in.Facts = facts
	state := plan.StateOf(in, observed.State)
	state.History = n.documents.History()

	accepted := n.documents.Accepted()
	confirmed := accepted[len(accepted)-1]
	if !slices.ContainsFunc(accepted, func(r *revision.Revision) bool { return r.Digest == state.Documents.Digest }) {
		state.Documents = *treeOf(confirmed) // no round has used it yet
	}

	state.RevokedClients = n.documents.Progress().Revoked.Clients(confirmed.Config)
	if confirmed.Digest != state.Documents.Digest {
		state.Confirmed = treeOf(confirmed)
	}
	if len(accepted) > 1 && accepted[0].Digest != state.Documents.Digest {
		state.Candidate = treeOf(accepted[0])
	}
	return state, nil
}

func treeOf(r *revision.Revision) *api.Tree {
	return &api.Tree{Revision: r.ID, Digest: r.Digest, Files: parser.WithoutHashes(r.Files)}
}

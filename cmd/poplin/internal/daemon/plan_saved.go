package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/health/monitor"
	"github.com/poplin-net/poplin/cmd/poplin/internal/plan"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/history"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout/runner"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/containers"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/contract"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/mesh/names"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/overlay/membership"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// savedNode is a node as it is known without its daemon: from the state directory and the kernel, or from
// the output of `poplin state`.
type savedNode struct {
	// current and next are the inputs for the revision that the node follows and for the planned one.
	// current has no Revision if the node has never had one.
	current, next round.Inputs
	parsed        *revision.Revision // the planned revision
	accepted      []*revision.Revision
	history       history.Log
	observed      reconciler.Observation

	unresolved []string // notes on the names of nodes
}

// readLocalState reads the state of this host. It changes nothing. If next is nil, the last good copy of
// the documents stands for it.
func readLocalState(ctx context.Context, o Options, next *revision.Revision) (*savedNode, error) {
	s, err := restoreDocuments(o.StateDir, next)
	if err != nil {
		return nil, err
	}
	current := cmp.Or(s.current.Revision, s.parsed)

	saved, err := loadState(o)
	if err != nil {
		return nil, err
	}
	members, err := membership.ReadState(o.StateDir, membershipSettings(runner.Allowed{Revision: current}, o.Node))
	if err != nil {
		return nil, err
	}

	// Without gossip, the saved ledger counts as complete. A node that never had
	// documents has none, and deletes nothing until it has joined.
	members.Joined = s.current.Revision != nil
	for i := range members.Peers {
		members.Peers[i].State = record.Alive
	}

	with := targetOptionsFor(current.Config.Cluster)
	with.readOnly, with.spool = true, saved.spool
	t, err := openTargets(o, with)
	if err != nil {
		return nil, err
	}
	defer t.close()

	if s.observed, err = reconciler.Observe(ctx, t.inKernel()...); err != nil {
		return nil, err
	}

	facts := (&hostCheck{o: o}).facts()
	facts.Protected = (&runner.Servers{ConfigDir: o.ConfigDir}).Resolve(current.Config, s.parsed.Config)

	process := contract.Process{
		Node: o.Node, StateDir: o.StateDir, RunDir: o.RunDir, ConfigDir: o.ConfigDir, Spool: saved.spool, Log: o.Log,
	}
	opened := openParts(process)
	opened.addFacts(ctx, &facts, s.parsed.Config, contract.ForPlan)

	host := thisHost{o, t, newEngines(o, saved, t, containers.ListDocker(ctx, current.Config.Cluster, o.Log))}
	last := savedCluster{o.StateDir, members, opened}
	return s, s.gather(ctx, gatherer{saved: saved, machine: host, cluster: last, noDaemon: true}, &facts)
}

// restoreDocuments returns a node with the revision and the history that a starting daemon has.
func restoreDocuments(stateDir string, next *revision.Revision) (*savedNode, error) {
	if err := durable.CheckVersions(stateDir); err != nil {
		return nil, err
	}

	docs := revision.NewFollower(slog.New(slog.DiscardHandler), stateDir, subjects.Guards)
	docs.Restore()

	s := &savedNode{parsed: cmp.Or(next, docs.Current()), accepted: docs.Accepted(), history: docs.History()}
	if s.parsed == nil {
		return nil, fmt.Errorf("no documents: there is neither a directory nor a saved copy in %s", stateDir)
	}
	s.current.Revision = docs.Current()
	return s, nil
}

// gather reads the inputs for both revisions.
func (s *savedNode) gather(ctx context.Context, g gatherer, facts *hostfit.Facts) error {
	read, err := g.read(ctx, runner.Allowed{Revision: s.parsed}, s.observed.State)
	if err != nil {
		return err
	}
	read.apart.Facts = facts
	s.next = read.complete(new(containers.Pods)).Inputs
	s.unresolved = names.Preview(ctx, &s.next)

	if s.current.Revision != nil {
		read.apart.Revision = s.current.Revision
		s.current = read.complete(new(containers.Pods)).Inputs
	}
	return nil
}

// plan returns the plan, with notes on the inputs that every plan without a daemon lacks.
func (s *savedNode) plan() (api.Plan, error) {
	p := plan.Input{
		Subjects: subjects.Plans,
		Current:  s.current.Revision, Next: s.next, Compiler: compile.New(), Conflicts: s.observed.Conflicts,
		Parsed: s.parsed, Accepted: s.accepted, History: s.history,
	}
	if p.Current != nil {
		p.Result = round.Compute(s.current, p.Compiler)
	}
	p.Diff = func(result round.Result) reconciler.Plan {
		ops := reconciler.Diff(s.observed.State, result.State)
		return reconciler.Attribute(ops, p.Result.State, result.State, reconciler.CauseConfig, p.Current == nil)
	}

	planned, err := plan.Compute(p)
	if err == nil {
		planned.Notes = append(planned.Notes, s.notes(planned.Consequences)...)
	}
	return planned, err
}

// notes says what only a running daemon would add to a plan with some consequences.
func (s *savedNode) notes(found []api.Consequence) (notes []string) {
	var before *schema.Config
	if s.current.Revision != nil {
		before = s.current.Revision.Config
	}

	if before != nil && monitor.AddsPackets(before, s.parsed.Config, s.next.Node) {
		notes = append(notes, "only a running daemon checks the host's firewall, which may hold back the new port")
	}
	if before != nil && hostfit.AddedClientPort(before, s.parsed.Config, s.next.Node) != 0 {
		notes = append(notes, "only a running daemon checks that the port for WireGuard clients is open and free")
	}

	for _, rules := range subjects.Plans.Rules {
		if rules.NoteWithoutDaemon != nil {
			notes = append(notes, rules.NoteWithoutDaemon(before, s.parsed.Config, found))
		}
	}
	return lists.Without(notes, []string{""})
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
	s, err := readLocalState(ctx, o, next)
	if err != nil {
		return api.Plan{}, err
	}

	plan, err := s.plan()
	if err != nil || len(s.next.Members.Peers) == 0 {
		return plan, err
	}

	plan.Notes = append(plan.Notes, "the daemon is not running, so other nodes and their pods are as it last saved them")
	if plan.HeldBack != "" {
		plan.Notes = append(plan.Notes, "a starting daemon accepts a removal if most other nodes follow the revision already")
	}

	plan.Notes = append(plan.Notes, s.unresolved...)
	return plan, nil
}

// StateLocal returns the state of this host, without a running daemon.
func StateLocal(ctx context.Context, o Options, dir string) (plan.State, error) {
	next, err := readRevision(dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return plan.State{}, err
	}
	s, err := readLocalState(ctx, o, next)
	if err != nil {
		return plan.State{}, err
	}

	in := s.current
	if in.Revision == nil {
		in = s.next
	}

	state := plan.StateOf(in, s.observed.State)
	state.History = s.history
	return state, nil
}

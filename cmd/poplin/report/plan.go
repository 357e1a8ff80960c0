package report

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/admission/history"
	"github.com/poplin-net/poplin/cmd/poplin/internal/admission/hostfit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/rollout"
	"github.com/poplin-net/poplin/cmd/poplin/planner"
	"github.com/poplin-net/poplin/cmd/poplin/revision"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/reconciler/policy"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// PlanInput is what a plan is computed from.
type PlanInput struct {
	// Current is the revision that the node follows, or nil. Result is its desired
	// state.
	Current *revision.Revision
	Result  planner.Result
	// Next has the planned revision and what is known about the cluster now.
	Next      planner.Inputs
	Compiler  *compile.Compiler
	Conflicts []reconciler.Conflict
	// Diff compares the observed state with that of a result.
	Diff func(planner.Result) reconciler.Plan
	// Confirmed is the revision to which the node can return; nil stands for Current. History may be nil.
	Confirmed *schema.Config
	History   history.Log
}

// Plan computes what would change if all nodes followed a revision. The daemon,
// plan without a daemon and offline plans all use it.
func Plan(in PlanInput) (api.Plan, error) {
	next := in.Next.Revision
	misfits, hostReason := checkHost(in)
	pace := rolloutOf(in)
	if in.Current == nil {
		in.Current = &revision.Revision{Config: &schema.Config{Cluster: next.Config.Cluster}}
	}
	if rejected := revision.CheckCluster(in.Current.Config, next.Config); len(rejected) > 0 {
		return api.Plan{}, &api.InvalidError{Diagnostics: rejected}
	}
	inputs := planner.Forecast(in.Current.Config, in.Next)
	result := planner.Compute(inputs, in.Compiler)
	ops := in.Diff(result)
	conflicts := reconciler.Blocking(ops, in.Conflicts)
	if len(conflicts) == 0 { // otherwise the first round may never create its pods
		result = planner.ComputeNext(inputs, result, in.Compiler)
		ops = in.Diff(result)
	}
	ops, withheld := reconciler.Withhold(ops, result.Complete)
	p := api.Plan{
		APIVersion: api.APIVersion, Kind: "Plan", Node: inputs.Node, Revision: next.ID, From: in.Current.ID,
		Consequences: planner.Consequences(in.Current.Config, next.Config, in.Result, result),
		Operations:   api.Operations(ops), Summary: ops.Summary(result.State),
		HeldBack: strings.Trim(hostReason+"; "+revision.CheckAfter(in.History, in.Current, next.Config, next.Digest), "; "),
		Rollout:  pace,
		Withheld: withheld, Problems: append(misfits, result.Problems...), Notes: planNotes(in.Current, inputs, result),
	}
	p.Problems = slices.Concat(p.Problems, unenforcedPolicies(next), unappliedDocuments(revision.State{Current: next}), hiddenClients(next))
	for _, c := range conflicts {
		p.Conflicts = append(p.Conflicts, conflictProblem(c, ops))
	}
	if !result.Complete {
		p.Waiting = cmp.Or(result.Waiting, "other nodes")
	}
	return p, nil
}

// rolloutOf returns api.Plan.Rollout.
func rolloutOf(in PlanInput) string {
	if in.Current == nil {
		return ""
	}

	switch confirmed, next := cmp.Or(in.Confirmed, in.Current.Config), in.Next.Revision.Config; {
	case rollout.Needed(confirmed, next, in.Next.Node) && rollout.Forced(confirmed, next):
		return "forced"
	case rollout.Needed(confirmed, next, in.Next.Node):
		return "on probation"
	case rollout.Enabled(confirmed, next) && in.Current.Digest != in.Next.Revision.Digest:
		return "at once"
	}
	return ""
}

// checkHost returns how the planned revision does not fit the host, and why that holds it back.
func checkHost(in PlanInput) (problems []view.Problem, heldBack string) {
	facts, next := in.Next.Facts, in.Next.Revision.Config
	if facts == nil {
		return nil, "" // a state of release 0.1.0
	}

	var current *schema.Config
	if in.Current != nil {
		current = in.Current.Config
	}

	heldBack = cmp.Or(policy.HoldBack(current, next, in.Next.Node), hostfit.HoldBack(current, next, in.Next.Node, *facts))
	return hostfit.Problems(hostfit.Check(next, in.Next.Node, *facts)), heldBack
}

// planNotes says what a plan does not include.
func planNotes(current *revision.Revision, in planner.Inputs, result planner.Result) []string {
	var late, withoutKey []string
	for _, p := range in.Members.Peers {
		if p.External || p.State != view.Alive || p.Digest == in.Revision.Digest {
			continue
		}
		late = append(late, p.Name)
		if p.PublicKey == "" {
			withoutKey = append(withoutKey, p.Name)
		}
	}
	var notes []string
	add := func(format string, names []string) {
		const shown = 5
		notes = append(notes, fmt.Sprintf(format, len(names), strings.Join(names[:min(len(names), shown)], ", ")))
	}
	if len(late) > 0 && current.Digest == in.Revision.Digest {
		add("nodes that do not follow this revision yet: %d (%s)", late)
	}
	if len(withoutKey) > 0 && in.Revision.Config.Cluster.Overlay.Backend == schema.BackendWireGuard {
		add("nodes without a WireGuard key yet, whose new routes are not shown: %d (%s)", withoutKey)
	}
	if !slices.Equal(current.Config.Cluster.PodCIDRs, in.Revision.Config.Cluster.PodCIDRs) {
		notes = append(notes, "the plan does not have the subnets that nodes will claim in the new pod ranges")
	}
	if in.Revision.Fallback != nil {
		notes = append(notes, "the revision is on probation, so the plan does not have its changes of pods, subnets and resolv.conf")
	}
	if result.WithoutTunnel {
		notes = append(notes, "the daemon is not running, so changes to the tunnel are not shown")
	}
	return notes
}

// State returns the state of a node, to plan for it elsewhere.
func State(in planner.Inputs, observed reconciler.State) api.State {
	return api.State{
		APIVersion: api.APIVersion, Kind: "State", Inputs: in, Observed: object.Saved{State: observed},
		Documents: api.Tree{Revision: in.Revision.ID, Digest: in.Revision.Digest, Files: in.Revision.Files},
	}
}

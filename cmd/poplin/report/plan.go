package report

import (
	"cmp"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/admission"
	"github.com/poplin-net/poplin/cmd/poplin/internal/admission/history"
	"github.com/poplin-net/poplin/cmd/poplin/internal/admission/hostcheck"
	"github.com/poplin-net/poplin/cmd/poplin/internal/admission/hostfit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/problems"
	"github.com/poplin-net/poplin/cmd/poplin/internal/rollout"
	"github.com/poplin-net/poplin/cmd/poplin/planner"
	"github.com/poplin-net/poplin/cmd/poplin/revision"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/parser"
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
	// Parsed is the planned revision, and Accepted the result of Follower.Accepted. Both are as parsed.
	// Without Parsed, they are derived from Next, Current and Confirmed.
	Parsed   *revision.Revision
	Accepted []*revision.Revision
}

// Plan computes what would change if all nodes followed a revision. The daemon,
// plan without a daemon and offline plans all use it.
func Plan(in PlanInput) (api.Plan, error) {
	next := in.Next.Revision
	node, documents := admissionOf(in)
	decision := node.Decide(documents)
	if len(decision.Errors) > 0 {
		return api.Plan{}, &api.InvalidError{Diagnostics: decision.Errors}
	}

	if in.Current == nil {
		in.Current = &revision.Revision{Config: &schema.Config{Cluster: next.Config.Cluster}}
	}
	before := in.Current.Config
	if next.Digest != "" && next.Digest == in.Current.Digest {
		before = next.Config // the same documents, although they were parsed or got their containers twice
	}

	inputs := planner.Forecast(before, in.Next)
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
		Errors: documents.Config.Unsafe, HeldBack: decision.HeldBack(), Rollout: rolloutOf(node, documents, decision),
		Withheld: withheld, Problems: append(misfits(in.Next), result.Problems...),
		Notes: append(planNotes(in.Current, inputs, result), unknownOfPeers(in.Current, in.Next, result)...),
	}
	p.Problems = slices.Concat(p.Problems, unenforcedPolicies(next), unappliedDocuments(revision.State{Current: next}), hiddenClients(next))
	p.Problems = problems.WithSeverities(p.Problems)
	for _, c := range conflicts {
		p.Conflicts = append(p.Conflicts, conflictProblem(c, ops).WithSeverity())
	}
	if !result.Complete {
		p.Waiting = cmp.Or(result.Waiting, "other nodes")
	}
	return p, nil
}

// admissionOf returns the node and the documents as the daemon would pass them to admission.
func admissionOf(in PlanInput) (admission.Node, admission.Documents) {
	if in.Parsed == nil {
		in.Parsed = withoutContainers(in.Next.Revision)
		if in.Current != nil {
			in.Accepted = []*revision.Revision{withoutContainers(in.Current)}
		}
		if in.Current != nil && in.Confirmed != nil {
			in.Accepted = append(in.Accepted, &revision.Revision{Config: in.Confirmed})
		}
	}

	host := &hostcheck.Check{
		Node:       in.Next.Node,
		Facts:      func(*schema.Config) *hostfit.Facts { return in.Next.Facts },
		Containers: func(*schema.Config) planner.Inputs { return in.Next },
	}

	node := admission.Node{Name: in.Next.Node, History: in.History, CheckHost: host.HoldBack}
	for _, r := range in.Accepted {
		node.Accepted = append(node.Accepted, admission.Documents{Config: r.Config, Digest: r.Digest})
	}
	return node, admission.Documents{Config: in.Parsed.Config, Digest: in.Parsed.Digest}
}

// withoutContainers undoes planner.RuntimePods.AddTo.
func withoutContainers(r *revision.Revision) *revision.Revision {
	c := *r.Config
	c.Pods = slices.DeleteFunc(slices.Clone(c.Pods), func(p *schema.Pod) bool { return p.Engine != "" })
	c.PodsByNode = nil
	return &revision.Revision{Config: &c, Digest: r.Digest}
}

// rolloutOf returns api.Plan.Rollout.
func rolloutOf(node admission.Node, next admission.Documents, decision admission.Decision) string {
	if len(node.Accepted) == 0 {
		return ""
	}

	switch confirmed := node.Accepted[len(node.Accepted)-1].Config; {
	case decision.Network != "" && rollout.Forced(confirmed, next.Config):
		return "forced"
	case decision.Network != "" && history.IsRolledBack(node.History, decision.Network):
		return "rolled back"
	case decision.Network != "":
		return "on probation"
	case rollout.Enabled(confirmed, next.Config) && node.Accepted[0].Digest != next.Digest:
		return "at once"
	}
	return ""
}

// misfits returns how the planned revision does not fit the host.
func misfits(in planner.Inputs) []record.Problem {
	if in.Facts == nil { // nothing is known about the host
		return nil
	}
	return hostfit.Problems(hostfit.Check(in.Revision.Config, in.Node, *in.Facts))
}

// State returns the state of a node, to plan for it elsewhere.
func State(in planner.Inputs, observed reconciler.State) api.State {
	return api.State{
		APIVersion: api.APIVersion, Kind: "State", Inputs: in, Observed: object.Saved{State: observed},
		Documents: api.Tree{Revision: in.Revision.ID, Digest: in.Revision.Digest, Files: parser.WithoutHashes(in.Revision.Files)},
	}
}

// Package plan says what a change means. It is pure. The daemon, a plan without one and a review in a clone all use it.
//
//	plan.go, notes.go   the plan for one node: admission and a round that stop before the kernel
//	state.go            what another host needs to plan for a node
//	consequences.go     what the cluster gains and loses; the other files each compare one part of it
//	connections.go      the connections that end or begin
//	documents.go        the same without a node
//	consequence/        how this package and the subjects collect consequences
package plan

import (
	"cmp"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/health/problems"
	"github.com/poplin-net/poplin/cmd/poplin/internal/health/report"
	"github.com/poplin-net/poplin/cmd/poplin/internal/plan/consequence"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/admission"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/history"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/schema"
)

// Input is what a plan is computed from.
type Input struct {
	Subjects consequence.Subjects

	// Current is the revision that the node follows, or nil. Result is its desired
	// state.
	Current *revision.Revision
	Result  round.Result
	// Next has the planned revision and what is known about the cluster now.
	Next      round.Inputs
	Compiler  *compile.Compiler
	Conflicts []reconciler.Conflict
	// Diff compares the observed state with that of a result.
	Diff func(round.Result) reconciler.Plan
	// Confirmed is the revision to which the node can return; nil stands for Current. History may be nil.
	Confirmed *schema.Config
	History   history.Log
	// Parsed is the planned revision, and Accepted the result of Follower.Accepted. Both are as parsed.
	// Without Parsed, they are derived from Next, Current and Confirmed.
	Parsed   *revision.Revision
	Accepted []*revision.Revision
}

// Compute computes what would change if all nodes followed a revision. The daemon,
// plan without a daemon and offline plans all use it.
func Compute(in Input) (api.Plan, error) {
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

	inputs := round.Forecast(before, in.Next)
	result := round.Compute(inputs, in.Compiler)
	ops := in.Diff(result)
	conflicts := reconciler.Blocking(ops, in.Conflicts)
	if len(conflicts) == 0 { // otherwise the first round may never create its pods
		result = round.ComputeNext(inputs, result, in.Compiler)
		ops = in.Diff(result)
	}
	ops, withheld := reconciler.Withhold(ops, result.Complete)
	p := api.Plan{
		APIVersion: api.APIVersion, Kind: "Plan", Node: inputs.Node, Revision: next.ID, From: in.Current.ID,
		Consequences: Consequences(in.Subjects, in.Current.Config, next.Config, in.Result, result),
		Operations:   api.Operations(ops), Summary: ops.Summary(result.State),
		Errors: documents.Config.Unsafe, HeldBack: decision.HeldBack.String(), Rollout: rolloutOf(node, documents, decision),
		Withheld: withheld, Problems: append(misfits(in.Next), result.Problems...),
		Notes: append(planNotes(in.Current, inputs, result), unknownOfPeers(in.Current, in.Next, result)...),
	}
	p.Errors = slices.Concat(p.Errors, in.Subjects.Errors(documents.Config, nil))
	if in.Current.Digest != "" {
		AddConnections(&p, networkOf(in.Current.Config, in.Result, in.Subjects.Firewalls), networkOf(next.Config, result, in.Subjects.Firewalls))
	}

	p.Problems = slices.Concat(p.Problems, report.PlannedProblems(next))
	p.Problems = problems.WithSeverities(p.Problems)
	for _, c := range conflicts {
		p.Conflicts = append(p.Conflicts, report.ConflictProblem(c, ops).WithSeverity())
	}
	if !result.Complete {
		p.Waiting = cmp.Or(result.Waiting, "other nodes")
	}
	return p, nil
}

// admissionOf returns the node and the documents as the daemon would pass them to admission.
func admissionOf(in Input) (admission.Node, admission.Documents) {
	if in.Parsed == nil {
		in.Parsed = withoutContainers(in.Next.Revision)
		if in.Current != nil {
			in.Accepted = []*revision.Revision{withoutContainers(in.Current)}
		}
		if in.Current != nil && in.Confirmed != nil {
			in.Accepted = append(in.Accepted, &revision.Revision{Config: in.Confirmed})
		}
	}

	lookahead := &round.Lookahead{Inputs: func(*schema.Config) round.Inputs { return in.Next }}
	host := &admission.HostCheck{
		Node:       in.Next.Node,
		Subjects:   in.Subjects.Guards,
		Facts:      func(*schema.Config) *hostfit.Facts { return in.Next.Facts },
		Containers: lookahead.Containers,
	}

	node := admission.Node{Name: in.Next.Node, Subjects: in.Subjects.Guards, History: in.History, CheckHost: host.Check}
	for _, r := range in.Accepted {
		node.Accepted = append(node.Accepted, admission.Documents{Config: r.Config, Digest: r.Digest})
	}
	return node, admission.Documents{Config: in.Parsed.Config, Digest: in.Parsed.Digest}
}

// withoutContainers undoes round.RuntimePods.AddTo.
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
func misfits(in round.Inputs) []record.Problem {
	if in.Facts == nil { // nothing is known about the host
		return nil
	}
	return hostfit.Problems(hostfit.Check(in.Revision.Config, in.Node, *in.Facts))
}

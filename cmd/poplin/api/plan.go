package api

import (
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/admission/history"
	"github.com/poplin-net/poplin/cmd/poplin/planner"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// Plan lists the changes that a node would make.
type Plan struct {
	APIVersion string `json:"apiVersion"`
	Kind       string `json:"kind"` // Plan
	Node       string `json:"node"` // "" if only two revisions are compared
	// Revision is the planned revision, From the current one.
	Revision string `json:"revision"`
	From     string `json:"from,omitempty"`
	// Consequences are the effects on the cluster, the most important first.
	Consequences []planner.Consequence `json:"consequences,omitempty"`
	Operations   []Operation           `json:"operations"`
	Summary      reconciler.Summary    `json:"summary"`
	// Errors say what the revision leaves open without asking for that. They fail the plan, although nodes can run it.
	Errors schema.Diagnostics `json:"errors,omitempty"`
	// HeldBack says why the revision must be acknowledged first.
	HeldBack string `json:"heldBack,omitempty"`
	// Rollout says how nodes apply a change in a cluster with spec.rollout: "at once", "on probation" or "forced".
	// A plan against a base has it in every cluster. It is "rolled back" if the change has failed its probation,
	// so that nodes wait for an acknowledgement.
	Rollout string `json:"rollout,omitempty"`
	// Waiting says what the node waits for before it deletes anything. Withheld
	// counts the operations that are not in the plan for that reason.
	Waiting   string           `json:"waiting,omitempty"`
	Withheld  int              `json:"withheld,omitempty"`
	Conflicts []record.Problem `json:"conflicts,omitempty"`
	Problems  []record.Problem `json:"problems,omitempty"`
	Notes     []string         `json:"notes,omitempty"`
	// OpenConnections are those of all nodes that the policies of the revision would deny if they were
	// made again. Only a running daemon knows them.
	OpenConnections []OpenConnection `json:"openConnections,omitempty"`
}

// InSync reports whether it is known that nothing changes, on this node or on
// others.
func (p Plan) InSync() bool {
	return len(p.Operations)+len(p.Consequences) == 0 && p.Waiting == ""
}

// Operation is one operation of a plan.
type Operation struct {
	Verb   string `json:"verb"`
	Kind   string `json:"kind"`
	Key    string `json:"key"`
	Before string `json:"before,omitempty"`
	After  string `json:"after,omitempty"`
	Cause  string `json:"cause"`
	Group  string `json:"group"`
	Origin Origin `json:"origin"`
}

// Origin is the place in the documents that an object comes from.
type Origin struct {
	File     string `json:"file,omitempty"`
	Line     int    `json:"line,omitempty"`
	Revision string `json:"revision,omitempty"`
}

// Operations converts a plan to its API form.
func Operations(plan reconciler.Plan) []Operation {
	out := make([]Operation, len(plan))
	for i, op := range plan {
		out[i] = Operation{
			Verb: op.Verb.String(), Kind: op.Object().Kind().String(), Key: op.Object().Key().String(),
			Before: text(op.Before), After: text(op.After), Cause: string(op.Cause), Group: op.Group,
			Origin: Origin(op.Origin),
		}
	}
	return out
}

func text(o reconciler.Object) string {
	if o == nil {
		return ""
	}
	return o.String()
}

// State is everything that is needed to plan for a node on another host.
type State struct {
	APIVersion string `json:"apiVersion"`
	Kind       string `json:"kind"` // State
	// Time is when `poplin state` wrote the file.
	Time time.Time `json:"time,omitzero"`
	// Documents are those that the node follows.
	Documents Tree           `json:"documents"`
	Inputs    planner.Inputs `json:"inputs"`
	Observed  object.Saved   `json:"observed"`
	// History lets a plan recognize reverts.
	History history.Log `json:"history,omitempty"`
	// Confirmed is set while Documents are on probation. Candidate is a revision that waits for its
	// probation, or has failed it.
	Confirmed *Tree `json:"confirmed,omitempty"`
	Candidate *Tree `json:"candidate,omitempty"`
	// RevokedClients are still in the confirmed documents, but a later revision has removed them.
	RevokedClients []string `json:"revokedClients,omitempty"`
}

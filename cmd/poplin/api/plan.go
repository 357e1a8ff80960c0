package api

import (
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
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
	Consequences []Consequence `json:"consequences,omitempty"`
	// Connections are those that end or begin. Consequences has them in fewer words.
	Connections []ConnectionChange `json:"connections,omitempty"`
	Operations  []Operation        `json:"operations"`
	Summary     reconciler.Summary `json:"summary"`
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

// Consequence is an effect of a revision on the cluster.
type Consequence struct {
	What string `json:"what"`
	// Names has the documents whose number is in What.
	Names []string `json:"names,omitempty"`
	// Setting is the field below spec of the Cluster that changes from Before to After, or "".
	Setting string `json:"setting,omitempty"`
	Before  string `json:"before,omitempty"`
	After   string `json:"after,omitempty"`
	// Access is set for effects of NetworkPolicy: "dns", "lost", "gained", "isolation", "opened" or "unmatched".
	Access string `json:"access,omitempty"`
	// Project is set for the effects on a Project.
	Project *ProjectChange `json:"project,omitempty"`
	// Omitted is the number of consequences that this one stands for, or 0.
	Omitted  int      `json:"omitted,omitempty"`
	Severity Severity `json:"severity,omitempty"`
}

// Severity says how much attention a Consequence needs.
type Severity string

// The severities, the worst first.
const (
	Harmful Severity = "harmful" // an address, a port, access, a pod or a node goes away
	Warning Severity = "warning" // traffic takes another path, has fewer endpoints, or is newly allowed
	Info    Severity = "info"
)

// ProjectChange is what happens to a Project on some nodes.
type ProjectChange struct {
	Name string `json:"name"` // NAMESPACE/NAME
	// Action is "added", "changed", "removed", "renamed", or "unknown" if its files could not be compared.
	Action string   `json:"action"`
	Nodes  []string `json:"nodes,omitempty"`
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

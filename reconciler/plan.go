package reconciler

import "fmt"

// Verb is the type of an operation.
type Verb uint8

// The verbs, from the host's point of view: Add creates an object there.
const (
	Add Verb = iota + 1
	Change
	Delete
)

// String returns the verb as in the JSON form.
func (v Verb) String() string { return [...]string{"", "add", "change", "delete"}[v] }

// Sign returns the character that stands for the verb in plans: +, ~ or -.
func (v Verb) Sign() string { return [...]string{" ", "+", "~", "-"}[v] }

// Cause says why an operation is needed.
type Cause string

// The causes.
const (
	CauseStart      Cause = "start"      // the first round of a daemon
	CauseConfig     Cause = "config"     // the documents changed
	CauseMembership Cause = "membership" // a peer, a subnet claim or a pod on another node changed
	CauseHealth     Cause = "health"     // an endpoint's readiness changed
	CauseHost       Cause = "host"       // the underlay's link, MTU or address changed
	CauseDrift      Cause = "drift"      // another program changed a managed object
)

// Op is one operation of a plan.
type Op struct {
	Verb   Verb
	Before Object // nil for Add
	After  Object // nil for Delete
	// Group is the name of the group that has the object, or last had it.
	Group  string
	Origin Origin
	Cause  Cause
}

// Object returns the object that the operation is about: After, or Before for
// a deletion.
func (o Op) Object() Object {
	if o.After != nil {
		return o.After
	}
	return o.Before
}

// String returns the operation as a line for logs and goldens.
func (o Op) String() string {
	if o.Verb == Change {
		return fmt.Sprintf("~ %s → %s", o.Before, o.After)
	}
	return o.Verb.Sign() + " " + o.Object().String()
}

// Plan is a list of operations in the order in which they can be applied: adds
// and changes in dependency order, then deletes in reverse. WireGuard clients are
// deleted before all that, and added after it.
type Plan []Op

// Summary has the number of operations in a plan by verb.
type Summary struct {
	Add       int `json:"add"`
	Change    int `json:"change"`
	Delete    int `json:"delete"`
	Unchanged int `json:"unchanged"`
}

// Summary counts the operations. Unchanged counts the other objects of desired.
func (p Plan) Summary(desired State) Summary {
	var s Summary
	for _, op := range p {
		switch op.Verb {
		case Add:
			s.Add++
		case Change:
			s.Change++
		case Delete:
			s.Delete++
		}
	}
	s.Unchanged = desired.Len() - s.Add - s.Change
	return s
}

// Attribute sets the cause of each operation in plan, and the group and origin
// of deletions. before and after are the desired states of the last round and of
// this one; cause is why they differ. An operation on an object whose desired
// value did not change is drift. If first is set, there was no last round and
// every cause is CauseStart.
//
// Attribute modifies plan in place and returns it.
func Attribute(plan Plan, before, after State, cause Cause, first bool) Plan {
	if len(plan) == 0 {
		return plan
	}
	type owned struct {
		group  *Group
		object Object
	}
	old := map[Key]owned{}
	for _, g := range unshared(before, after) {
		for _, o := range g.Objects {
			old[o.Key()] = owned{g, o}
		}
	}
	for i := range plan {
		op := &plan[i]
		previous, found := owned{}, false
		if len(old) > 0 { // a key costs an allocation
			previous, found = old[op.Object().Key()]
		}
		if op.After == nil && found {
			op.Group, op.Origin = previous.group.Name, previous.group.Origin
		}
		switch {
		case first:
			op.Cause = CauseStart
		case found && previous.object == op.After:
			op.Cause = CauseDrift
		case !found && unchangedGroup(before, after, op):
			op.Cause = CauseDrift
		default:
			op.Cause = cause
		}
	}
	return plan
}

// unchangedGroup reports whether the desired states agree on the operation's
// object: its group is the same in both, or neither has the object.
func unchangedGroup(before, after State, op *Op) bool {
	if op.Group == "" {
		return true
	}
	g := after.Group(op.Group)
	return g != nil && g == before.Group(op.Group)
}

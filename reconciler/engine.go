package reconciler

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// Desired is the state that a round works towards.
type Desired struct {
	State State
	// Cause says why State differs from that of the last round.
	Cause Cause
	// Complete says that all inputs of State are known. Until then nothing is
	// deleted or redirected.
	Complete bool
}

// Round is the result of one round.
type Round struct {
	Plan      Plan // the operations of all passes
	Desired   Desired
	Conflicts []Conflict
	Withheld  int             // operations postponed because Desired is not complete
	Err       error           // joined; nil: the host matches except for Withheld and Conflicts
	Failed    map[Target]bool // the targets that could not apply their operations
	Started   time.Time
	Took      time.Duration
	// Applied is when the first pass finished; zero if it had nothing to do.
	// Later passes verify and repair.
	Applied time.Time

	// Verified says that the round ended with an observation, also if operations failed. Only
	// then are the fields below set.
	Verified bool
	// Done has the operations of Plan that took effect.
	Done Plan
	// Pending has the operations that are left because of Failures and Conflicts.
	Pending Plan
	// Failures has one entry for each object that could not be applied.
	Failures []Failure
}

// Settled reports whether the host matches the desired state completely.
func (r Round) Settled() bool { return r.Err == nil && r.Withheld == 0 && len(r.Conflicts) == 0 }

// Finished reports whether the round has left no operation on objects of a kind undone.
func (r Round) Finished(kind Kind) bool {
	return r.Verified && !slices.ContainsFunc(r.Pending, func(op Op) bool { return op.Object().Kind() == kind })
}

// Engine brings targets to a desired state. It remembers the last desired state
// that was reached, only to explain why an operation is needed. An Engine must
// not be used concurrently.
type Engine struct {
	targets []Target
	shares  []*Share // one for each target, in the same order
	last    State
	ran     bool
	// pending has the objects that the last round withheld or could not apply.
	// A later operation on them is not drift.
	pending  map[Key]bool
	failures []Failure // of the last round
	retry    retry
}

// NewEngine returns an engine for targets, which must be in the order of their
// kinds. No two targets may have a kind in common.
func NewEngine(targets ...Target) *Engine {
	e := &Engine{targets: targets}
	for _, t := range targets {
		e.shares = append(e.shares, NewShare(t.Kinds()...))
	}
	return e
}

// Fork returns a copy of e whose Plan can be called while e goes on with its rounds. The copy has no targets.
func (e *Engine) Fork() *Engine { return &Engine{last: e.last, ran: e.ran, pending: e.pending} }

// Observe reads all targets.
func (e *Engine) Observe(ctx context.Context) (Observation, error) {
	return Observe(ctx, e.targets...)
}

// Observe merges the observations of several observers.
func Observe[O Observer](ctx context.Context, observers ...O) (Observation, error) {
	var all Observation
	states := make([]State, 0, len(observers))
	for _, o := range observers {
		observation, err := o.Observe(ctx)
		if err != nil {
			return Observation{}, fmt.Errorf("observing %v: %w", o.Kinds(), err)
		}
		states = append(states, observation.State)
		all.Conflicts = append(all.Conflicts, observation.Conflicts...)
	}
	all.State = Join(states...)
	return all, nil
}

// Plan returns the full difference between the observed and the desired state,
// including operations that a round would withhold or skip because of a conflict.
func (e *Engine) Plan(observed Observation, desired Desired) Plan {
	plan := Diff(observed.State, desired.State)
	plan = Attribute(plan, e.last, desired.State, desired.Cause, !e.ran)
	for i := range plan {
		switch op := &plan[i]; {
		case op.Cause != CauseDrift:
		case e.pending[op.Object().Key()]:
			op.Cause = desired.Cause
		case op.Object().Kind() == KindHairpin: // each new container needs it
			op.Cause = CauseHost
		}
	}
	return plan
}

// adopter is implemented by targets that remember groups.
type adopter interface {
	// Adopt says that the last observation had exactly the objects of desired.
	Adopt(desired State)
}

// offerGroups passes the desired groups to each target that has no operations left. Otherwise a target
// learns them only with a plan, and after a restart without one every round would compare all objects.
func (e *Engine) offerGroups(remaining Plan, desired State) {
	for i, t := range e.targets {
		differs := func(op Op) bool { return e.shares[i].includes(op.Object()) }
		if a, ok := t.(adopter); ok && !slices.ContainsFunc(remaining, differs) {
			a.Adopt(e.shares[i].Select(desired))
		}
	}
}

// keys returns the keys of the objects in a plan.
func keys(plan Plan) map[Key]bool {
	out := map[Key]bool{}
	for _, op := range plan {
		out[op.Object().Key()] = true
	}
	return out
}

// targetIndex returns the index of the target of an operation, or -1.
func (e *Engine) targetIndex(op Op) int {
	return slices.IndexFunc(e.shares, func(s *Share) bool { return s.includes(op.Object()) })
}

// grant is implemented by objects that may give access to something.
type grant interface{ Grants() bool }

// Withhold removes the operations that must wait until desired is complete, and
// counts them. These are deletions, except those that are part of a replacement,
// and operations that redirect packets: changing a Director, or adding one that
// overrides another. Other additions and repairs remain, so that a rebooted host
// gets its network back at once. Operations on a grant never wait.
func Withhold(plan Plan, complete bool) (Plan, int) {
	if complete {
		return plan, 0
	}
	undeleted := map[Key]bool{}
	for _, op := range plan {
		if op.Verb == Delete {
			undeleted[op.Before.Key()] = true
		}
	}
	kept := make(Plan, 0, len(plan))
	for i, op := range plan {
		if g, ok := op.Object().(grant); ok && g.Grants() {
			kept = append(kept, op)
			continue
		}

		keep := false
		director, directs := op.After.(Director)
		switch op.Verb {
		case Add:
			keep = !directs || !undeleted[director.Overrides()]
		case Change:
			keep = !directs
		case Delete:
			keep = i+1 < len(plan) && plan[i+1].Verb == Add && plan[i+1].After.Key() == op.Before.Key()
		}
		if keep {
			kept = append(kept, op)
		}
	}
	return kept, len(plan) - len(kept)
}

// Blocking returns the conflicts that prevent operations of a plan.
func Blocking(plan Plan, conflicts []Conflict) []Conflict {
	_, blocking := dropConflicts(plan, conflicts)
	return blocking
}

// dropConflicts removes operations on objects that belong to another program,
// and on objects that need them. It returns only the conflicts that affect the
// plan.
func dropConflicts(plan Plan, conflicts []Conflict) (Plan, []Conflict) {
	if len(conflicts) == 0 {
		return plan, nil
	}
	affected, foreign := map[Key]bool{}, map[Key]bool{}
	for _, c := range conflicts {
		affected[c.Key], foreign[c.Key] = true, true
	}
	blocking := map[Key]bool{}
	kept := make(Plan, 0, len(plan))
	for _, op := range plan {
		o := op.Object()
		if !blocked(o, affected) || precedence(op) < 0 { // a client is revoked even if its table is foreign
			kept = append(kept, op)
			continue
		}
		blocking[o.Key()] = foreign[o.Key()]
		block(o, affected)
	}
	return kept, slices.DeleteFunc(slices.Clone(conflicts), func(c Conflict) bool { return !blocking[c.Key] })
}

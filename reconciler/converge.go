package reconciler

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/poplin-net/poplin/schema/wake"
)

const (
	// maxPasses limits how often an attempt observes and applies. A second pass is normal: the
	// kernel removes a link's addresses and routes when the link is recreated.
	maxPasses = 4
	// maxSplits and maxSearchTime limit the search for the operations that fail a transaction.
	maxSplits     = 64
	maxSearchTime = 10 * time.Second
	// slowRetry is the duration from which failed operations are not tried in every round.
	slowRetry = 500 * time.Millisecond
)

// Converge runs one round: it observes, plans and applies until only operations are left that
// fail, or that depend on one that fails. It calls computeDesired once, with the first observation.
//
// The first attempt leaves out what failed in the last round, so that a known fault does not
// disturb the transactions of other objects. A second attempt tries all that has failed, except
// for conflicts that this round has found: they are its error.
func (e *Engine) Converge(ctx context.Context, computeDesired func(Observation) (Desired, error)) (round Round) {
	round.Started = time.Now()
	defer func() { round.Took = time.Since(round.Started) }()

	observed, err := e.Observe(ctx)
	if err == nil {
		round.Desired, err = computeDesired(observed)
	}
	if err != nil {
		round.Err = err
		return round
	}

	a := &attempt{engine: e, round: &round, observed: observed, failures: newFailures(e.failures)}
	err = a.run(ctx)
	if err == nil && len(a.failures.list) > 0 && e.retry.isDue(a.remaining) {
		a = &attempt{engine: e, round: &round, observed: a.observed, failures: newFailures(a.failures.newConflicts(e.failures))}
		err = a.run(ctx)
		e.retry = retry{plan: a.remaining, took: time.Since(a.started), next: wake.NextRun(a.started)}
	}

	round.Err = errors.Join(err, a.err, a.failures.join())
	round.Failed = map[Target]bool{}
	for _, f := range a.failures.list {
		if i := e.targetIndex(f.Op); i >= 0 {
			round.Failed[e.targets[i]] = true
		}
	}

	if err == nil {
		a.recordOutcome()
	}
	return round
}

// retry is the last attempt at operations that had failed.
type retry struct {
	plan Plan // what it has left
	took time.Duration
	next time.Time // earliest time of the next attempt, if this one was slow
}

// isDue reports whether to try operations again. With 10,000 services, reading nftables after a
// failure takes seconds. Such retries get at most 5 % of the time, unless the operations have changed.
func (r retry) isDue(plan Plan) bool {
	return r.took < slowRetry || time.Now().After(r.next) ||
		!slices.EqualFunc(plan, r.plan, func(a, b Op) bool { return a.Before == b.Before && a.After == b.After })
}

// attempt tries each operation until it has taken effect or failed.
type attempt struct {
	engine    *Engine
	round     *Round
	observed  Observation
	failures  *failures
	remaining Plan  // the difference between observed and the desired state
	err       error // errors of targets that belong to no operation
	splits    int
	started   time.Time

	passFailed bool // a target has returned an error in this pass
}

// run runs passes until nothing is left to try. It fails only if the host cannot be observed.
func (a *attempt) run(ctx context.Context) (err error) {
	round := a.round
	a.started = time.Now()

	for pass := 1; ; pass++ {
		a.remaining = a.engine.Plan(a.observed, round.Desired)

		var allowed Plan
		allowed, round.Withheld = Withhold(a.remaining, round.Desired.Complete)
		allowed, round.Conflicts = dropConflicts(allowed, a.observed.Conflicts)
		allowed = a.failures.skipDependants(allowed)
		if pass > maxPasses {
			allowed = a.giveUp(allowed, pass)
		}
		if len(allowed) == 0 {
			return nil
		}

		if len(round.Plan) > 0 {
			// Repairing what the first pass removed together with a link is not drift.
			for i := range allowed {
				allowed[i].Cause = round.Plan[0].Cause
			}
		}

		round.Plan = append(round.Plan, a.applyPass(ctx, allowed)...)
		if round.Applied.IsZero() {
			round.Applied = time.Now()
		}

		if a.observed, err = a.engine.Observe(ctx); err != nil {
			return err
		}
	}
}

// giveUp records the operations of a pass beyond maxPasses as failed, and returns the rest. Those that come last get one
// more pass, because they may have waited in all others; see applyPass.
func (a *attempt) giveUp(plan Plan, pass int) Plan {
	for _, op := range plan {
		if precedence(op) <= 0 || pass > maxPasses+1 {
			a.failures.add(op, fmt.Errorf("after %d passes the host still differs", maxPasses))
		}
	}
	return a.failures.skipDependants(plan)
}

// applyPass applies a plan, and returns the part that it has tried.
//
// After an error, the operations that come last (see precedence) wait for the next pass. A failed transaction takes more
// with it than its error names, and only the next observation shows whether the rules of a client are in place.
func (a *attempt) applyPass(ctx context.Context, plan Plan) Plan {
	last := len(plan)
	for last > 0 && precedence(plan[last-1]) > 0 {
		last--
	}

	a.passFailed = false
	a.apply(ctx, plan[:last])
	if a.passFailed {
		return plan[:last]
	}

	a.apply(ctx, plan[last:])
	return plan
}

// apply passes consecutive operations of the same target to it in one call.
func (a *attempt) apply(ctx context.Context, plan Plan) {
	for len(plan) > 0 {
		target, n := a.engine.targetIndex(plan[0]), 1
		if target < 0 {
			a.failures.add(plan[0], errors.New("no target for this kind"))
			plan = plan[1:]
			continue
		}

		for n < len(plan) && a.engine.shares[target].includes(plan[n].Object()) {
			n++
		}
		a.applyBatch(ctx, target, plan[:n])
		plan = plan[n:]
	}
}

// applyBatch applies operations of one target. If an error names no operation, as those of
// transactions do, it finds the operation by bisection.
func (a *attempt) applyBatch(ctx context.Context, target int, batch Plan) {
	if batch = a.failures.skipDependants(batch); len(batch) == 0 {
		return
	}

	desired := a.engine.shares[target].Select(a.round.Desired.State)
	err := a.engine.targets[target].Apply(ctx, batch, desired)
	a.passFailed = a.passFailed || err != nil
	if err = a.failures.addNamed(err); err == nil {
		return
	}

	batch = a.stillNeeded(ctx, target, batch)
	first, second := halve(batch)
	switch {
	case len(batch) == 0:
		a.err = errors.Join(a.err, err)
	case len(first) == 0 || a.splits >= maxSplits || time.Since(a.started) > maxSearchTime || ctx.Err() != nil:
		a.failures.addAsOne(batch, err)
	case a.splits == 0: // after a transient error it stays one transaction
		a.splits++
		a.applyBatch(ctx, target, batch)
	default:
		a.splits++
		a.applyBatch(ctx, target, first)
		a.applyBatch(ctx, target, a.stillNeeded(ctx, target, second))
	}
}

// stillNeeded returns the operations of a batch that have neither taken effect nor failed.
func (a *attempt) stillNeeded(ctx context.Context, target int, batch Plan) Plan {
	observed, err := a.engine.targets[target].Observe(ctx)
	if err != nil {
		return nil // the observation after the pass reports it
	}

	differs := keys(Diff(observed.State, a.engine.shares[target].Select(a.round.Desired.State)))
	return a.failures.skipDependants(slices.DeleteFunc(slices.Clone(batch), func(op Op) bool { return !differs[op.Object().Key()] }))
}

// recordOutcome records in the round and in the engine which operations took effect.
func (a *attempt) recordOutcome() {
	round, e := a.round, a.engine

	e.last = round.Desired.State
	e.ran = true
	e.pending = keys(a.remaining)
	e.failures = a.failures.list

	e.offerGroups(a.remaining, round.Desired.State)

	round.Verified = true
	round.Failures = a.failures.list
	round.Pending, _ = Withhold(a.remaining, round.Desired.Complete)
	round.Done = round.Plan
	if len(round.Failures) == 0 {
		return
	}

	// The operations of a failed transaction are in the plan of the next pass, too.
	seen := map[Op]bool{}
	round.Done = slices.DeleteFunc(slices.Clone(round.Plan), func(op Op) bool {
		change := Op{Before: op.Before, After: op.After}
		repeated := seen[change]
		seen[change] = true
		return repeated || e.pending[op.Object().Key()]
	})
}

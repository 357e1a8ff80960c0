package reconciler_test

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// transactional refuses a whole plan with a bad object, without naming that, as nftables does.
type transactional struct {
	*reconciler.Memory
	bad     map[reconciler.Key]bool
	commits int
}

func (x *transactional) Apply(ctx context.Context, plan reconciler.Plan, desired reconciler.State) error {
	if slices.ContainsFunc(plan, func(op reconciler.Op) bool { return x.bad[op.Object().Key()] }) {
		return errors.New("invalid argument")
	}
	x.commits++
	return x.Memory.Apply(ctx, plan, desired)
}

func stateOf(objects ...reconciler.Object) reconciler.State {
	return reconciler.NewState(&reconciler.Group{Name: "host", Objects: objects})
}

// TestFailedTransactionIsDivided runs on the clock of synctest, because the engine postpones slow retries.
func TestFailedTransactionIsDivided(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) { rapid.SyncTest(t, divideFailedTransaction) })
}

func divideFailedTransaction(t *rapid.T) {
	var all []reconciler.Object
	for port := range uint16(60) {
		all = append(all, object.Element{Family: schema.IPv4, Set: object.SetServices, Port: port})
	}

	host := &transactional{Memory: reconciler.NewMemory(reconciler.KindElement), bad: map[reconciler.Key]bool{}}
	for _, o := range rapid.SliceOfN(rapid.SampledFrom(all[:30]), 1, 5).Draw(t, "bad") {
		host.bad[o.Key()] = true
	}

	engine := reconciler.NewEngine(host)
	r := engine.Converge(t.Context(), desiredFunc(stateOf(all[:30]...), true))
	if n := len(host.bad); r.Err == nil || len(r.Failures) != n || len(r.Pending) != n || len(r.Done) != 30-n {
		t.Fatalf("%d done, pending %v: %v", len(r.Done), r.Pending, r.Err)
	}

	// Later changes are one transaction again.
	host.commits = 0
	r = engine.Converge(t.Context(), desiredFunc(stateOf(all...), true))
	if host.commits != 1 || len(r.Done) != 30 || len(r.Failures) != len(host.bad) {
		t.Fatalf("%d commits, %d done: %v", host.commits, len(r.Done), r.Err)
	}

	// What succeeds at last is not drift.
	clear(host.bad)
	r = engine.Converge(t.Context(), desiredFunc(stateOf(all...), true))
	if !r.Settled() || r.Done[0].Cause == reconciler.CauseDrift {
		t.Fatalf("%+v", r)
	}
}

func TestFailedChangeBlocksNothing(t *testing.T) {
	host := reconciler.NewMemory(reconciler.KindLink)
	host.Put(object.Link{Name: "br", MTU: 1500})
	host.Fail(object.Link{Name: "br"}, errors.New("invalid argument"))

	port := object.Link{Name: "port", Type: object.LinkVeth, Master: "br"}
	r := reconciler.NewEngine(host).Converge(t.Context(), desiredFunc(stateOf(object.Link{Name: "br", MTU: 9000}, port), true))
	if len(r.Done) != 1 || r.Done[0].After != port || len(r.Failures) != 1 {
		t.Errorf("done %v: %v", r.Done, r.Err)
	}
}

// The additions and deletions of nftables are one transaction only if nothing comes between them.
func TestLaterKindsPrecedeTables(t *testing.T) {
	plan := reconciler.Diff(
		stateOf(object.Element{Port: 1}, object.Hairpin{Bridge: "a"}),
		stateOf(object.Element{Port: 2}, object.Hairpin{Bridge: "b"}))
	if plan[1].Object().Kind() != reconciler.KindElement || plan[2].Object().Kind() != reconciler.KindElement {
		t.Error(plan)
	}
}

// frontend returns the objects of a frontend with some endpoints.
func frontend(port uint16, endpoints uint32) []reconciler.Object {
	chain := object.Chain{Family: schema.IPv4, Slots: int(endpoints)}
	e := object.Element{Family: schema.IPv4, Set: object.SetServices, Address: netip.IPv4Unspecified(), Port: port, Chain: chain.Name()}
	out := []reconciler.Object{chain, object.Element{Family: schema.IPv4, Set: object.SetPicks, Slot: endpoints, Chain: chain.Name()}, e}

	e.Set, e.Chain = object.SetEndpoints, ""
	for e.Slot = range endpoints {
		out = append(out, e)
	}
	return out
}

// A frontend that cannot be changed keeps all that it has, and another one changes completely.
func TestFrontendChangesAsAWhole(t *testing.T) {
	for _, endpoints := range []uint32{2, 6} {
		before, after := frontend(80, 3), frontend(80, endpoints)

		for _, op := range reconciler.Diff(stateOf(before...), stateOf(after...)) {
			host := &transactional{Memory: reconciler.NewMemory(reconciler.KindChain, reconciler.KindElement)}
			engine := reconciler.NewEngine(host)
			engine.Converge(t.Context(), desiredFunc(stateOf(slices.Concat(before, frontend(81, 1))...), true))

			host.bad = map[reconciler.Key]bool{op.Object().Key(): true}
			r := engine.Converge(t.Context(), desiredFunc(stateOf(slices.Concat(after, frontend(81, 4))...), true))

			seen, _ := engine.Observe(t.Context())
			has := func(objects []reconciler.Object) bool {
				return !slices.ContainsFunc(reconciler.Diff(seen.State, stateOf(objects...)), func(op reconciler.Op) bool { return op.After != nil })
			}
			if len(r.Failures) != 1 || !has(frontend(81, 4)) || !has(before) && !has(after) {
				t.Errorf("%s fails: done %v: %v", op, r.Done, r.Err)
			}
		}
	}
}

package compile

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// faulty is a target whose transactions and observations can fail.
type faulty struct {
	reconciler.Target
	check      func(reconciler.Plan) error // an error rejects the whole plan
	observeErr error
	conflicts  []reconciler.Conflict
}

func (f *faulty) Apply(ctx context.Context, plan reconciler.Plan, desired reconciler.State) error {
	if f.check != nil {
		if err := f.check(plan); err != nil {
			return err
		}
	}
	return f.Target.Apply(ctx, plan, desired)
}

func (f *faulty) Observe(ctx context.Context) (reconciler.Observation, error) {
	observed, _ := f.Target.Observe(ctx)
	observed.Conflicts = f.conflicts
	return observed, f.observeErr
}

// count returns how many of the target's objects match.
func (f *faulty) count(matches func(reconciler.Object) bool) int {
	observed, _ := f.Target.Observe(context.Background())
	return observed.State.Only(matches).Len()
}

func isSession(o reconciler.Object) bool { return o.Kind() == reconciler.KindWireGuardPeer }

func isClientGuard(o reconciler.Object) bool {
	c, ok := o.(object.Chain)
	return ok && c.Method == object.MethodGuardClients
}

// clientHost has its sessions and its rules in separate targets, as a real one does.
type clientHost struct {
	links, nft *faulty
	engine     *reconciler.Engine
}

// newClientHost returns a dual-stack host that fails the test if it gets a session before both guards.
func newClientHost(t *testing.T) clientHost {
	var kinds []reconciler.Kind
	for kind := reconciler.KindNamespace; kind < reconciler.KindTable; kind++ {
		kinds = append(kinds, kind)
	}

	links := &faulty{Target: reconciler.NewMemory(kinds...)}
	nft := &faulty{Target: reconciler.NewMemory(reconciler.KindTable, reconciler.KindChain, reconciler.KindElement)}
	guards := stateWithClient(t).Only(isClientGuard).Len()

	links.check = func(plan reconciler.Plan) error {
		for _, op := range plan {
			if op.Verb == reconciler.Add && isSession(op.After) && nft.count(isClientGuard) < guards {
				t.Errorf("before its guard: %s", op)
			}
		}
		return nil
	}
	return clientHost{links, nft, reconciler.NewEngine(links, nft)}
}

// converge runs a round, and checks the number of client addresses afterwards.
func (h clientHost) converge(t *testing.T, state reconciler.State, sessions int) reconciler.Round {
	t.Helper()

	round := h.engine.Converge(t.Context(), func(reconciler.Observation) (reconciler.Desired, error) {
		return reconciler.Desired{State: state, Complete: true}, nil
	})
	if got := h.links.count(isSession); got != sessions {
		t.Errorf("%d client addresses, want %d; the round's error: %v", got, sessions, round.Err)
	}
	return round
}

func TestNoClientWhileItsRulesAreUnknown(t *testing.T) {
	h, state := newClientHost(t), stateWithClient(t)
	h.nft.check = func(reconciler.Plan) error {
		h.nft.observeErr = errors.New("unreadable")
		return errors.New("refused")
	}
	h.converge(t, state, 0)

	h.nft.check, h.nft.observeErr = nil, nil
	h.converge(t, state, 2)
}

func TestClientComesAfterAnUnrelatedFailure(t *testing.T) {
	h := newClientHost(t)
	var bad reconciler.Object = object.Element{Family: schema.IPv4, Set: object.SetServices}
	h.nft.Target = refusing{h.nft.Target, func(o reconciler.Object) bool { return o == bad }}

	extra := reconciler.NewState(&reconciler.Group{Name: "bad", Objects: []reconciler.Object{bad}})
	if round := h.converge(t, reconciler.Join(stateWithClient(t), extra), 2); len(round.Failures) != 1 {
		t.Errorf("failures: %v", round.Failures)
	}
}

// TestClientComesAfterManyFailures has a target that names one failure in each pass.
func TestClientComesAfterManyFailures(t *testing.T) {
	h, state := newClientHost(t), stateWithClient(t)
	h.converge(t, state.Only(func(o reconciler.Object) bool { return !isSession(o) }), 0)

	bad := &reconciler.Group{Name: "bad"}
	for i := range 6 {
		bad.Objects = append(bad.Objects, object.File{Path: fmt.Sprint("/bad/", i)})
	}
	h.links.Target = refusing{h.links.Target, func(o reconciler.Object) bool { return slices.Contains(bad.Objects, o) }}

	h.converge(t, reconciler.Join(state, reconciler.NewState(bad)), 2)
}

func TestClientComesOnceAfterATransientFailure(t *testing.T) {
	h := newClientHost(t)
	h.nft.check = func(reconciler.Plan) error {
		h.nft.check = nil
		return errors.New("busy")
	}

	round := h.converge(t, stateWithClient(t), 2)
	added := slices.DeleteFunc(round.Done, func(op reconciler.Op) bool { return !isSession(op.Object()) })
	if round.Err != nil || len(added) != 2 {
		t.Errorf("%v, added: %v", round.Err, added)
	}
}

func TestConflictDelaysNoRevocation(t *testing.T) {
	h, state := newClientHost(t), stateWithClient(t)
	h.converge(t, state, 2)

	for _, f := range []schema.Family{schema.IPv4, schema.IPv6} {
		h.nft.conflicts = append(h.nft.conflicts, reconciler.Conflict{Key: object.Table{Family: f}.Key()})
	}
	h.converge(t, state.Only(func(o reconciler.Object) bool { return !isSession(o) }), 0)
	h.converge(t, state, 0) // no client comes meanwhile
}

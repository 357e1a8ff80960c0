package nft

import (
	"context"
	"errors"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/hosttest"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

func TestApplyRandomStates(t *testing.T) {
	t.Parallel()
	n := newNetns(t)
	x := target(t, n)
	r := rand.New(rand.NewPCG(1, 2))
	states := []reconciler.State{{}}
	for range 12 {
		states = append(states, randomState(r))
	}
	for i := range 60 {
		want := states[r.IntN(len(states))]
		applyState(t, x, want)
		expect(t, n, x, want)
		if i%3 == 0 { // as after a restart
			x = target(t, n)
		}
	}
}

func TestObserveReturnsAppliedGroups(t *testing.T) {
	hosttest.Need(t, "nft")
	n := newNetns(t)
	x := target(t, n)
	a := service{name: "a", address: netip.MustParseAddr("10.96.0.1"), protocol: schema.TCP, port: 80, targets: []netip.AddrPort{netip.MustParseAddrPort("10.244.1.2:80")}}
	b := a
	b.name, b.port = "b", 81
	want := state(host(map[object.SetName][]string{object.SetPodRanges: {"10.244.0.0/16"}}), a, b)
	applyState(t, x, want)
	same := func(names ...string) {
		t.Helper()
		got := observe(t, x).State
		for g := range want.Groups() {
			if (got.Group(g.Name) == g) != strings.Contains(strings.Join(names, ","), g.Name) {
				t.Errorf("group %q: %v", g.Name, got.Group(g.Name))
			}
		}
	}
	same("host", "chains", "service a", "service b")
	n.run(`nft delete element ip poplin services '{ 10.96.0.1 . tcp . 81 }'`)
	same("host", "chains", "service a")
	applyState(t, x, want)
	same("host", "chains", "service a", "service b")
}

// TestOverlappingRange replaces a range with one that overlaps it, which the
// kernel rejects. The engine withholds the deletion of the old one while the
// desired state is incomplete.
func TestOverlappingRange(t *testing.T) {
	n := newNetns(t)
	x := target(t, n)
	for _, prefixes := range [][]string{
		{"10.244.0.0/16"}, {"10.244.1.0/24"}, {"10.244.1.0/24", "10.244.2.0/24"}, {"10.0.0.0/8"}, {"10.244.2.0/24", "10.244.3.0/24"},
	} {
		want := state(host(map[object.SetName][]string{object.SetMasqueradeExclude: prefixes, object.SetServiceRanges: prefixes}))
		plan := reconciler.Diff(observe(t, x).State, want)
		plan = slices.DeleteFunc(plan, func(op reconciler.Op) bool { return op.Verb == reconciler.Delete })
		if err := x.Apply(context.Background(), plan, want); err != nil {
			t.Fatalf("%v: %v", prefixes, err)
		}
		expect(t, n, x, want)
	}
}

func TestApplyIsIdempotent(t *testing.T) {
	hosttest.Need(t, "nft")
	n := newNetns(t)
	x := target(t, n)
	s := service{name: "a", address: netip.MustParseAddr("10.96.0.1"), protocol: schema.TCP, port: 80, targets: []netip.AddrPort{netip.MustParseAddrPort("10.244.1.2:80"), netip.MustParseAddrPort("10.244.1.3:80")}}
	full := state(host(nil), s)
	less := s
	less.targets = s.targets[:1]
	fewer := state(host(nil), less)
	applyState(t, x, full)

	plan := reconciler.Diff(full, fewer)
	n.run(`nft delete element ip poplin endpoints '{ 10.96.0.1 . tcp . 80 . 0x00000001 }'`)
	if err := x.Apply(context.Background(), plan, fewer); err != nil {
		t.Fatal(err)
	}
	expect(t, n, x, fewer)

	plan = reconciler.Diff(fewer, full)
	if err := target(t, n).Apply(context.Background(), plan, full); err != nil {
		t.Fatal(err)
	}
	if err := x.Apply(context.Background(), plan, full); err != nil {
		t.Fatal(err)
	}
	expect(t, n, x, full)
}

// TestIncompletePlan applies plans like those of an engine that omits deletions
// while the desired state is incomplete.
func TestIncompletePlan(t *testing.T) {
	n := newNetns(t)
	x := target(t, n)
	a := service{name: "a", address: netip.MustParseAddr("10.96.0.1"), protocol: schema.TCP, port: 80}
	b := a
	b.name, b.port = "b", 81
	both, before, after := state(host(nil), a, b), state(host(nil), a), state(host(nil), b)
	applyState(t, x, before)
	var additions reconciler.Plan
	for _, op := range reconciler.Diff(observe(t, x).State, after) {
		if op.Verb == reconciler.Add {
			additions = append(additions, op)
		}
	}
	if err := x.Apply(context.Background(), additions, after); err != nil {
		t.Fatal(err)
	}
	expect(t, n, x, both)
}

func TestForeignTable(t *testing.T) {
	hosttest.Need(t, "nft")
	n := newNetns(t)
	n.run("nft add table ip poplin; nft add chain ip poplin mine; nft add set ip poplin services '{ type ipv4_addr; }'")
	before := n.run("nft -a list table ip poplin")
	x := target(t, n)
	o := observe(t, x)
	if len(o.Conflicts) != 1 || o.Conflicts[0].Key != (object.Table{Family: schema.IPv4}) || o.State.Len() != 0 {
		t.Fatalf("observed %v", o)
	}
	want := state(host(nil))
	err := x.Apply(context.Background(), reconciler.Diff(o.State, want), want)
	if conflict := new(reconciler.ConflictError); !errors.As(err, &conflict) {
		t.Fatalf("applied: %v", err)
	}
	// Like the engine, apply the operations of the other family.
	var rest reconciler.Plan
	for _, op := range reconciler.Diff(o.State, want) {
		if object.TableFamily(op.Object()) == schema.IPv6 {
			rest = append(rest, op)
		}
	}
	if err := x.Apply(context.Background(), rest, want); err != nil {
		t.Fatal(err)
	}
	n.run("nft list chain ip6 poplin " + ruleset.MarkerName())
	if err := x.Cleanup(context.Background()); err != nil {
		t.Fatal(err)
	}
	if got := n.run("nft -a list table ip poplin"); got != before {
		t.Errorf("the foreign table became %s", got)
	}
	if got := n.run("nft list tables"); strings.Contains(got, "ip6") {
		t.Errorf("not deleted: %s", got)
	}
	// After its deletion there is no conflict.
	n.run("nft delete table ip poplin")
	applyState(t, x, want)
	expect(t, n, x, want)
}

// TestLateForeignTable checks that a foreign table survives even if it appears
// after the tables were read.
func TestLateForeignTable(t *testing.T) {
	hosttest.Need(t, "nft")
	n := newNetns(t)
	x := target(t, n)
	want := state(host(nil))
	plan := reconciler.Diff(observe(t, x).State, want)
	n.run("nft add table ip poplin; nft add chain ip poplin mine")
	err := x.Apply(context.Background(), plan, want)
	if conflict := new(reconciler.ConflictError); !errors.As(err, &conflict) {
		t.Fatalf("applied: %v", err)
	}
	n.run("nft list chain ip poplin mine")
}

func TestInvalidObjectsAreNotSent(t *testing.T) {
	hosttest.Need(t, "nft")
	n := newNetns(t)
	x := target(t, n)
	good := object.NewTable(schema.IPv4)
	bad := object.Element{Family: schema.IPv4, Set: "nonsense"}
	want := reconciler.NewState(&reconciler.Group{Name: "a", Objects: []reconciler.Object{good, bad}})
	err := x.Apply(context.Background(), reconciler.Diff(observe(t, x).State, want), want)
	if op := new(reconciler.OpError); !errors.As(err, &op) || op.Op.After != bad {
		t.Errorf("applied: %v", err)
	}
	if got := n.run("nft list ruleset"); got != "" {
		t.Errorf("the ruleset is not empty: %s", got)
	}
}

// TestChainsAreCreatedFirst checks the order, because a packet may see the
// elements of a commit before its chains; see split.
func TestChainsAreCreatedFirst(t *testing.T) {
	before, after := serviceState(2, 3), serviceState(2, 5)
	steps := split(reconciler.Diff(before, after), before)
	if len(steps) != 4 {
		t.Fatalf("%d transactions", len(steps))
	}
	for i, want := range []struct{ chains, sets, remove int }{{1, 0, 0}, {0, 3, 0}, {0, 1, 0}, {0, 0, 1}} {
		if x := steps[i]; len(x.chains) != want.chains || len(x.sets) != want.sets || len(x.remove) != want.remove {
			t.Errorf("transaction %d: %d chains created, %d sets changed, %d chains deleted; want %v", i, len(x.chains), len(x.sets), len(x.remove), want)
		}
	}
}

// TestNumbersInAllTransactions checks that between transactions every frontend
// finds the chain for its number.
func TestNumbersInAllTransactions(t *testing.T) {
	before, after := serviceState(4000, 5), serviceState(4000, 9)
	steps := split(reconciler.Diff(before, after), before)
	picks := tableSet{schema.IPv4, object.SetPicks}
	var made, gone []int
	for i, x := range steps {
		if s := x.sets[picks]; s != nil && len(s.add) > 0 {
			made = append(made, i)
		}
		if s := x.sets[picks]; s != nil && len(s.remove) > 0 {
			gone = append(gone, i)
		}
	}
	if len(steps) != 4 || !slices.Equal(made, []int{1}) || !slices.Equal(gone, []int{len(steps) - 2}) {
		t.Errorf("of %d transactions, %v add numbers and %v delete them", len(steps), made, gone)
	}
}

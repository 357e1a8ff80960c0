package nft

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/hosttest"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// enforcing returns services with a policy.
func enforcing() reconciler.State {
	g := &reconciler.Group{Name: "policies", Objects: everyPolicyElement(schema.IPv4, "10.244.1.2", "10.244.1.0/24")}
	return reconciler.Join(web(), reconciler.NewState(g, sourceRanges("a", manyRanges(3)...)))
}

// protectingTarget returns a target that may own its tables.
func protectingTarget(t *testing.T, n *netns) *Target {
	t.Helper()
	hosttest.Need(t, "nft")
	if !supportsProtection(n.fd) {
		t.Skip("tables have owners from Linux 6.9")
	}

	x := target(t, n)
	x.AllowProtection(true)
	return x
}

// expectOwned fails unless other programs are locked out of all tables, or of none.
func expectOwned(t *testing.T, n *netns, want bool) {
	t.Helper()
	for _, f := range schema.Families() {
		if _, err := n.try("nft -c delete table " + f.NFT() + " poplin"); (err != nil) != want {
			t.Fatalf("table %s should be owned: %t, but its deletion returns %v", f.NFT(), want, err)
		}
	}
}

// TestFlushKeepsPolicies does not run in parallel. A child of another test would hold a copy of a closed socket until its exec, and that
// socket would own the tables for so long.
func TestFlushKeepsPolicies(t *testing.T) {
	n := newNetns(t)
	x, want := protectingTarget(t, n), enforcing()
	applyState(t, x, want)
	n.run("nft flush ruleset")
	expect(t, n, x, want)
	for _, nft := range nfts() {
		n.run(nft + " list ruleset; " + nft + " -j list ruleset")
	}

	// A failed commit closes the socket that owns the tables.
	missing := object.Element{Family: schema.IPv4, Set: object.SetPicks, Slot: 77, Chain: "pick-77"}
	broken := reconciler.Join(want, reconciler.NewState(&reconciler.Group{Name: "broken", Objects: []reconciler.Object{missing}}))
	if err := x.Apply(t.Context(), reconciler.Diff(want, broken), broken); err == nil {
		t.Fatal("an element refers to a missing chain")
	}
	expectOwned(t, n, true)

	// The tables outlast the process. The next one takes them as they are.
	handles := x.handles
	if err := x.Close(); err != nil {
		t.Fatal(err)
	}
	expectOwned(t, n, false)

	x = protectingTarget(t, n)
	expect(t, n, x, want)
	expectOwned(t, n, true)
	if x.handles[schema.IPv4] != handles[schema.IPv4] {
		t.Error("the table was recreated")
	}

	for _, isAllowed := range []bool{false, true} {
		x.AllowProtection(isAllowed)
		expectOwned(t, n, isAllowed)
	}

	// Without policies, the tables are open to a saved ruleset again.
	applyState(t, x, web())
	expectOwned(t, n, false)
	applyState(t, x, want)
	expectOwned(t, n, true)

	if err := x.Cleanup(t.Context()); err != nil || n.run("nft list tables") != "" {
		t.Errorf("the tables are not removed: %v", err)
	}
}

// TestPlainTablesAreCopied protects the tables of a process that has set no flags, without a desired state.
func TestPlainTablesAreCopied(t *testing.T) {
	t.Parallel()
	n := newNetns(t)
	x, want := protectingTarget(t, n), enforcing()
	applyState(t, target(t, n), want)
	n.run("nft add element ip poplin affinity '{ 1:99 . 11.0.0.1 . 0x80000000 timeout 1h }'")

	expect(t, n, x, want)
	expectOwned(t, n, true)
	if keys, err := x.ReadAffinityKeys(t.Context(), netip.MustParseAddr("11.0.0.1")); len(keys) != 1 {
		t.Errorf("the client has the affinity entries %v: %v", keys, err)
	}
}

// TestFirstPolicyProtectsTables also checks that a host without policies has tables without flags.
func TestFirstPolicyProtectsTables(t *testing.T) {
	t.Parallel()
	n := newNetns(t)
	x := protectingTarget(t, n)
	applyState(t, x, web())
	if lines := strings.Split(n.run("nft list table ip poplin"), "\n"); slices.Contains(strings.Fields(lines[1]), "flags") {
		t.Errorf("the table has %s", lines[1])
	}

	applyState(t, x, enforcing())
	expectOwned(t, n, true)
	expect(t, n, x, enforcing())
}

// TestFlushBeforeAdoption deletes the tables after the target has last read them.
//
// Like TestFlushKeepsPolicies, it does not run in parallel.
func TestFlushBeforeAdoption(t *testing.T) {
	n := newNetns(t)
	x, want := protectingTarget(t, n), enforcing()
	applyState(t, x, want)

	x.AllowProtection(false)
	n.run("nft flush ruleset")
	x.AllowProtection(true)

	applyState(t, x, want)
	expect(t, n, x, want)
	expectOwned(t, n, true)
}

package nft

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/google/nftables"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/hosttest"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/schema"
)

// At boot, Docker may create its chains after the daemon. A Service must keep its port, and Docker its other ports.
func TestServiceKeepsItsPortFromLaterChains(t *testing.T) {
	t.Parallel()
	hosttest.Need(t, "nft")

	w := newNetwork(t)
	w.server(w.podA, "service", podsA)
	w.server(w.podB, "container", podsB)
	w.serve(map[uint16][2][]string{1: {{podsA[0]}, {podsA[1]}}})

	for i, f := range schema.Families() {
		w.node.run(fmt.Sprintf(`nft -f - <<'END'
table %s docker {
	chain published { tcp dport { 30001, 8081 } dnat to %s :8080; }
	chain prerouting { type nat hook prerouting priority -100; jump published; }
	chain output { type nat hook output priority -100; jump published; }
}
END`, f.NFT(), podsB[i]))

		for name, from := range map[string]*netns{"another host": w.client, "the node": w.node} {
			for port, want := range map[uint16]string{30001: "service", 8081: "container"} {
				if got, err := from.ask("tcp", nodes[i], port); err != nil || !strings.HasPrefix(got, want) {
					t.Errorf("from %s to port %d of %s: got %q, %v; want the %s", name, port, nodes[i], got, err, want)
				}
			}
		}
	}
}

func TestUpgradeKeepsTheTable(t *testing.T) {
	t.Parallel()
	n := newNetns(t)
	want := web()

	former := target(t, n)
	applyState(t, former, want)
	giveFormerOrder(t, n)

	upgraded := target(t, n)
	plan := reconciler.Diff(observe(t, upgraded).State, want)
	if len(plan) != 2 || !strings.Contains(plan[0].String(), "another release") {
		t.Fatalf("the plan is %v, not one change of each table", plan)
	}

	if err := upgraded.Apply(t.Context(), plan, want); err != nil {
		t.Fatal(err)
	}
	expect(t, n, upgraded, want)

	if !maps.Equal(former.handles, upgraded.handles) {
		t.Errorf("the tables %v were replaced by %v", former.handles, upgraded.handles)
	}
}

// giveFormerOrder attaches the chains as release 0.3.0 does.
func giveFormerOrder(t *testing.T, n *netns) {
	conn, err := nftables.New(nftables.WithNetNSFd(n.fd))
	if err != nil {
		t.Fatal(err)
	}

	for _, f := range schema.Families() {
		for _, chain := range ruleset.Skeleton(f) {
			if chain.Name == "prerouting" || chain.Name == "output" {
				chain.Hook.Priority = nftables.ChainPriorityRef(-100)
				conn.DelChain(kernelChain(ruleset.KernelTable(f), chain.Name, nil))
				sendSkeletonChain(conn, ruleset.KernelTable(f), chain)
			}
		}
	}

	if err := conn.Flush(); err != nil {
		t.Fatal(err)
	}
}

package probe_test

import (
	"context"
	"log/slog"
	"net/netip"
	"os/exec"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/poplin-net/poplin/overlay/probe"
	"github.com/poplin-net/poplin/reconciler/hosttest"
)

func mustRun(t *testing.T, name string, args ...string) {
	t.Helper()
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", name, err, out)
	}
}

func TestBlackHoles(t *testing.T) {
	hosttest.Need(t, "nft")
	if !hosttest.FreshNetwork(t) {
		return
	}
	mustRun(t, "ip", "link", "set", "lo", "up")
	mustRun(t, "nft", `table inet drops {
		chain in {
			type filter hook input priority 0
			ip daddr 127.0.0.2 icmp type echo-request ip length > 1000 drop
			ip daddr 127.0.0.3 drop
			ip daddr 127.0.0.4 icmp type echo-request ip length > 1000 drop
			ip daddr 127.0.0.5 ip length > 1000 drop
			icmpv6 type echo-request meta length > 1201 drop
		}
	}`)
	p := probe.New(probe.Options{ReplyTimeout: 250 * time.Millisecond, Log: slog.New(slog.DiscardHandler)})
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- p.Run(ctx) }()
	target := func(node, address string) probe.Target {
		return probe.Target{Node: node, Address: netip.MustParseAddr(address), Size: 1472}
	}
	intact, narrow, silent, six := target("intact", "127.0.0.1"), target("narrow", "127.0.0.2"), target("silent", "127.0.0.3"), target("six", "::1")
	want := func(list ...probe.BlackHole) {
		t.Helper()
		deadline := time.Now().Add(90 * time.Second) // includes the next probe
		for ; cmp.Diff(list, p.BlackHoles(), cmp.Comparer(func(a, b netip.Addr) bool { return a == b })) != ""; time.Sleep(time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatalf("found %v, not %v", p.BlackHoles(), list)
			}
		}
	}
	p.SetTargets([]probe.Target{intact, narrow, silent, six})
	want(probe.BlackHole{Target: narrow, PathMTU: 1000}, probe.BlackHole{Target: six, PathMTU: 1201})

	// A limit for pings alone is no black hole. Its search ends before that of the line, which waits for the lost datagrams.
	filtered, line := target("filtered", "127.0.0.4"), target("line", "127.0.0.5")
	filtered.RefusedPort, line.RefusedPort = 8286, 8286
	p.SetTargets([]probe.Target{narrow, filtered, line})
	want(probe.BlackHole{Target: narrow, PathMTU: 1000}, probe.BlackHole{Target: line, PathMTU: 1000})

	// After the repair, a target with another size is a new path.
	mustRun(t, "nft", "flush ruleset")
	narrow.Size = 1400
	p.SetTargets([]probe.Target{intact, narrow})
	want()
	cancel()
	if err := <-done; err != nil {
		t.Error(err)
	}
}

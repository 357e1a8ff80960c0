package probe

import (
	"log/slog"
	"net/netip"
	"os/exec"
	"testing"
	"time"

	"github.com/poplin-net/poplin/reconciler/hosttest"
)

// dropPings replaces the rules for the echo requests on the loopback link.
func dropPings(t *testing.T, rules string) {
	t.Helper()
	rules = "flush ruleset; table inet drops { chain in { type filter hook input priority 0; icmp type != echo-request accept\n" +
		rules + "\n}\n}"

	if out, err := exec.Command("sh", "-c", `ip link set lo up && nft "$0"`, rules).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}

// listeningProber returns a prober that sends requests only when the test says so.
func listeningProber(t *testing.T) *Prober {
	s, err := openSocket(false)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.conn.Close() })

	p := New(Options{ReplyTimeout: 250 * time.Millisecond, Log: slog.New(slog.DiscardHandler)})
	p.sockets[0] = s
	go p.listen(t.Context(), s)
	return p
}

// TestSearchOutlastsLostPings has lines whose full queue also drops some pings that fit.
// One probe must find the MTU, because large transfers hang until the next one ends.
func TestSearchOutlastsLostPings(t *testing.T) {
	hosttest.Need(t, "nft")
	if !hosttest.FreshNetwork(t) {
		return
	}

	// The search begins with steps of 192 bytes, so it tries 896. It tries 1000 in its third step, and 1002 in its last one.
	dropPings(t, `
		ip daddr 127.0.0.2-127.0.0.4 ip length > 1000 drop
		ip daddr 127.0.0.2 ip length 896 numgen inc mod 1000 0-2 drop
		ip daddr 127.0.0.3 ip length 1000 numgen inc mod 1000 1-3 drop
		ip daddr 127.0.0.4 ip length 1000 numgen inc mod 1000 2-4 drop
		ip daddr 127.0.0.5-127.0.0.6 ip length > 1002 drop
		ip daddr 127.0.0.5 ip length 1002 numgen inc mod 1000 0-2 drop
		ip daddr 127.0.0.6 ip length 1001-1002 numgen inc mod 1000 0-5 drop
		ip daddr 127.0.0.7 ip length 1472 numgen inc mod 1000 0-8 drop
		ip daddr 127.0.0.8 ip length 1472 numgen inc mod 1000 0-11 drop
		ip daddr 127.0.0.8 ip length 129-1471 numgen inc mod 1000 0-71 drop`)

	lines := []struct {
		loss string
		mtu  int
	}{
		{"in the search", 1000},
		{"after the search", 1000},
		{"in the last check", 1000},
		{"in the last step", 1002},
		{"of the whole last step", 1002},
		{"on a sound line", 1472},
		{"of a whole search on a sound line", 1472},
	}

	var targets []Target
	for i, line := range lines {
		targets = append(targets, Target{Node: line.loss, Address: netip.AddrFrom4([4]byte{127, 0, 0, byte(2 + i)}), Size: 1472})
	}

	p := listeningProber(t)
	p.SetTargets(targets)
	p.probeAllBut(t.Context(), nil)

	for _, line := range lines {
		if mtu := p.PathMTUs()[line.loss]; mtu != line.mtu {
			t.Errorf("with a loss %s, the MTU is %d", line.loss, mtu)
		}
	}
}

func TestBlackHoleOutlastsADetour(t *testing.T) {
	hosttest.Need(t, "nft")
	if !hosttest.FreshNetwork(t) {
		return
	}

	direct := Target{Node: "alpha", Address: netip.MustParseAddr("127.0.0.2"), Size: 1440}
	relayed := direct
	relayed.Size = 1376

	dropPings(t, "ip length > 1300 drop")
	p := listeningProber(t)
	p.SetTargets([]Target{direct})
	p.probeAllBut(t.Context(), nil)

	// use changes the targets one after the other, and checks the MTU of the last one.
	use := func(what string, want int, targets ...Target) {
		t.Helper()
		for _, target := range targets {
			p.SetTargets([]Target{target})
		}
		if got := p.PathMTUs()["alpha"]; got != want {
			t.Errorf("%s: the MTU is %d, want %d", what, got, want)
		}
	}

	use("through the relay", 1376, relayed)
	use("back on the direct path", 1300, direct)

	dropPings(t, "")
	p.probeAllBut(t.Context(), nil)
	use("after a repair", 1440, relayed, direct)

	p.recordPathMTU(direct, 1300)
	use("after the node was removed", 1440, relayed, Target{Node: "beta"}, direct)
}

func TestTryOneByteMore(t *testing.T) {
	for answers, want := range map[string]fateOfMore{
		"+-+":    moreIsLost,
		"-+-+":   moreIsLost,
		"+--+-+": moreIsLost,
		"++":     moreArrives, // the search was disturbed, or the line is repaired
		"+--++":  moreArrives,
		"--":     moreIsUnknown, // the path is down, or has become narrower
		"+---":   moreIsUnknown,
	} {
		left := answers
		arrives := func(int) bool {
			answer := left[0]
			left = left[1:]
			return answer == '+'
		}

		if got := tryOneByteMore(1000, arrives); got != want || left != "" {
			t.Errorf("with the answers %s: %d, and %q were not needed", answers, got, left)
		}
	}
}

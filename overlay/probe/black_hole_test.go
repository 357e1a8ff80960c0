package probe

import (
	"log/slog"
	"net/netip"
	"os/exec"
	"testing"
	"time"

	"github.com/poplin-net/poplin/reconciler/hosttest"
)

// TestSearchOutlastsLostPings has lines with an MTU of 1000, whose full queue also drops some pings that fit.
// One probe must find the MTU, because large transfers hang until the next one ends.
func TestSearchOutlastsLostPings(t *testing.T) {
	hosttest.Need(t, "nft")
	if !hosttest.FreshNetwork(t) {
		return
	}

	// The search begins with steps of 192 bytes, so it tries 896.
	const rules = `table inet drops {
		chain in {
			type filter hook input priority 0
			icmp type != echo-request accept
			ip length > 1000 drop
			ip daddr 127.0.0.2 ip length 896 numgen inc mod 1000 0-2 drop
			ip daddr 127.0.0.3 ip length 1000 numgen inc mod 1000 1-3 drop
			ip daddr 127.0.0.4 ip length 1000 numgen inc mod 1000 2-4 drop
		}
	}`
	if out, err := exec.Command("sh", "-c", `ip link set lo up && nft "$0"`, rules).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}

	s, err := openSocket(false)
	if err != nil {
		t.Fatal(err)
	}
	defer s.conn.Close()

	p := New(Options{ReplyTimeout: 250 * time.Millisecond, Log: slog.New(slog.DiscardHandler)})
	p.sockets[0] = s
	go p.listen(t.Context(), s)

	p.SetTargets([]Target{
		{Node: "in the search", Address: netip.MustParseAddr("127.0.0.2"), Size: 1472},
		{Node: "after the search", Address: netip.MustParseAddr("127.0.0.3"), Size: 1472},
		{Node: "in the last check", Address: netip.MustParseAddr("127.0.0.4"), Size: 1472},
	})
	p.probeAllBut(t.Context(), nil)

	for loss, mtu := range p.PathMTUs() {
		if mtu != 1000 {
			t.Errorf("with a loss %s, the MTU is %d", loss, mtu)
		}
	}
}

func TestIsLargest(t *testing.T) {
	for answers, want := range map[string]bool{
		"+-+":    true,
		"-+-+":   true,
		"+--+-+": true,
		"++":     false, // the search was disturbed, or the line is repaired
		"+--++":  false,
		"--":     false, // the path is down, or has become narrower
		"+---":   false,
	} {
		left := answers
		arrives := func(int) bool {
			answer := left[0]
			left = left[1:]
			return answer == '+'
		}

		if got := isLargest(1000, arrives); got != want || left != "" {
			t.Errorf("with the answers %s: %t, and %q were not needed", answers, got, left)
		}
	}
}

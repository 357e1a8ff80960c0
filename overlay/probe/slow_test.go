package probe

import (
	"testing"
	"time"

	"github.com/poplin-net/poplin/overlay/internal/lag"
)

// TestLateAnswer has a peer whose last answer is old, as in a large cluster, when its round trip jumps to three seconds.
func TestLateAnswer(t *testing.T) {
	start := time.Now()
	timeout := func(ping int) time.Time {
		return start.Add(time.Duration(ping)*suspectInterval + maxAttempts*pingTimeout)
	}

	r := reachability{answered: start.Add(-time.Minute), reachable: true, hasAnswered: true}
	for ping := range 3 {
		r.record(false, timeout(ping))
		r.judge(false, false, timeout(ping))
	}
	if r.silent || r.broken {
		t.Error("the peer is silent before its answer can arrive")
	}

	for ping, want := range []bool{true, false} { // an answer to the second ping leaves the first one lost
		next := r
		if next.recordLate(timeout(ping), start.Add(3*time.Second)); next.reachable != want {
			t.Errorf("after a late answer to ping %d, reachable is %t", ping, next.reachable)
		}
	}

	r.record(false, timeout(3))
	if r.judge(false, false, timeout(3)); !r.broken {
		t.Error("a dead path is not avoided after four pings")
	}
}

func TestManyPeersBehindQueueArePingedLess(t *testing.T) {
	defer lag.Forget("far")
	lag.ObserveRoundTrip("far", 2*time.Second)

	for peers, want := range map[int]time.Duration{5: pingPause, 29: 4 * pingPause, 500: time.Second} {
		p := New(Options{})
		p.targets = make([]Target, peers)

		if got := p.slowed(pingPause); got != want {
			t.Errorf("%d peers: a pause of %v, want %v", peers, got, want)
		}
	}
}

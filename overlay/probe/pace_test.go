package probe

import (
	"fmt"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"
)

// schedule follows the pings of a prober whose peers all answer, in simulated time.
type schedule struct {
	*Prober
	now          time.Time
	small, large map[string][]time.Time // by peer
	wakeUps      int
}

func newSchedule(node string, nodes int) *schedule {
	s := &schedule{Prober: New(Options{Node: node}), now: time.Now()}

	var targets []Target
	for i := range nodes {
		if name := fmt.Sprint("node-", i); name != node {
			targets = append(targets, Target{Node: name, Address: netip.AddrFrom4([4]byte{10, 244, byte(i), 1})})
		}
	}
	s.SetTargets(targets)
	s.run(time.Minute)
	return s
}

func (s *schedule) run(d time.Duration) {
	s.small, s.large, s.wakeUps = map[string][]time.Time{}, map[string][]time.Time{}, 0

	for end := s.now.Add(d); s.now.Before(end); {
		t, pause := s.nextPing(s.now)
		if r := s.peers[t.Node]; r != nil {
			s.small[t.Node] = append(s.small[t.Node], s.now)
			if s.isLargeDue(t, r, s.now) {
				r.pingedLarge = s.now
				s.large[t.Node] = append(s.large[t.Node], s.now)
			}
		}

		if pause > 0 {
			s.wakeUps++
		}
		s.now = s.now.Add(pause)
	}
}

// longestGap returns the longest time without a ping in the last run.
func (s *schedule) longestGap(pings []time.Time, run time.Duration) (longest time.Duration) {
	last := s.now.Add(-run)
	for _, at := range append(pings, s.now) {
		longest, last = max(longest, at.Sub(last)), at
	}
	return longest
}

// TestCostAtRest bounds the bytes of the requests and of their answers with VXLAN. No fault of a path may stay unseen for long.
func TestCostAtRest(t *testing.T) {
	const run, tunnel, full = 20 * time.Minute, 64, 1514

	for nodes, limit := range map[int]float64{3: 300, 30: 700, 100: 2200, 200: 4400} {
		s := newSchedule("node-0", nodes)
		s.SetIdle(true)
		s.run(run)

		bytes := 0
		for _, target := range s.targets {
			bytes += 2 * (len(s.small[target.Node])*(pingSize+tunnel) + len(s.large[target.Node])*full)
			if gap := s.longestGap(s.small[target.Node], run); gap > 100*time.Second {
				t.Errorf("%d nodes: %s gets no ping for %v", nodes, target.Node, gap)
			}
		}
		if rate := float64(bytes) / run.Seconds(); rate > limit || s.wakeUps > int(run.Seconds())+1 {
			t.Errorf("%d nodes: %.0f bytes a second, and %d wake-ups in %v", nodes, rate, s.wakeUps, run)
		}

		for _, peer := range []string{"node-1", "node-2"} {
			other := newSchedule(peer, nodes)
			other.SetIdle(true)
			other.run(run)

			if gap := min(s.longestGap(s.large[peer], run), other.longestGap(other.large["node-0"], run)); gap > 110*time.Second {
				t.Errorf("%d nodes: neither end tests the MTU to %s for %v", nodes, peer, gap)
			}
		}
	}
}

func TestTrafficEndsTheRest(t *testing.T) {
	s := newSchedule("node-0", 30)
	s.SetIdle(true)
	s.run(5 * time.Minute)

	s.SetIdle(false)
	s.run(30 * pingPause)
	if len(s.small) != 29 {
		t.Errorf("%d of 29 peers were pinged in the first turn", len(s.small))
	}
}

// TestLossEndsTheRestOfMTU checks that a path which has lost a ping of either size is soon tested again, and later rests.
func TestLossEndsTheRestOfMTU(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSchedule("node-0", 4)
		s.SetIdle(true)
		s.run(5 * time.Minute)

		time.Sleep(time.Until(s.now))
		s.peers["node-1"].record(false, s.now)
		s.recordLostLarge(Target{Node: "node-2"})

		s.run(unsteadyFor)
		if len(s.large["node-1"]) < 10 || len(s.large["node-2"]) < 10 || len(s.large["node-3"]) > 1 {
			t.Errorf("full-size pings after the losses: %v", s.large)
		}

		s.run(unsteadyFor)
		if len(s.large["node-1"]) > 1 || len(s.large["node-2"]) > 1 {
			t.Errorf("full-size pings a minute later: %v", s.large)
		}
	})
}

// TestStartingPeerIsNotBlamed checks that a peer of a large cluster has some time for its first answer, and no more.
func TestStartingPeerIsNotBlamed(t *testing.T) {
	s := newSchedule("node-0", 100)
	r := s.peers["node-1"]

	if !s.mayBeStarting("node-1", r.answered.Add(30*time.Second)) || s.mayBeStarting("node-1", r.answered.Add(maxStartGrace)) {
		t.Error("wrong grace for a peer that has never answered")
	}

	s.recordMissedPing(Target{Node: "node-1"}, false, false)
	if s.shouldConnect(Target{Node: "node-1", RefusedPort: 8286}) {
		t.Error("a peer that may be starting gets connections")
	}

	if r.hasAnswered = true; s.mayBeStarting("node-1", r.answered) {
		t.Error("a peer that has answered gets a grace")
	}
}

// TestRunningClusterGivesNoGrace covers a peer that reports a broken path, and one that joins later.
func TestRunningClusterGivesNoGrace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // a real machine may be overloaded
		s := newSchedule("node-0", 100)
		s.SetReported([]string{"node-1"})
		if s.mayBeStarting("node-1", time.Now()) || !s.mayBeStarting("node-2", time.Now()) {
			t.Error("exactly the peer that has reported must get no grace")
		}

		time.Sleep(time.Minute)
		s.SetTargets(append(s.targets, Target{Node: "new", Address: netip.MustParseAddr("10.245.0.1")}))
		if s.mayBeStarting("new", time.Now()) {
			t.Error("a peer that joins a settled cluster gets a grace")
		}
	})
}

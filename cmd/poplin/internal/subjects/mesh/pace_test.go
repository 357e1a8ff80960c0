package mesh

import (
	"testing"
	"time"
)

// settledLarge returns a mesh that works at the pace of thirty nodes, and its first site.
func settledLarge(t *testing.T, relays int) (*internet, *site) {
	w, home := settled(t, relays)
	for i, s := range w.sites {
		s.peers[w.sites[1-i].name].paths.rests = restsAmong(29)
	}

	w.run(time.Minute)
	return w, home
}

func (w *internet) setReachable(relay int, isReachable bool) {
	for _, s := range w.sites {
		for _, at := range w.relays[relay].Endpoints {
			s.unreachable[at] = !isReachable
		}
	}
}

func TestLargeMeshLeavesDeadRelayAsFastAsSmallOne(t *testing.T) {
	for phase := range 4 {
		w, home := settledLarge(t, 2)
		w.run(time.Duration(phase) * time.Second)

		w.setReachable(home.peers["office"].choice.relay, false)
		if outage := w.run(time.Minute); outage == 0 || outage > 2500*time.Millisecond {
			t.Errorf("phase %d: cut off for %v", phase, outage)
		}
	}
}

func TestLargeMeshPunchesAgainOnlyAfterLongGap(t *testing.T) {
	for gap, want := range map[time.Duration]int{7 * time.Second: patience, time.Minute: 0} {
		w, home := settledLarge(t, 1)
		office := home.peers["office"]
		office.punch.attempts = patience

		w.setReachable(0, false)
		if w.run(gap); office.choice.kind != noPath {
			t.Fatalf("the path is %s after %v", office.choice.kind, gap)
		}

		w.setReachable(0, true)
		if w.run(time.Minute); !w.works() || office.punch.attempts != want {
			t.Errorf("after a gap of %v: works: %t, %d attempts", gap, w.works(), office.punch.attempts)
		}
	}
}

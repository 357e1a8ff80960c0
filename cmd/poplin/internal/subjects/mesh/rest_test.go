package mesh

import (
	"testing"
	"time"

	"github.com/poplin-net/poplin/reconciler/wireguard"
)

// resting returns a mesh that has had no traffic for a while, and its first site.
func resting(t *testing.T, isLarge bool) (*internet, *site) {
	start := settled
	if isLarge {
		start = settledLarge
	}

	w, home := start(t, 2)
	w.setIdle(true)
	w.run(2 * time.Minute)
	return w, home
}

func (w *internet) setIdle(isIdle bool) {
	for _, s := range w.sites {
		s.SetIdle(isIdle)
	}
}

func TestRestingMeshPingsLittle(t *testing.T) {
	for _, isLarge := range []bool{false, true} {
		w, home := resting(t, isLarge)
		relay := home.peers["office"].choice.relay

		// The relays get 144 pings in a minute, and the search for a direct path up to 12.
		home.pings = 0
		if outage := w.run(10 * time.Minute); outage > 0 || home.pings > 10*(144+12+4) {
			t.Errorf("large %v: %d pings in ten minutes, and cut off for %v", isLarge, home.pings, outage)
		}

		w.setIdle(false)
		if outage := w.run(time.Minute); outage > 0 || home.peers["office"].choice.relay != relay {
			t.Errorf("large %v: the end of the rest has changed the relay, or cut it off for %v", isLarge, outage)
		}
	}
}

func TestRestingMeshLeavesDeadRelay(t *testing.T) {
	for _, isLarge := range []bool{false, true} {
		for phase := range 30 {
			w, home := resting(t, isLarge)
			w.run(time.Duration(phase) * 1250 * time.Millisecond)

			w.setReachable(home.peers["office"].choice.relay, false)
			if outage := w.run(time.Minute); outage == 0 || outage > 2500*time.Millisecond {
				t.Errorf("large %v, phase %d: cut off for %v", isLarge, phase, outage)
			}
		}
	}
}

// TestUnusedPathIsRepaired cuts only the peer off from its relay, so this node's own path to that relay shows nothing.
func TestUnusedPathIsRepaired(t *testing.T) {
	for _, isLarge := range []bool{false, true} {
		w, home := resting(t, isLarge)
		for _, at := range w.relays[home.peers["office"].choice.relay].Endpoints {
			w.sites[1].unreachable[at] = true
		}

		if outage := w.run(time.Minute); outage == 0 || outage > 4*time.Second {
			t.Errorf("large %v: cut off for %v", isLarge, outage)
		}
	}
}

// TestRestKeepsRoutersOpen checks that a direct path is never silent for five seconds, and that packets of the peer replace pings.
func TestRestKeepsRoutersOpen(t *testing.T) {
	for rests := range 4 {
		for peerSends, most := range map[bool]int{false: 16, true: 2} {
			now, c := time.Now(), choice{kind: direct}
			p := paths{rests: rests}
			last, pings := now, 0

			for tick := range int(time.Minute / hurriedInterval) {
				now = now.Add(hurriedInterval)
				if peerSends && tick%8 == 0 {
					p.hear(p.received+1, now)
					last = now
				}

				if isDue, _ := p.dueAtRest(c, true, now); isDue {
					p.direct = p.direct.afterPing(now).afterAnswer(now, time.Millisecond)
					p.hear(p.received+1, now.Add(p.rested(hurriedInterval)))
					last = now
					pings++
				}

				if now.Sub(last) > keepaliveInterval {
					t.Fatalf("%d rests: silent for %v", rests, now.Sub(last))
				}
			}
			if pings > most {
				t.Errorf("%d rests, the peer sends: %v: %d pings in a minute", rests, peerSends, pings)
			}
		}
	}
}

// TestSecondEndPingsOnlyIfTheFirstIsSilent reads the packets of the first end as late as possible, and then stops them.
func TestSecondEndPingsOnlyIfTheFirstIsSilent(t *testing.T) {
	for rests := range 4 {
		start, c := time.Now(), choice{kind: direct}
		p := paths{rests: rests, direct: pings{sent: start}, heard: start}

		if isDue, _ := p.dueAtRest(c, false, start.Add(keepaliveInterval+p.rested(hurriedInterval))); isDue {
			t.Errorf("%d rests: both ends ping", rests)
		}
		if isDue, _ := p.dueAtRest(c, false, start.Add(5500*time.Millisecond)); !isDue {
			t.Errorf("%d rests: a silent path is not tested", rests)
		}
	}
}

func TestRelayedPacketTestsRestingDirectPath(t *testing.T) {
	for received, want := range map[int64]bool{0: false, 100: true} {
		now := time.Now()
		p := &peer{name: "office", relays: []string{"vps"}, choice: choice{kind: direct}}
		p.paths = paths{isResting: true, direct: pings{sent: now}, heard: now, relays: make([]pings, 1)}

		p.tendRelayed(wireguard.Session{Received: received}, 1, &actions{}, now)
		if isDue, _ := p.paths.dueAtRest(p.choice, false, now); isDue != want {
			t.Errorf("after %d relayed bytes, a ping is due: %v", received, isDue)
		}
	}
}

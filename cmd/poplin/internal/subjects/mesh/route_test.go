package mesh

import (
	"log/slog"
	"net/netip"
	"testing"
	"time"
)

func TestRouteFollowsThePathThatAnswers(t *testing.T) {
	now := time.Now()
	p := &peer{name: "far", choice: choice{kind: noPath, since: now}}
	p.setRelays([]string{"relay"})

	rounds := 0
	m := New(nil, slog.New(slog.DiscardHandler), func() { rounds++ })
	m.peers = map[string]*peer{"far": p}

	for i, isDirect := range []bool{false, true, false} {
		answering := map[netip.Addr]*pings{p.address("relay"): &p.paths.relays[0]}
		if isDirect {
			answering[p.address("far")] = &p.paths.direct
		}

		for range 5 * time.Minute / hurriedInterval {
			now = now.Add(hurriedInterval)
			for _, to := range m.step(nil, nil, now).pings {
				if path := answering[to]; path != nil {
					*path = path.afterAnswer(now, time.Millisecond)
				}
			}
		}

		if isRelayed, known := m.Relayed()["far"]; !known || isRelayed == isDirect || rounds != i+1 {
			t.Fatalf("phase %d, direct path answers: %t; relayed: %v after %d rounds", i, isDirect, m.Relayed(), rounds)
		}
	}
}

package mesh

import (
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"testing"
	"time"
)

func TestLossyPathYieldsToCleanRelay(t *testing.T) {
	now, random := time.Now(), rand.New(rand.NewPCG(1, 2))
	p := &peer{name: "far", choice: choice{kind: noPath, since: now}}
	p.setRelays([]string{"a", "b"})

	m := New(nil, slog.New(slog.DiscardHandler), func() {})
	m.peers = map[string]*peer{"far": p}

	for _, c := range []struct {
		name                  string
		direct, a, b, traffic float64 // the shares of lost pings
		want                  string
	}{
		{name: "a few losses", direct: 0.02, want: "direct"},
		{name: "a lossy direct path", direct: 0.3, want: "through a"},
		{name: "and a lossy relay", direct: 0.3, a: 0.3, want: "through b"},
		{name: "repaired", want: "direct"},
		{name: "the own line", direct: 0.3, a: 0.3, b: 0.3, want: "direct"},
		{name: "relays that forward only pings", direct: 0.3, traffic: 1, want: "direct"},
	} {
		lost := map[netip.Addr]float64{p.address("far"): c.direct, p.address("a"): c.a, p.address("b"): c.b, p.address(""): c.traffic}
		shares := map[string]int{}

		const ticks = int(10 * time.Minute / hurriedInterval)
		for range ticks {
			now = now.Add(hurriedInterval)
			for _, to := range m.step(nil, nil, now).pings {
				if random.Float64() >= lost[to] {
					m.onAnswer(to, time.Millisecond, now)
				}
			}
			shares[p.describe().String()]++
		}

		if shares[c.want] < ticks*85/100 {
			t.Errorf("%s: %v, want mostly %s", c.name, shares, c.want)
		}
	}
}

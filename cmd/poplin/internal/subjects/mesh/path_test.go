package mesh

import (
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// world is the model: paths work or not, and those that work answer each ping at once.
type world struct {
	now    time.Time
	works  []bool      // the direct path, then the relays
	since  []time.Time // when works changed
	paths  paths
	choice choice
}

func (w *world) history(i int) *pings {
	if i == 0 {
		return &w.paths.direct
	}
	return &w.paths.relays[i-1]
}

// chosen returns the index of the path in use, or -1.
func (w *world) chosen() int {
	return map[pathKind]int{noPath: -1, direct: 0, relayed: 1 + w.choice.relay}[w.choice.kind]
}

func (w *world) tick() {
	w.now = w.now.Add(hurriedInterval)
	w.choice = choose(w.choice, w.paths, w.now)

	pingDirect, relays := w.paths.due(w.choice, w.now)
	for i := range w.works {
		if i == 0 && pingDirect || slices.Contains(relays, i-1) {
			if *w.history(i) = w.history(i).afterPing(w.now); w.works[i] {
				*w.history(i) = w.history(i).afterAnswer(w.now, time.Millisecond)
			}
		}
	}
}

// hasBeen reports whether a path has worked, or not, for some time.
func (w *world) hasBeen(i int, works bool, d time.Duration) bool {
	return w.works[i] == works && w.now.Sub(w.since[i]) >= d
}

func TestChoiceAgainstModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		relays := rapid.IntRange(0, 3).Draw(t, "relays")
		start := time.Unix(1e9, 0)
		w := &world{
			now: start, works: make([]bool, 1+relays), since: slices.Repeat([]time.Time{start}, 1+relays),
			paths: paths{relays: make([]pings, relays)}, choice: choice{kind: noPath, since: start},
		}

		for range 30 {
			i := rapid.IntRange(0, relays).Draw(t, "path")
			w.works[i], w.since[i] = !w.works[i], w.now

			for range rapid.IntRange(0, 60).Draw(t, "ticks") {
				before := w.chosen()
				w.tick()
				w.check(t, before)
			}
		}
	})
}

func (w *world) check(t *rapid.T, before int) {
	now, isCalm := w.chosen(), w.now.Sub(slices.MaxFunc(w.since, time.Time.Compare)) >= 3*time.Second

	switch {
	case isCalm && slices.Contains(w.works, true) && (now < 0 || !w.works[now]):
		t.Fatalf("uses path %d of %v three seconds after the last change", now, w.works)
	case now >= 0 && w.hasBeen(now, false, 3*time.Second):
		t.Fatalf("uses path %d, which has failed three seconds ago", now)
	case now != 0 && w.hasBeen(0, true, 10*time.Second):
		t.Fatalf("uses path %d, although the direct one has worked for ten seconds", now)
	case before >= 0 && now != before && now != 0 && w.hasBeen(before, true, time.Second):
		t.Fatalf("leaves the working path %d for %d", before, now)
	case before > 0 && now == 0 && w.hasBeen(before, true, time.Second) && !w.works[0] && w.hasBeen(0, false, 1500*time.Millisecond):
		t.Fatal("leaves a working relay for a failed direct path")
	}
}

func TestSilenceRestartsOnlyQuietSessions(t *testing.T) {
	for name, test := range map[string]struct {
		growth int64
		isFine bool
		want   int
	}{"silent": {0, false, 3}, "only pings are lost": {100, false, 0}, "not needed": {0, true, 0}} {
		var s silence
		var received int64
		restarts := 0

		for second := range 10 {
			var restart bool
			received += test.growth
			if s, restart = s.update(received, test.isFine, 3*time.Second, time.Unix(int64(second), 0)); restart {
				restarts++
			}
		}

		if restarts != test.want {
			t.Errorf("%s: %d restarts, want %d", name, restarts, test.want)
		}
	}
}

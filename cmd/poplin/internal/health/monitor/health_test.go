package monitor

import (
	"fmt"
	"reflect"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
)

func healthWith(code record.ProblemCode, what string) record.Health {
	list := []record.Problem{{Code: code, What: what}}
	h := record.HealthOf(list)
	h.Alerting = &record.Alerting{Problems: list}
	return h
}

func TestChangingTextCausesNoSteadyGossip(t *testing.T) {
	for _, period := range []time.Duration{time.Second, time.Minute} {
		var d healthDamper
		var published, last record.Health
		now, changes := time.Now(), 0
		for age := time.Duration(0); age < 2*time.Hour; age += healthInterval {
			now = now.Add(healthInterval)
			last = healthWith("old", fmt.Sprint(age.Truncate(period)))
			if h := d.update(last, now); h != published {
				published = h
				changes++
			}
		}

		if changes > 15 {
			t.Errorf("a text that changes every %v is published %d times in two hours", period, changes)
		}
		if got := d.update(last, now.Add(textSettled)); !reflect.DeepEqual(got, last) {
			t.Errorf("the text has settled, but %+v is published", got)
		}
	}
}

func TestNewProblemIsPublishedAtOnce(t *testing.T) {
	var d healthDamper
	now := time.Now()
	for i := range 100 {
		now = now.Add(healthInterval)
		d.update(healthWith("old", fmt.Sprint(i)), now)
	}

	for _, h := range []record.Health{healthWith("new", "node-2"), healthWith("new", "node-2, node-3"), {}} {
		now = now.Add(healthInterval)
		if got := d.update(h, now); got != h {
			t.Errorf("published %+v, want %+v", got, h)
		}
	}
}

func TestFlappingProblemsAreLimited(t *testing.T) {
	const seconds = 600
	for _, peers := range []int{0, 2, 49, 199} {
		var b healthBudget
		var published, last record.Health
		now, changes := time.Now(), 0

		for i := range seconds {
			now = now.Add(time.Second)
			last = healthWith(record.ProblemCode(fmt.Sprint(i)), "")
			h := b.admit(last, peers, now)
			if h != published {
				published = h
				changes++
			}
			if h != last && (i < healthBurst || peers <= 2) {
				t.Fatalf("%d peers: change %d is delayed", peers, i)
			}
		}

		if received := (changes - healthBurst) * peers; received > 2*seconds {
			t.Errorf("%d peers: a node receives %d changes in %d seconds", peers, received, seconds)
		}
		if got := b.admit(last, peers, now.Add(time.Duration(peers)*healthCost)); got != last {
			t.Errorf("%d peers: the last change is never published", peers)
		}
	}
}

func TestCriticalProblemDoesNotWaitForTheBudget(t *testing.T) {
	const peers, seconds = 49, 600
	critical := record.HealthOf([]record.Problem{{Code: "conflict", Critical: true}})

	var b healthBudget
	var published record.Health
	now, changes := time.Now(), 0
	for i := range healthBurst {
		b.admit(healthWith(record.ProblemCode(fmt.Sprint(i)), ""), peers, now)
	}

	for i := range seconds {
		now = now.Add(time.Second)
		h := []record.Health{critical, {}}[i%2]
		got := b.admit(h, peers, now)
		if h == critical && got != critical {
			t.Fatalf("second %d: %+v hides a critical problem", i, got)
		}

		if got != published {
			published = got
			changes++
		}
	}

	if received := (changes - healthBurst) * peers; received > 2*seconds {
		t.Errorf("a node receives %d changes in %d seconds", received, seconds)
	}
}

func TestNotifierDoesNotSpendTheBudget(t *testing.T) {
	const peers = 49
	var b healthBudget
	var h record.Health
	now := time.Now()

	for i := range 100 {
		now = now.Add(time.Second)
		h.Alerting = &record.Alerting{Senders: []record.Sender{{Target: "ntfy", Delivered: []record.AlertID{record.AlertID(i)}}}}
		if b.admit(h, peers, now) != h {
			t.Fatalf("change %d of the notifier is delayed", i)
		}
	}

	if h.Warnings = 1; b.admit(h, peers, now) != h {
		t.Error("a problem of the node waits because of its notifier")
	}
}

// TestFirewallDescribesDuringARead checks that a brief status does not wait for a read, which may wait for a round.
func TestFirewallDescribesDuringARead(t *testing.T) {
	var f Filters
	f.dropsPods.Store(true)
	f.mu.Lock()
	defer f.mu.Unlock()

	s := api.Status{InSync: true}
	if f.Describe(&s, round.Snapshot{}); s.InSync {
		t.Error("in sync although a chain drops the packets of pods")
	}
}

func TestLargeClusterReadsProblemsLessOften(t *testing.T) {
	for _, test := range []struct{ peers, roundsEachSecond, want int }{{3, 0, 60}, {100, 0, 6}, {200, 0, 3}, {1000, 0, 2}, {100, 1, 60}} {
		synctest.Test(t, func(t *testing.T) {
			var status api.Status
			status.Peers = slices.Grow(status.Peers, test.peers)[:test.peers]

			var readings, rounds atomic.Int32
			go Health{
				Status:   func() (api.Status, bool) { readings.Add(1); return status, true },
				Rounds:   func() int { return int(rounds.Add(int32(test.roundsEachSecond))) },
				Alerting: func(api.Status) *record.Alerting { return nil },
				Announce: func(record.Health) {},
			}.Run(t.Context())

			time.Sleep(time.Minute + time.Millisecond)
			if got := int(readings.Load()); got != test.want {
				t.Errorf("%+v: %d readings in a minute", test, got)
			}
		})
	}
}

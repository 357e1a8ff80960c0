package membership

import (
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"testing"
	"testing/synctest"
	"time"

	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
)

// BenchmarkPush simulates a push while pods fail, in a network that loses 1 % of the packets.
//
// Each node sees the new revision at a random moment of the first second, and has applied it 200 ms later. It
// publishes both steps. In the first five seconds, five pods on different nodes stop being ready. The results are
// in simulated seconds:
//
//	readiness-s    from a pod's change until the last node knows it, for the slowest of the five
//	push-s         from the start until every node knows the new revision of every other node
//
// Run it with
//
//	go test ./overlay/membership -run '^$' -bench Push -benchtime 1x
func BenchmarkPush(b *testing.B) {
	defer debug.SetGCPercent(debug.SetGCPercent(400)) // saves a third of the time

	for _, size := range []struct {
		nodes int
		keys  bool
	}{{100, false}, {300, false}, {100, true}} {
		b.Run(fmt.Sprintf("nodes=%d/keys=%v", size.nodes, size.keys), func(b *testing.B) {
			var readiness, push time.Duration
			for b.Loop() {
				inBubble(b, func(t *testing.T) {
					r, p := simulate(t, size.nodes, 0.01, size.keys).measurePush(t)
					readiness, push = max(readiness, r), max(push, p)
				})
			}

			b.ReportMetric(readiness.Seconds(), "readiness-s")
			b.ReportMetric(push.Seconds(), "push-s")
		})
	}
}

// TestPushDoesNotWaitForGossip checks in simulated time that changes reach all nodes sooner than memberlist,
// which gossips every 200 ms, would pass them on.
func TestPushDoesNotWaitForGossip(t *testing.T) {
	for _, keys := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			const limit = 2*minRound + simulatedLatency + pushStep // a round of the sender and one of the receiver

			readiness, push := simulate(t, 6, 0, keys).measurePush(t)
			if readiness > limit || push > arrivalTime+applyTime+limit {
				t.Errorf("node keys %v: a readiness change is known after %v, the push after %v", keys, readiness, push)
			}
		})
	}
}

// inBubble runs f once in simulated time. Package synctest needs a testing.T, which a benchmark does not have.
func inBubble(b *testing.B, f func(*testing.T)) {
	done := false
	test := testing.InternalTest{Name: "Simulation", F: func(t *testing.T) {
		if !done { // RunTests obeys -count
			done = true
			synctest.Test(t, f)
		}
	}}

	matchAll := func(_, _ string) (bool, error) { return true, nil }
	if !testing.RunTests(matchAll, []testing.InternalTest{test}) {
		b.FailNow()
	}
}

const (
	pushStep    = 10 * time.Millisecond // the resolution of the results
	pushLimit   = 5 * time.Minute
	arrivalTime = time.Second // until the last node sees the revision
	applyTime   = 200 * time.Millisecond
)

// measurePush returns the two results of BenchmarkPush.
func (s *simulation) measurePush(t *testing.T) (readiness, push time.Duration) {
	revision := revisionOf("second")
	arrivals := make([]time.Duration, len(s.agents))
	for i := range arrivals {
		arrivals[i] = rand.N(arrivalTime).Truncate(pushStep)
	}

	// failures has the time at which the first pod of an agent fails, until all nodes know that.
	failures := map[int]time.Duration{1: time.Second, 2: 2 * time.Second, 3: 3 * time.Second, 4: 4 * time.Second, 5: 5 * time.Second}

	for now := time.Duration(0); push == 0 || len(failures) > 0; now += pushStep {
		if now > pushLimit {
			t.Fatalf("not known everywhere after %v", pushLimit)
		}

		for i, at := range arrivals {
			switch now {
			case at:
				s.change(i, func(a *Announcement) { a.Delivery.Offered = revision })
			case at + applyTime:
				s.change(i, func(a *Announcement) {
					a.Revision, a.Digest, a.Delivery = revision, digestOf("second"), record.Delivery{}
				})
			}
		}

		for i, at := range failures {
			name := s.agents[i].core.opts.Node
			if now == at {
				s.change(i, func(a *Announcement) { a.Pods[0].Ready = false })
			} else if now > at && s.allKnow(func(p *peerlist.Peer) bool { return p.Name != name || !p.Pods[0].Ready }) {
				readiness = max(readiness, now-at)
				delete(failures, i)
			}
		}

		if push == 0 && s.allKnow(func(p *peerlist.Peer) bool { return p.Revision == revision }) {
			push = now
		}
		time.Sleep(pushStep)
	}
	return readiness, push
}

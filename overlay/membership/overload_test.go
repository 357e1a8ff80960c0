package membership

import (
	"context"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/poplin-net/poplin/overlay/gossip"
	"github.com/poplin-net/poplin/overlay/internal/lag"
	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/record"
)

// failureLog is a log that keeps which nodes one node has taken for failed, also for a moment.
type failureLog struct {
	slog.Handler
	mu     sync.Mutex
	failed []string
}

func (*failureLog) Enabled(_ context.Context, level slog.Level) bool { return level >= slog.LevelInfo }

func (l *failureLog) Handle(_ context.Context, r slog.Record) error {
	l.mu.Lock()
	defer l.mu.Unlock()

	r.Attrs(func(a slog.Attr) bool {
		if r.Message == "peer failed" && a.Key == "node" {
			l.failed = append(l.failed, a.Value.String())
		}
		return true
	})
	return nil
}

func (l *failureLog) list() []string {
	l.mu.Lock()
	defer l.mu.Unlock()

	return slices.Clone(l.failed)
}

// fiveNodes starts a settled cluster with the default timing in a bubble of testing/synctest.
func fiveNodes(t *testing.T) (*cluster, map[string]*failureLog) {
	t.Cleanup(func() { time.Sleep(5 * time.Minute) }) // memberlist does not wait for its goroutines

	c, logs := newCluster(t, 5), map[string]*failureLog{}
	c.fabric.latency = simulatedLatency
	c.change = func(o *Options) {
		logs[o.Node] = &failureLog{Handler: slog.DiscardHandler}
		o.Log, o.Timing = slog.New(logs[o.Node]), Timing{}
	}

	c.startAll(5)
	c.wait("the nodes settle", c.settled(1))
	time.Sleep(10 * time.Second)
	return c, logs
}

// TestNewsOfFailuresIsChecked cuts a node off until it has given up on a peer. It returns with that news.
func TestNewsOfFailuresIsChecked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, logs := fiveNodes(t)

		for range 5 {
			before := len(logs["node-5"].list())
			c.fabric.split(map[netip.Addr]int{nodeAddr(5): 1})
			c.wait("node-5 takes a peer for failed", func() bool { return len(logs["node-5"].list()) > before })

			c.fabric.split(nil)
			time.Sleep(time.Minute)
		}

		for name, log := range logs {
			if wrong := slices.DeleteFunc(log.list(), func(n string) bool { return n == "node-5" }); name != "node-5" && len(wrong) > 0 {
				t.Errorf("%s has believed that these have failed: %v", name, wrong)
			}
		}
	})
}

// TestOverloadedNodeDoubtsItself has timers that fire a second late, and node-5 sees no packet for eight seconds.
func TestOverloadedNodeDoubtsItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, logs := fiveNodes(t)
		overloaded := func(d time.Duration) {
			for range d / (100 * time.Millisecond) {
				lag.Observe(time.Second)
				time.Sleep(100 * time.Millisecond)
			}
		}

		c.fabric.split(map[netip.Addr]int{nodeAddr(5): 1})
		overloaded(8 * time.Second)
		c.fabric.split(nil)
		overloaded(30 * time.Second)
		if failed := logs["node-5"].list(); len(failed) > 0 {
			t.Errorf("node-5 has taken these for failed: %v", failed)
		}

		// It still notices a real failure.
		c.fabric.split(map[netip.Addr]int{nodeAddr(4): 1})
		overloaded(30 * time.Second)
		if state := c.nodes["node-5"].Snapshot().Peer("node-4").State; state != record.Failed {
			t.Errorf("a node that was cut off 30 s ago is %s", state)
		}
	})
}

// lateTimers makes all nodes overloaded until the test ends.
func lateTimers(t *testing.T) {
	go func() {
		for t.Context().Err() == nil {
			lag.Observe(50 * time.Millisecond)
			time.Sleep(100 * time.Millisecond)
		}
	}()
}

// relayCounter counts the messages that a core gossips. No peer has answered over UDP.
type relayCounter struct {
	discard
	relayed int
}

func (r *relayCounter) Broadcast([]byte) { r.relayed++ }

func (*relayCounter) LastAck(string) time.Time { return time.Time{} }

// TestOverloadedCore checks that an overloaded node of a small cluster relays each delta, since its sender may not reach
// all nodes, and that it does not blame a firewall for the answers that it has read too late.
func TestOverloadedCore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Second)
		lag.Observe(time.Second)

		c, out := newTestCore(t, Settings{}), &relayCounter{}
		r := c.record("node-2", "10.244.2.0/24")
		c.meet(r)
		c.outbox.sender = out

		for range 20 {
			var delta record.Delta
			delta, r = record.Diff(r, r)
			c.handle(gossip.Message(record.Encode(delta)))
		}
		if out.relayed != 20 {
			t.Errorf("relayed %d of 20 deltas", out.relayed)
		}

		c.at = c.at.Add(time.Minute)
		if c.settle(); c.snapshot().Peer("node-2").TCPOnly {
			t.Error("node-2 counts as reachable over TCP only")
		}
		time.Sleep(time.Minute)
		if c.settle(); !c.snapshot().Peer("node-2").TCPOnly {
			t.Error("after the overload, the missing answers over UDP are not reported")
		}
	})
}

// TestOverloadedNodesNoticeAShutdown checks that each node dials a stopped peer, which counts as alive while its host answers.
func TestOverloadedNodesNoticeAShutdown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(5 * time.Minute) }) // memberlist does not wait for its goroutines

		const nodes = 24
		c := newCluster(t, nodes)
		c.change = func(o *Options) { o.Timing = Timing{} }
		c.startAll(nodes)
		c.wait("the nodes settle", c.settled(1))
		lateTimers(t)

		c.stop("node-5")
		c.fabric.split(map[netip.Addr]int{nodeAddr(5): 1})
		time.Sleep(15 * time.Second)
		for name := range c.nodes {
			if state := c.state(name, "node-5"); state != record.Failed {
				t.Errorf("after 15 s, node-5 is %s for %s", state, name)
			}
		}
	})
}

// TestOldDigestIsNoAck checks that a peer that returns must acknowledge a claim again. It may be another installation.
func TestOldDigestIsNoAck(t *testing.T) {
	c := newTestCore(t, Settings{Policy: ledger.Policy{SubnetLengthIPv4: 24, NeedsClaim: true}})
	r := c.record("node-2", "10.244.2.0/24")
	c.meet(r)
	for i := 0; i < 100 && !c.self.claimer.Has(ledger.Proposed); i++ {
		c.at = c.at.Add(100 * time.Millisecond)
		c.settle()
	}

	r.Version, r.Ledger = 2, c.claims.digest
	c.handle(gossip.Message(record.Encode(record.Records{From: r.Node, Records: []record.Record{r}})))
	if !c.acks.hasAcked("node-2") {
		t.Fatal("the same digest is no acknowledgement")
	}

	peer := gossip.Member{Name: "node-2", Address: nodePort(2), Meta: record.Metadata{ID: r.ID, Boot: r.Boot}.Encode()}
	for _, peer.Alive = range []bool{false, true} {
		c.handle(peer)
		c.at = c.at.Add(time.Minute)
		c.settle()
	}
	if !c.self.claimer.Has(ledger.Proposed) {
		t.Errorf("claims without a word from the returned peer: %v", c.self.claimer.Claims)
	}
}

// BenchmarkFailure cuts one of five nodes off 50 times. It reports the mean time until a peer knows that, in simulated seconds.
func BenchmarkFailure(b *testing.B) {
	const failures = 50
	var sum time.Duration

	for b.Loop() {
		sum = 0
		inBubble(b, func(t *testing.T) {
			c, logs := fiveNodes(t)
			for range failures {
				before, start := len(logs["node-1"].list()), time.Now()
				c.fabric.split(map[netip.Addr]int{nodeAddr(5): 1})
				for !slices.Contains(logs["node-1"].list()[before:], "node-5") {
					time.Sleep(time.Millisecond)
				}
				sum += time.Since(start)

				c.fabric.split(nil)
				time.Sleep(time.Minute + time.Since(start))
			}
		})
	}

	b.ReportMetric(sum.Seconds()/failures, "failure-s")
}

// TestOverloadDelaysNoUrgentHealth changes the health of an overloaded node just after it has published a warning.
func TestOverloadDelaysNoUrgentHealth(t *testing.T) {
	sent := &record.Alerting{Senders: []record.Sender{{Target: "chat", Delivered: []record.AlertID{7}}}}

	for name, test := range map[string]struct {
		health record.Health
		waits  bool
	}{
		"another warning":        {record.Health{Warnings: 2}, true},
		"first critical problem": {record.Health{Warnings: 2, Critical: 1}, false},
		"sent notification":      {record.Health{Warnings: 2, Alerting: sent}, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, _ := fiveNodes(t)
				peerHas := func(warnings int) bool {
					lag.Observe(40 * time.Millisecond)
					return c.nodes["node-2"].Snapshot().Peer("node-1").Health.Warnings == warnings
				}

				c.nodes["node-1"].Announce(Announcement{Info: record.Info{Health: record.Health{Warnings: 1}}})
				c.wait("the first warning arrives", func() bool { return peerHas(1) })

				start := time.Now()
				c.nodes["node-1"].Announce(Announcement{Info: record.Info{Health: test.health}})
				c.wait("the change arrives", func() bool { return peerHas(2) })

				if took := time.Since(start); (took > time.Second) != test.waits {
					t.Errorf("the change took %s of simulated time", took)
				}
			})
		})
	}
}

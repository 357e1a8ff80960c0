package membership

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/poplin-net/poplin/overlay/gossip"
	"github.com/poplin-net/poplin/overlay/internal/lag"
	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
)

// TestCost starts all nodes at once in simulated time, and bounds what each of them sends. The bounds of
// the start are for each peer, and those at rest for each second. Those of the start leave room for chance.
// A node that publishes before it has found its peers repeats that as in a small cluster. If all of 48 do, 7 packets become 13.
//
//gate:norace It takes about a minute with the race detector.
func TestCost(t *testing.T) {
	for _, size := range []struct {
		nodes       int
		start, rest traffic
	}{
		{nodes: 12, start: traffic{packets: 20, streams: 2.6, bytes: 11000}, rest: traffic{packets: 4.4, streams: 0.05, bytes: 700}},
		{nodes: 48, start: traffic{packets: 15, streams: 1.5, bytes: 11000}, rest: traffic{packets: 4.4, streams: 0.03, bytes: 900}},
	} {
		t.Run(fmt.Sprint(size.nodes), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				t.Cleanup(func() { time.Sleep(5 * time.Minute) }) // memberlist does not wait for its goroutines

				c := newCluster(t, size.nodes)
				c.fabric.latency = simulatedLatency
				c.settings.Roster = nil
				c.change = func(o *Options) {
					o.Timing = Timing{}
					o.Bootstrap = o.Node == nodeName(1)
					o.Join = []netip.AddrPort{nodePort(1)}
				}

				check := func(phase string, limit traffic, units float64) {
					sent := c.fabric.takeTraffic()
					units *= float64(size.nodes)
					got := traffic{sent.packets / units, sent.streams / units, sent.bytes / units}

					t.Logf("%s: %+.2f", phase, got)
					if got.packets > limit.packets || got.streams > limit.streams || got.bytes > limit.bytes {
						t.Errorf("%s: a node sends %+.2f, want at most %+.2f", phase, got, limit)
					}
				}

				c.startAll(size.nodes)
				time.Sleep(20 * time.Second)
				if !c.settled(1)() {
					t.Error("the nodes have not settled")
				}
				check("start", size.start, float64(size.nodes-1))

				const span = 2 * time.Minute
				time.Sleep(span)
				check("rest", size.rest, span.Seconds())
			})
		})
	}
}

// TestLargeClusterCatchesUp checks that a node learns the changes of a peer whose packets do not reach it, although nobody relays them.
func TestLargeClusterCatchesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := simulate(t, smallCluster+6, 0, false)
		time.Sleep(20 * time.Second)
		s.fabric.separate([2]netip.Addr{nodeAddr(1), nodeAddr(2)})

		s.change(0, func(a *Announcement) { a.Revision = "second" })
		time.Sleep(4 * time.Second)
		if !s.allKnow(func(p *peerlist.Peer) bool { return p.Name != nodeName(1) || p.Revision == "second" }) {
			t.Error("a node lacks the change")
		}
	})
}

// TestUrgentNewsDoesNotWait changes a pod just after a change that has made all peers collect news.
func TestUrgentNewsDoesNotWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := simulate(t, 2*smallCluster, 0, false)
		s.change(0, func(a *Announcement) { a.Revision = "second" })
		time.Sleep(2 * minRound)

		s.change(1, func(a *Announcement) { a.Pods[0].Ready = false })
		time.Sleep(2*minRound + 2*simulatedLatency)
		if !s.allKnow(func(p *peerlist.Peer) bool { return p.Name != nodeName(2) || !p.Pods[0].Ready }) {
			t.Error("a node still finds the pod ready")
		}
	})
}

// TestEarlyAck checks that an acknowledgement from before its sender was found counts, unless that has restarted since.
func TestEarlyAck(t *testing.T) {
	for boot, counts := range map[string]bool{"": true, "restarted": false} {
		c := newTestCore(t, Settings{Policy: ledger.Policy{SubnetLengthIPv4: 24, NeedsClaim: true}})
		c.meet(c.record("node-2", "10.244.2.0/24"))
		for i := 0; i < 100 && !c.self.claimer.Has(ledger.Proposed); i++ {
			c.at = c.at.Add(100 * time.Millisecond)
			c.settle()
		}

		r := c.record("node-3", "10.244.3.0/24")
		c.handle(gossip.Message(record.Encode(record.Ack{From: r.Node, Proposal: c.self.record.State, Entries: []ledger.Entry{r.Entry}})))
		meta := record.Metadata{ID: r.ID, Boot: r.Boot + boot}
		c.handle(gossip.Member{Name: r.Node, Address: nodePort(3), Meta: meta.Encode(), Alive: true})

		knowsClaim := slices.ContainsFunc(c.snapshot().Owners, func(o ledger.Owner) bool { return o.Node == r.Node })
		if c.acks.hasAcked(r.Node) != counts || knowsClaim != counts {
			t.Errorf("boot %q: acknowledged %v, knows the peer's claim %v", boot, c.acks.hasAcked(r.Node), knowsClaim)
		}
	}
}

// TestNewNodeHasNotFailed checks that a node of a large cluster is alive for a while if its new record comes before memberlist finds it.
func TestNewNodeHasNotFailed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // the lag of a real machine would add to the time
		c := newTestCore(t, Settings{})
		for i := 2; i <= smallCluster+2; i++ {
			c.meet(c.record(nodeName(i), podSubnet(i).String()))
		}

		old := c.record("node-51", "10.244.51.0/24")
		c.at = c.at.Add(time.Hour)
		c.settle()

		fresh := c.record("node-50", "10.244.50.0/24")
		c.handle(gossip.Message(record.Encode(record.Records{From: "node-2", Records: []record.Record{fresh, old}})))
		if s := c.snapshot(); s.Peer(fresh.Node).State != record.Alive || s.Peer(old.Node).State != record.Failed {
			t.Errorf("the node with a new record is %s, that with an old one %s", s.Peer(fresh.Node).State, s.Peer(old.Node).State)
		}

		c.at = c.at.Add(c.opts.Timing.GiveUp)
		if state := c.snapshot().Peer(fresh.Node).State; state != record.Failed {
			t.Errorf("a node that is never found stays %s", state)
		}
	})
}

// TestWholeDeltaNeedsNoEarlierOne skips a delta of a peer. With a pod, the next one is not enough.
func TestWholeDeltaNeedsNoEarlierOne(t *testing.T) {
	pods := []record.Pod{{Namespace: "default", Name: "web"}}

	for _, test := range []struct {
		before, after []record.Pod
		isEnough      bool
	}{{nil, nil, true}, {pods, nil, true}, {nil, pods, false}} {
		c := newTestCore(t, Settings{})
		r := c.record("node-2", "10.244.2.0/24")
		r.Pods = test.before
		c.meet(r)

		next := r
		next.Pods = test.after
		_, r = record.Diff(r, next)
		next.MTU = 1234
		delta, r := record.Diff(r, next)
		c.handle(gossip.Message(encodeDelta(delta, r)))

		peer := c.snapshot().Peer("node-2")
		if (peer.MTU == 1234) != test.isEnough || c.peers.records.Complete() != test.isEnough || len(peer.Pods) > 0 {
			t.Errorf("%+v: MTU %d, pods %v", test, peer.MTU, peer.Pods)
		}
	}
}

// TestOverloadCollectsBrokenPaths lets the paths of an overloaded node flap. Its last word must still arrive.
func TestOverloadCollectsBrokenPaths(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := simulate(t, smallCluster+2, 0, false)
		lateTimers(t)
		time.Sleep(20 * time.Second)
		s.fabric.takeTraffic()

		for i := range 20 {
			s.change(0, func(a *Announcement) { a.Broken = []string{nodeName(i + 2)} })
			time.Sleep(500 * time.Millisecond)
		}
		time.Sleep(10 * time.Second)

		if !s.allKnow(func(p *peerlist.Peer) bool { return p.Name != nodeName(1) || !p.Reaches(nodeName(21)) }) {
			t.Error("the last change has not arrived")
		}
		if sent := s.fabric.takeTraffic(); sent.bytes > 250_000 {
			t.Errorf("the cluster has sent %+.0f", sent)
		}
	})
}

// sentKinds counts the proposals and acknowledgements that a core sends.
type sentKinds struct {
	discard
	count map[string]int
}

func (s sentKinds) add(way string, data []byte) {
	message, _ := record.Decode(data)
	s.count[fmt.Sprintf("%s %T", way, message)]++
}

func (s sentKinds) SendPacket(_ string, _ netip.AddrPort, data []byte) { s.add("packet", data) }
func (s sentKinds) Send(_ string, _ netip.AddrPort, data ...[]byte)    { s.add("stream", data[0]) }

// TestCrowdedClaimTriesPackets lets a node ask silent peers for acknowledgements, and be asked twice for one.
func TestCrowdedClaimTriesPackets(t *testing.T) {
	for isOverloaded, packets := range map[bool]int{false: 0, true: 1} {
		synctest.Test(t, func(t *testing.T) {
			c := newTestCore(t, Settings{Policy: ledger.Policy{SubnetLengthIPv4: 24, NeedsClaim: true}})
			for i := 2; i <= smallCluster+2; i++ {
				c.meet(c.record(nodeName(i), podSubnet(i).String()))
			}

			asking := c.record("node-50", "10.244.50.0/24")
			asking.Claims[0].Confirmed = false
			c.meet(asking)

			sent := sentKinds{count: map[string]int{}}
			c.outbox.sender = sent
			if isOverloaded {
				lag.Observe(50 * time.Millisecond)
			}

			for range 2 {
				c.handle(gossip.Message(record.Encode(record.Proposal{Head: asking.Head})))
				for range 100 {
					c.at = c.at.Add(100 * time.Millisecond)
					c.settle()
				}
			}

			n := sent.count
			if n["packet record.Ack"] != packets || n["stream record.Ack"] != 2-packets ||
				(n["packet record.Proposal"] > smallCluster) != isOverloaded || n["stream record.Proposal"] <= smallCluster {
				t.Errorf("overloaded %v: sent %v", isOverloaded, n)
			}

			time.Sleep(time.Minute)
			lag.Observe(11 * time.Millisecond) // the next simulation then starts without the lag of this one
		})
	}
}

// TestIdleRoundsGrowRare checks the pause between the rounds of a large cluster. It must not delay the end of a peer's grace.
func TestIdleRoundsGrowRare(t *testing.T) {
	c := newTestCore(t, Settings{})
	for i := 2; i <= 101; i++ {
		c.meet(c.record(nodeName(i), podSubnet(i).String()))
	}

	for _, step := range []struct {
		event any
		after time.Duration
		want  time.Duration
	}{
		{nil, time.Minute, 20 * time.Second},
		{gossip.Member{Name: "node-2"}, time.Second, idleWait},
		{nil, c.opts.Timing.StopGrace, 20 * time.Second},
	} {
		c.handle(step.event)
		c.at = c.at.Add(step.after)
		if got := c.settle(); got != step.want {
			t.Errorf("%+v: the next round is after %v", step, got)
		}
	}
}

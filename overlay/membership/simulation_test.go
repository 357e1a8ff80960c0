package membership

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/poplin-net/poplin/overlay/gossip"
	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
)

// simulation is a cluster of real agents with the default timing, in a bubble of testing/synctest. Computing
// takes no time there. Gossip is not encrypted, because watching the key file would stop the bubble's clock.
type simulation struct {
	fabric    *fabric
	agents    []*Agent
	announced []Announcement // by each agent
}

const (
	simulatedPods    = 30 // of each node
	simulatedLatency = time.Millisecond
)

// simulate starts an idle cluster whose nodes know each other's records. It forms the cluster without
// gossiping them, which would take several times the processor time of what is measured afterwards.
func simulate(t *testing.T, nodes int, loss float64, nodeKeys bool) *simulation {
	c := newCluster(t, nodes)
	c.fabric.latency, c.fabric.loss = simulatedLatency, loss
	c.change = func(o *Options) { o.Timing = Timing{} }
	c.settings.PodCIDRs = []netip.Prefix{netip.MustParsePrefix("10.244.0.0/14")}
	if nodeKeys {
		c.settings = keyedSettings(0, nodes)
	}

	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	t.Cleanup(func() {
		cancel()
		running.Wait()
		time.Sleep(time.Minute) // memberlist does not wait for its goroutines
	})

	s := &simulation{fabric: c.fabric}
	for i := 1; i <= nodes; i++ {
		a, err := Open(c.options(i))
		if err != nil {
			t.Fatal(err)
		}
		a.core.outbox.sender = discard{}
		if nodeKeys {
			c.settings.PrivateKeys = [][32]byte{privateKey(i)}
		} else {
			a.core.self.claimer.Claims = []ledger.ClaimStatus{
				{Prefix: podSubnet(i), Epoch: a.core.claims.clock.Next(time.Now()), Stage: ledger.Confirmed},
			}
		}
		a.core.configure(c.settings)
		a.core.self.announcement = typicalAnnouncement(i)
		s.agents = append(s.agents, a)
		s.announced = append(s.announced, a.core.self.announcement)

		dial(a)
		running.Go(func() { a.network.Run(ctx) })
	}

	s.join(t)
	s.copyRecords()
	for _, a := range s.agents {
		a.core.outbox.sender = a.network
		running.Go(func() {
			for a.sleep(ctx, a.round()) {
			}
		})
	}

	time.Sleep(time.Second)
	return s
}

// dial makes the network of an agent without rounds dial these addresses.
func dial(a *Agent, addresses ...netip.AddrPort) {
	local := a.core.local()
	local.Absent = addresses
	a.network.Update(local)
}

// join makes all nodes members, and waits until memberlist has gossiped that.
func (s *simulation) join(t *testing.T) {
	for range 2 { // the second time, node-1 knows all nodes
		for _, a := range s.agents[1:] {
			dial(a, nodePort(1))
			time.Sleep(5 * simulatedLatency)
			dial(a)
		}
		time.Sleep(4 * time.Second) // longer than the pause between two dials
	}
	time.Sleep(time.Duration(len(s.agents)) * 60 * time.Millisecond)

	for _, a := range s.agents {
		for _, event := range a.inbox.Take() {
			if _, isMessage := event.(gossip.Message); !isMessage {
				a.core.handle(event)
			}
		}
		a.core.peers.joining.setExchanged(time.Now())

		if alive, _ := a.core.peers.alive(); len(alive) != len(s.agents)-1 {
			t.Fatalf("%s has %d peers", a.core.self.Node, len(alive))
		}
	}
}

// copyRecords gives each node the records of all others.
func (s *simulation) copyRecords() {
	for range 2 { // the second time, the records have the digest of the whole ledger
		for _, a := range s.agents {
			a.core.publisher.publish(time.Now())
		}

		for _, a := range s.agents {
			for _, other := range s.agents {
				a.core.claims.ledger.Put(a.core.peers.records.Put(other.core.self.record).Entry)
			}
			for _, from := range a.core.firstHand.sources {
				from.verified = true
			}
			a.core.claims.digest = a.core.claims.ledger.Digest()
			a.core.store.saved, a.core.store.ledgerChanged = time.Now(), false
		}
		time.Sleep(digestDelay)
	}
}

func podSubnet(i int) netip.Prefix {
	return netip.PrefixFrom(netip.AddrFrom4([4]byte{10, byte(244 + i/256), byte(i), 0}), 24)
}

// hexDigits returns n digits that stand for a commit or a digest.
func hexDigits(of string, n int) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(of)))[:n] }

func revisionOf(commit string) string { return "main@" + hexDigits(commit, 7) }
func digestOf(tree string) string     { return "sha256:" + hexDigits(tree, 64) }

// typicalAnnouncement returns what the daemon of the i-th node publishes with VXLAN and a pool of load-balancer addresses.
func typicalAnnouncement(i int) Announcement {
	a := Announcement{Info: record.Info{
		Underlay: []netip.Addr{nodeAddr(i)}, Backend: record.Backend{Kind: "vxlan", Port: 8472, VNI: 1}, MTU: 1450,
		Revision: revisionOf("first"), Digest: digestOf("first"), HasHostPods: true,
		Pools:   map[netip.Addr]bool{netip.MustParseAddr("198.51.100.16"): true},
		Rollout: record.Verdict{Network: hexDigits("network", 16), Phase: record.PhaseAdopted},
	}}

	address := podSubnet(i).Addr().Next()
	for k := range simulatedPods {
		address = address.Next()
		name := fmt.Sprintf("checkout-%d-%02d", i, k)
		a.Pods = append(a.Pods, record.Pod{
			Namespace: "default", Name: name, Addresses: []netip.Addr{address}, Ready: true,
			Engine: "docker", Labels: map[string]string{"app": "checkout"},
			Digests: record.DigestLabels(map[string]string{"app": "checkout", "tier": "web", "instance": name}),
		})
	}
	return a
}

// change changes what an agent publishes.
func (s *simulation) change(agent int, edit func(*Announcement)) {
	a := &s.announced[agent]
	a.Pods = slices.Clone(a.Pods)
	edit(a)
	s.agents[agent].Announce(*a)
}

// allKnow reports whether the condition holds for each peer in the snapshot of each node.
func (s *simulation) allKnow(condition func(*peerlist.Peer) bool) bool {
	for _, a := range s.agents {
		peers := a.snapshot.Load().Peers
		for i := range peers {
			if !condition(&peers[i]) {
				return false
			}
		}
	}
	return true
}

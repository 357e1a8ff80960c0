package membership

import (
	"errors"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/overlay/gossip"
	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
)

// problemOf returns the problem with a code, or the zero value.
func problemOf(s peerlist.Snapshot, code record.ProblemCode) record.Problem {
	if i := slices.IndexFunc(s.Problems, func(p record.Problem) bool { return p.Code == code }); i >= 0 {
		return s.Problems[i]
	}
	return record.Problem{}
}

// TestPeerThatOnlyOthersReach checks that a peer is said to answer over TCP only if it has done so.
// It needs a simulated clock, because a process that a busy machine delays says nothing about its peers' protocols.
func TestPeerThatOnlyOthersReach(t *testing.T) {
	synctest.Test(t, testPeerThatOnlyOthersReach)
}

func testPeerThatOnlyOthersReach(t *testing.T) {
	t.Cleanup(func() { time.Sleep(time.Minute) }) // memberlist does not wait for its goroutines

	c := newCluster(t, 3)
	c.change = func(o *Options) { o.Timing.TCPOnly = time.Second }
	c.startAll(3)
	c.wait("three nodes settle", c.settled(1))

	c.fabric.separate([2]netip.Addr{nodePort(1).Addr(), nodePort(3).Addr()})
	c.wait("node-1 reports that node-3 does not answer at all", func() bool {
		s := c.nodes["node-1"].Snapshot()
		isSaidToAnswer := s.Peer("node-3").TCPOnly || problemOf(s, "gossip-tcp-only").Subject == "peer node-3"
		return problemOf(s, "gossip-indirect").Subject == "peer node-3" && !isSaidToAnswer
	})

	c.fabric.separate([2]netip.Addr{})
	c.wait("the problem ends", func() bool { return len(c.nodes["node-1"].Snapshot().Problems) == 0 })
}

// TestRemedyOfCloneRemovesKeys checks that the copy keeps nothing by which peers take it for the original.
func TestRemedyOfCloneRemovesKeys(t *testing.T) {
	c := newTestCore(t, Settings{})
	meta := record.Metadata{ID: c.self.ID, Boot: "ffffffff"}
	c.handle(gossip.Member{Name: "node-2", Address: nodePort(2), Meta: meta.Encode(), Alive: true})

	_, files, _ := strings.Cut(problemOf(c.snapshot(), "node-cloned").Remedy, "; rm -f ")
	for _, name := range []durable.Name{durable.Identity, durable.Claims, durable.WireGuardKey, durable.NextKey, durable.FormerKeys} {
		if !slices.Contains(strings.Fields(files), name.In(c.store.dir)) {
			t.Errorf("the remedy leaves %s: it removes %q", name, files)
		}
	}
}

// TestSubnetGoneAtStart checks which pods keep a subnet of the state directory that another node has.
func TestSubnetGoneAtStart(t *testing.T) {
	for name, test := range map[string]struct {
		isFresh bool
		engine  string
		after   time.Duration // in contact with a peer
		remedy  string        // "": the node gives the subnet up
	}{
		"boot":                   {isFresh: true},
		"restart of the daemon":  {remedy: "delete the Pod documents of default/web,"},
		"boot with a container":  {isFresh: true, engine: "docker", remedy: "remove the containers of default/web,"},
		"loss long after a boot": {isFresh: true, after: recheckTime, remedy: "delete the Pod documents of default/web,"},
	} {
		t.Run(name, func(t *testing.T) {
			subnet := netip.MustParsePrefix("10.244.1.0/24")
			c := reopenWithClaim(t, subnet)
			pod := record.Pod{Namespace: "default", Name: "web", Engine: test.engine, Addresses: []netip.Addr{subnet.Addr().Next().Next()}}
			c.self.announcement = Announcement{Pods: []record.Pod{pod}, FreshPods: test.isFresh}

			c.meet(c.record("node-2", "10.244.2.0/24"))
			c.at = c.at.Add(test.after)
			c.settle()

			c.claims.storeTombstone(ledger.Tombstone{What: "node-1", Clock: ledger.StampOf(c.at.Add(-time.Hour))})
			c.meet(c.record("node-3", subnet.String()))
			c.settle()

			s := c.snapshot()
			isKept := slices.ContainsFunc(s.Claims, func(o ledger.ClaimStatus) bool { return o.Prefix == subnet })
			if got := problemOf(s, "subnet-lost").Remedy; isKept != (test.remedy != "") || !strings.HasPrefix(got, test.remedy) {
				t.Errorf("claims %v, remedy %q", s.Claims, got)
			}
		})
	}
}

// reopenWithClaim returns a core that has had peers and a subnet before its start.
func reopenWithClaim(t *testing.T, subnet netip.Prefix) *testCore {
	t.Helper()
	s := claiming()
	c := newTestCore(t, s)
	c.peers.joining.hadPeers = true

	claimer := c.self.claimer
	claimer.Claims = []ledger.ClaimStatus{{Prefix: subnet, Epoch: ledger.StampOf(c.at.Add(-100 * time.Hour)), Stage: ledger.Confirmed}}
	if err := errors.Join(c.store.saveClaims(claimer), c.store.saveLedger()); err != nil {
		t.Fatal(err)
	}

	c, err := openTestCore(c.store.dir, s)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// claiming returns the settings of a cluster without Node documents.
func claiming() Settings {
	ranges := []netip.Prefix{netip.MustParsePrefix("10.244.0.0/16")}
	return Settings{Policy: ledger.Policy{PodCIDRs: ranges, SubnetLengthIPv4: 24, NeedsClaim: true}}
}

// TestRestartWithoutPeersRunning checks that a node that has a subnet and knows its peers is not told the opposite.
func TestRestartWithoutPeersRunning(t *testing.T) {
	c := reopenWithClaim(t, netip.MustParsePrefix("10.244.1.0/24"))
	c.settle()
	if p := problemOf(c.snapshot(), "no-peers-known"); p.What != "" {
		t.Errorf("with a subnet: %v", p)
	}

	// A node that has had peers ignores --bootstrap.
	c.self.claimer.Claims = nil
	if p := problemOf(c.snapshot(), "no-peers-known"); !strings.Contains(p.Remedy, "poplin cleanup") {
		t.Errorf("without a subnet: %v", p)
	}

	c.peers.records.Put(c.record("node-2", "10.244.2.0/24"))
	if p := problemOf(c.snapshot(), "no-peers-known"); p.What != "" {
		t.Errorf("with a known peer: %v", p)
	}
}

// TestRenamedHost follows the remedy for a host that has come back under another name, without Node documents.
func TestRenamedHost(t *testing.T) {
	for _, hadClaim := range []bool{true, false} {
		c := newTestCore(t, claiming())
		former, renamed := c.record("node-2", "10.244.2.0/24"), c.record("node-3", "10.244.3.0/24")
		former.Underlay = []netip.Addr{netip.MustParseAddr("192.0.2.9"), netip.MustParseAddr("2001:db8::9")}
		renamed.Underlay = former.Underlay
		former.Stopping = former.Stamp
		if !hadClaim {
			former.Claims = nil
		}

		c.meet(former)
		c.handle(gossip.Member{Name: "node-2", Address: c.peers.members.byName["node-2"].address})
		c.meet(renamed)

		s := c.snapshot()
		if s.Peer("node-2").State != record.Failed || len(s.Problems) != 1 ||
			!strings.Contains(s.Problems[0].Remedy, "poplin release node-2") {
			t.Errorf("node-2 is %s, problems %v", s.Peer("node-2").State, s.Problems)
		}

		if err := c.claims.release("node-2"); err != nil {
			t.Error(err)
		}
		if s := c.snapshot(); s.Peer("node-2") != nil || len(s.Problems) > 0 {
			t.Errorf("after the release: peers %v, problems %v", s.Peers, s.Problems)
		}
	}
}

// TestRenamingEndsConflict checks that a node publishes again as soon as its copy has another name.
func TestRenamingEndsConflict(t *testing.T) {
	c := newTestCore(t, claiming())
	renamed := c.record("node-2", "10.244.2.0/24")
	at := netip.MustParseAddrPort("192.0.2.9:7946")

	reported := gossip.Conflict{Name: "node-1", Address: c.self.network.Address, Other: at}
	c.namesakes.addConflict(conflict{Conflict: reported, certain: true})
	c.self.stale = slices.Repeat([]time.Time{c.at}, staleLimit)
	if p := problemOf(c.snapshot(), "node-name-conflict"); !strings.Contains(p.Remedy, durable.WireGuardKey.In(c.store.dir)) {
		t.Errorf("the remedy leaves a copy its key: %v", p)
	}

	c.meet(renamed)
	if got := c.snapshot().Problems; len(got) > 0 || c.namesakes.mustNotPublish(c.at) {
		t.Errorf("problems %v", got)
	}
}

// TestRefusedPeer checks that a node blames no firewall for the packets that it refuses, and names no missing Node document.
func TestRefusedPeer(t *testing.T) {
	s := claiming()
	s.AllowedCIDRs = []netip.Prefix{netip.MustParsePrefix("198.51.100.0/24")}
	c := newTestCore(t, s)
	c.self.network.Source = c.self.network.Address.Addr()
	c.meet(c.record("node-2", "10.244.2.0/24"))

	c.outbox.sender = &relayCounter{}
	c.at = c.at.Add(time.Minute)
	c.handle(gossip.Refused(c.peers.members.byName["node-2"].address.Addr()))
	c.settle()

	var codes []record.ProblemCode
	for _, p := range c.snapshot().Problems {
		codes = append(codes, p.Code)
		if strings.Contains(p.Remedy, "Node") {
			t.Errorf("%s: %s", p.Code, p.Remedy)
		}
	}
	if !slices.Equal(codes, []record.ProblemCode{"gossip-refused", "gossip-source"}) {
		t.Errorf("problems %v", codes)
	}
}

// TestOwnFormerName checks that a renamed host does not wait for its former daemon.
func TestOwnFormerName(t *testing.T) {
	c := newTestCore(t, claiming())
	former := c.record("node-2", "10.244.2.0/24")
	former.Stopping = former.Stamp
	c.meet(former)
	c.handle(gossip.Member{Name: "node-2", Address: c.self.network.Address})

	if got := c.snapshot().Peer("node-2").State; got != record.Failed {
		t.Errorf("the former name is %s", got)
	}
}

// TestJoinWithOtherKey checks that a new node names a wrong key, although no document names its peers.
func TestJoinWithOtherKey(t *testing.T) {
	c := newTestCore(t, claiming())
	c.opts.Join = []netip.AddrPort{nodePort(2)}
	c.handle(gossip.Dialed{Address: nodePort(2), Err: errors.New("failed to join: no installed keys could decrypt the message")})

	if p := problemOf(c.snapshot(), "gossip-key-differs"); !strings.Contains(p.What, nodePort(2).Addr().String()) {
		t.Errorf("problems %v", c.snapshot().Problems)
	}
}

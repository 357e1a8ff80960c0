package membership

import (
	"errors"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/overlay/gossip"
	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/record"
)

// problemOf returns the problem with a code, or the zero value.
func problemOf(s Snapshot, code record.ProblemCode) record.Problem {
	if i := slices.IndexFunc(s.Problems, func(p record.Problem) bool { return p.Code == code }); i >= 0 {
		return s.Problems[i]
	}
	return record.Problem{}
}

// TestPeerThatOnlyOthersReach checks that a peer is said to answer over TCP only if it has done so.
func TestPeerThatOnlyOthersReach(t *testing.T) {
	t.Parallel()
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

			c.storeTombstone(ledger.Tombstone{What: "node-1", Clock: ledger.StampOf(c.at.Add(-time.Hour))})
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
	s := Settings{Policy: ledger.Policy{PodCIDRs: []netip.Prefix{netip.MustParsePrefix("10.244.0.0/16")}, SubnetLengthIPv4: 24, NeedsClaim: true}}
	c := newTestCore(t, s)
	c.joining.hadPeers = true

	claimer := c.claims.claimer
	claimer.Claims = []ledger.ClaimStatus{{Prefix: subnet, Epoch: ledger.StampOf(c.at.Add(-100 * time.Hour)), Stage: ledger.Confirmed}}
	if err := errors.Join(c.saveClaims(claimer), c.saveLedger()); err != nil {
		t.Fatal(err)
	}

	c, err := openTestCore(c.store.dir, s)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

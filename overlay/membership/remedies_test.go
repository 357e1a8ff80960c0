package membership

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/overlay/gossip"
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

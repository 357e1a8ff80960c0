package membership

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/poplin-net/poplin/overlay/gossip"
	"github.com/poplin-net/poplin/overlay/internal/seal"
	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/record"
)

// receiveSealed delivers a message of a peer to node-1.
func (c *testCore) receiveSealed(peer int, message any) {
	keyring := seal.NewKeyring("", nodeName(peer), [][32]byte{privateKey(peer)}, map[string]string{"node-1": publicKey(1)})
	c.handle(gossip.Message(keyring.Seal("node-1", record.Encode(message))))
	c.settle()
}

// answer lets a peer answer the request that waits.
func (c *testCore) answer(peer int, r record.Record) {
	c.receiveSealed(peer, record.Records{From: r.Node, Records: []record.Record{r}, Nonce: c.firstHand.sources[r.Node].nonce})
}

// meetVerified lets a peer become alive and prove its key.
func (c *testCore) meetVerified(peer int) record.Record {
	r := c.record(nodeName(peer), fmt.Sprintf("10.244.%d.0/24", peer))
	r.MTU = 1500
	c.meet(r)
	c.answer(peer, r)
	return r
}

// TestMissedSwitch checks that a node that was down during the switch, and has not got the commit yet,
// exchanges records with a node that has.
func TestMissedSwitch(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Minute) }) // memberlist does not wait for its goroutines

		c := newCluster(t, 2)
		for i := 1; i <= 2; i++ {
			c.settings = keyedSettings(i, 2)
			c.settings.NodeKeys = i == 1
			c.start(i).Announce(announcePod(i, "pod"))
			time.Sleep(10 * time.Second) // node-1 stops repeating its first delta
		}

		c.wait("each knows the pod of the other", func() bool {
			return len(c.nodes["node-1"].Snapshot().Peer("node-2").Pods) == 1 && len(c.nodes["node-2"].Snapshot().Peer("node-1").Pods) == 1
		})

		c.nodes["node-1"].Configure(Settings{Policy: c.settings.Policy, Roster: c.settings.Roster, PrivateKeys: [][32]byte{privateKey(1)}})
		c.wait("node-2 stops sealing", func() bool {
			seals := make(chan bool)
			c.nodes["node-2"].inbox.Put(func(c *core) { seals <- c.outbox.checksSeals("node-1") })
			return !<-seals
		})
	})
}

// TestRetiredKey checks that nothing that was sealed with a former key of this node outlives that key.
// The holder of the key can seal in the name of any peer.
func TestRetiredKey(t *testing.T) {
	settings := keyedSettings(1, 2)
	settings.PrivateKeys = [][32]byte{privateKey(11), privateKey(1)}
	c := newTestCore(t, settings)
	own := c.meetVerified(2)

	forged := own
	forged.Version, forged.MTU = 1<<30, 999
	c.answer(2, forged)

	settings.PrivateKeys = settings.PrivateKeys[:1]
	c.configure(settings)
	c.settle()

	answer := record.Records{From: "node-2", Records: []record.Record{own}, Nonce: c.firstHand.sources["node-2"].nonce}
	keyring := seal.NewKeyring("", "node-2", [][32]byte{privateKey(2)}, map[string]string{"node-1": publicKey(11)})
	c.handle(gossip.Message(keyring.Seal("node-1", record.Encode(answer))))

	if p := c.snapshot().Peer("node-2"); p.MTU != 1500 || p.Unverified {
		t.Errorf("after its answer: %+v", p)
	}
}

// TestPeerStopsAnswering checks that a verified peer is reported when it restarts with another key or release.
func TestPeerStopsAnswering(t *testing.T) {
	c := newTestCore(t, keyedSettings(1, 2))
	r := c.meetVerified(2)

	r.Generation++
	c.handle(gossip.Message(record.Encode(r.State)))
	for range 2 * quickAttempts {
		c.at = c.at.Add(firstHandEvery)
		c.settle()
	}
	if s := c.snapshot(); !s.Peer("node-2").Unverified || !strings.Contains(fmt.Sprint(s.Problems), "changes of node-2 are ignored") {
		t.Errorf("without an answer: %+v", s)
	}

	c.answer(2, r)
	if s := c.snapshot(); s.Peer("node-2").Unverified || strings.Contains(fmt.Sprint(s.Problems), "changes of node-2 are ignored") {
		t.Errorf("after its answer: %+v", s)
	}
}

// TestRemovedRecord checks that a new host does not inherit the record of a revoked one with its name.
func TestRemovedRecord(t *testing.T) {
	c := newTestCore(t, keyedSettings(1, 3))
	c.meetVerified(3)
	c.configure(keyedSettings(1, 2))

	again := keyedSettings(1, 3)
	again.Roster[2].PublicKey = publicKey(33)
	c.configure(again)

	if p := c.snapshot().Peer("node-3"); p.ID != "" {
		t.Errorf("the new node-3: %+v", p)
	}
}

// TestJumpWithHead checks that the head of a jump, which nothing validates, says nothing about another node.
func TestJumpWithHead(t *testing.T) {
	c := newTestCore(t, keyedSettings(1, 3))
	sender, other := c.meetVerified(2), c.meetVerified(3)

	other.Stamp = ledger.StampOf(c.at.Add(72 * time.Hour))
	c.receiveSealed(2, record.Delta{State: sender.State, Jump: true, Head: &other.Head})

	if c.peers.hasOtherClock("node-3", c.at) {
		t.Errorf("problems: %v", c.snapshot().Problems)
	}
}

// TestPendingHearsay checks that a delta that was forged before node keys is not applied to the verified record.
func TestPendingHearsay(t *testing.T) {
	settings := keyedSettings(1, 2)
	settings.NodeKeys = false
	c := newTestCore(t, settings)

	own := c.record("node-2", "10.244.2.0/24")
	own.MTU = 1500
	meta := record.Metadata{ID: own.ID, Boot: own.Boot}
	c.handle(gossip.Member{Name: "node-2", Address: netip.MustParseAddrPort("192.0.2.2:7946"), Meta: meta.Encode(), Alive: true})

	forged := own.Head
	forged.Version, forged.MTU = 2, 999
	c.handle(gossip.Message(record.Encode(record.Delta{State: forged.State, Head: &forged})))

	c.configure(keyedSettings(1, 2))
	c.settle()
	c.answer(2, own)

	if p := c.snapshot().Peer("node-2"); p.MTU != 1500 {
		t.Errorf("after its answer: %+v", p)
	}
}

package membership

import (
	"testing"

	"github.com/poplin-net/poplin/overlay/gossip"
	"github.com/poplin-net/poplin/overlay/internal/seal"
	"github.com/poplin-net/poplin/overlay/record"
)

// sealedAs returns a message for node-1 with a seal in the name of a sender, made with the key of any node.
func sealedAs(sender string, key int, message []byte) []byte {
	return seal.NewKeyring("", sender, [][32]byte{privateKey(key)}, map[string]string{"node-1": publicKey(1)}).Seal("node-1", message)
}

// TestOnlyANodeSpeaksForItself sends each kind of message in the name of node-2. node-3 is a member, and node-4 is none.
func TestOnlyANodeSpeaksForItself(t *testing.T) {
	for _, test := range []struct {
		name, sender string
		key          int
		believed     bool
	}{
		{"its own seal", "node-2", 2, true},
		{"no seal", "", 0, false},
		{"its name with the key of a member", "node-2", 3, false},
		{"its name with the key of a removed host", "node-2", 4, false},
		{"the seal of a member", "node-3", 3, false},
		{"the seal of a removed host", "node-4", 4, false},
	} {
		for _, kind := range []string{"delta", "records", "question"} {
			t.Run(kind+" with "+test.name, func(t *testing.T) {
				c := newTestCore(t, keyedSettings(1, 3))
				c.questions.received = make(chan record.Question, 1)
				c.meetVerified(3)
				next := c.meetVerified(2)
				next.Version++
				next.MTU = 1280

				message := map[string][]byte{
					"delta":    record.Encode(record.Delta{State: next.State, Head: &next.Head}),
					"records":  record.Encode(record.Records{From: "node-2", Records: []record.Record{next}}),
					"question": record.Encode(record.Question{From: "node-2", ID: "1", Body: []byte("{}")}),
				}[kind]
				if test.sender != "" {
					message = sealedAs(test.sender, test.key, message)
				}
				c.handle(gossip.Message(message))
				c.settle()

				if believed := c.snapshot().Peer("node-2").MTU == next.MTU || len(c.questions.received) > 0; believed != test.believed {
					t.Errorf("believed: %t, want %t", believed, test.believed)
				}
			})
		}
	}
}

// TestReplayIsIgnored repeats true messages of node-2: of an older version, and of an earlier run of its daemon.
func TestReplayIsIgnored(t *testing.T) {
	c := newTestCore(t, keyedSettings(1, 2))
	first := c.record("node-2", "10.244.2.0/24")
	first.MTU = 1500
	c.meet(first)

	recorded := record.Records{From: "node-2", Records: []record.Record{first}, Nonce: c.firstHand.sources["node-2"].nonce}
	replay := func(when string, want int) {
		t.Helper()
		for range 2 { // the first replay causes a request, and the second arrives while that waits
			c.receiveSealed(2, recorded)
			c.receiveSealed(2, record.Records{From: "node-2", Records: recorded.Records})
			c.receiveSealed(2, record.Delta{State: first.State, Head: &first.Head})
		}

		if got := c.peers.recordOf("node-2").MTU; got != want {
			t.Fatalf("%s: MTU %d, want %d", when, got, want)
		}
	}
	replay("at first", 1500)

	next := first
	next.Version++
	next.MTU = 1400
	c.answer(2, next)
	replay("after a change", 1400)

	next.Generation++
	next.MTU = 1300
	c.receiveSealed(2, record.Delta{State: next.State, Head: &next.Head})
	replay("before the new run has answered", 1400)

	c.receiveSealed(2, record.Delta{State: next.State, Head: &next.Head})
	c.answer(2, next)
	replay("after a restart", 1300)
}

package membership

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/poplin-net/poplin/overlay/gossip"
	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/record"
)

// sentMessages collects the messages of a core by receiver; "" has the broadcasts.
type sentMessages struct {
	discard
	to map[string]string
}

func (o sentMessages) Publish(message []byte)   { o.Broadcast(message) }
func (o sentMessages) Broadcast(message []byte) { o.to[""] += string(message) }
func (o sentMessages) Send(name string, _ netip.AddrPort, messages ...[]byte) {
	o.to[name] += string(bytes.Join(messages, nil))
}

// receive handles a message, and returns what the core sends.
func (c *testCore) receive(message string) map[string]string {
	out := sentMessages{to: map[string]string{}}
	c.outbox.sender = out
	c.handle(gossip.Message(message))
	c.at = c.at.Add(2 * requestEvery)
	c.settle()
	return out.to
}

// newerFields are what a newer release adds to the head, a claim, the backend and a pod, by the key after them.
var newerFields = map[string]string{
	`"o":`: `"applied":{"at":18446744073709551615}`, `"p":`: `"zone":"a"`, `"kind":`: `"relay":[1,null]`, `"s":"shop"`: `"ports":[80]`,
}

// newer encodes a message as a newer release would.
func newer(message any) string {
	text := string(record.Encode(message))
	for key, field := range newerFields {
		text = strings.Replace(text, key, field+","+key, 1)
	}
	return text
}

// newRelay returns a core with the peer node-2, and a record of node-3, which is alive.
func newRelay(t *testing.T) (*testCore, record.Record) {
	c := newTestCore(t, Settings{})
	c.meet(c.record("node-2", "10.244.2.0/24"))

	r := c.record("node-3", "10.244.3.0/24")
	r.Backend.Kind = "vxlan"
	r.Pods = []record.Pod{{Namespace: "shop", Name: "web"}}
	c.handle(gossip.Member{Name: r.Node, Meta: record.Metadata{ID: r.ID, Boot: r.Boot}.Encode(), Alive: true})
	return c, r
}

// relayed returns the record of node-3 as node-2 gets it.
func (c *testCore) relayed() string {
	return c.receive(string(record.Encode(record.Request{From: "node-2", Nodes: []string{"node-3"}})))["node-2"]
}

func wantNewerFields(t *testing.T, message string) {
	t.Helper()
	for _, field := range newerFields {
		if strings.Count(message, field) != 1 {
			t.Errorf("%s is not once in %s", field, message)
		}
	}
}

// through010 returns a record as release 0.1.0 sends it: with the fields that it knows.
func through010(from string, r record.Record) string {
	type plain record.Record
	text, _ := json.Marshal(plain(r))
	return fmt.Sprintf("\x01r"+`{"f":%q,"r":[%s]}`, from, text)
}

func TestUnknownFieldsAreRelayed(t *testing.T) {
	t.Run("of a record, after a restart", func(t *testing.T) {
		c, r := newRelay(t)
		c.receive(newer(record.Records{From: r.Node, Records: []record.Record{r}}))
		c.stop()

		c, err := openTestCore(c.store.dir, c.settings)
		if err != nil {
			t.Fatal(err)
		}
		c.meet(c.record("node-2", "10.244.2.0/24"))
		wantNewerFields(t, c.relayed())
	})

	t.Run("of deltas", func(t *testing.T) {
		c, r := newRelay(t)
		first, r := record.Diff(record.Record{}, r)
		wantNewerFields(t, c.receive(newer(first))[""])

		withoutPods, _ := record.Diff(r, r)
		c.receive(newer(withoutPods))
		wantNewerFields(t, c.relayed())
	})

	t.Run("of a tombstone", func(t *testing.T) {
		c, _ := newRelay(t)
		message := fmt.Sprintf("\x01t"+`{"w":"node-9","c":%d,"by":"node-3"}`, uint64(ledger.StampOf(c.at)))
		if got := c.receive(message)[""]; !strings.Contains(got, message) {
			t.Errorf("gossiped %s", got)
		}
	})

	t.Run("but no other spelling of a known one", func(t *testing.T) {
		c, r := newRelay(t)
		c.receive(strings.Replace(newer(record.Records{From: r.Node, Records: []record.Record{r}}), `"o":`, `"MTU":-1,"mtu":0,"o":`, 1))
		wantNewerFields(t, c.relayed())
		if _, err := record.Decode([]byte(c.relayed())); err != nil {
			t.Error(err)
		}
	})

	t.Run("up to a limit", func(t *testing.T) {
		c, r := newRelay(t)
		for _, key := range []string{"zone", "ports"} {
			c.receive(strings.Replace(newer(record.Records{From: r.Node, Records: []record.Record{r}}), key, strings.Repeat("x", 9000), 1))
		}
		if c.drops["malformed"] != 2 {
			t.Errorf("drops: %v", c.drops)
		}
	})
}

func TestNewFieldsSurviveRelayBy010(t *testing.T) {
	c, r := newRelay(t)
	request := string(record.Encode(record.Request{From: "node-1", Nodes: []string{r.Node}}))
	if got := c.receive(through010("node-2", r))[r.Node]; got != request || c.owner("10.244.3.0/24") != r.Node {
		t.Fatalf("the record must be used, and be requested from its node: sent %q", got)
	}

	// A delta completes the head, but not the pods.
	delta, r := record.Diff(r, r)
	if got := c.receive(newer(delta))[r.Node]; got != request || strings.Contains(c.relayed(), "whole") {
		t.Fatalf("the record counts as whole after a delta: sent %q", got)
	}

	c.receive(newer(record.Records{From: r.Node, Records: []record.Record{r}}))
	if got := c.receive(through010("node-2", r))[r.Node]; got != "" {
		t.Errorf("sent %q although the record is whole", got)
	}
	wantNewerFields(t, c.relayed())
}

func TestRecordOf010IsRequestedOnce(t *testing.T) {
	c, r := newRelay(t)
	c.receive(through010("node-2", r))
	if got := c.receive(through010(r.Node, r))[r.Node]; got != "" || !c.peers.records.Complete() {
		t.Errorf("sent %q after the node has answered", got)
	}
}

func TestPeersCompleteTheRecordOfAFailedNode(t *testing.T) {
	c, r := newRelay(t)
	c.meet(c.record("node-4", "10.244.4.0/24"))
	c.handle(gossip.Member{Name: r.Node})
	c.receive(through010("node-2", r))

	got := c.receive(string(record.Encode(record.Summary{From: "node-4", Have: []ledger.State{r.State}})))["node-4"]
	if !strings.Contains(got, `["node-3"]`) {
		t.Fatalf("sent %q", got)
	}
	c.receive(newer(record.Records{From: "node-4", Records: []record.Record{r}}))
	wantNewerFields(t, c.relayed())
}

// TestDuplicatesCauseNoRound checks that a known delta neither causes the work of a round nor postpones it.
func TestDuplicatesCauseNoRound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, err := Open(newCluster(t, 2).options(1))
		if err != nil {
			t.Fatal(err)
		}

		r := (&testCore{at: time.Now()}).record("node-2", "10.244.2.0/24")
		first, r := record.Diff(record.Record{}, r)
		second, _ := record.Diff(r, r)

		// receive reports whether the deltas lead to a new snapshot.
		receive := func(deltas ...record.Delta) (worked bool, wait time.Duration) {
			before := a.snapshot.Load()
			for _, d := range deltas {
				a.inbox.Put(gossip.Message(record.Encode(d)))
			}
			wait = a.round()
			return a.snapshot.Load() != before, wait
		}

		_, wait := receive(first)
		time.Sleep(wait / 2)
		if worked, rest := receive(first, first); worked || rest != wait/2 {
			t.Errorf("after duplicates: worked %v, waits %v, want %v", worked, rest, wait/2)
		}

		time.Sleep(wait / 2)
		if worked, _ := receive(first); !worked {
			t.Error("a duplicate has postponed a round")
		}
		if worked, _ := receive(first, second); !worked {
			t.Error("a new delta is ignored beside a duplicate")
		}
	})
}

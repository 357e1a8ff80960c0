package membership

import (
	"strings"
	"testing"

	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
)

// TestLongProblemSpreads follows a problem that does not fit into a delta.
func TestLongProblemSpreads(t *testing.T) {
	c, r := newRelay(t)
	c.receive(string(record.Encode(record.Records{From: r.Node, Records: []record.Record{r}})))

	next := r
	next.Health = record.HealthOf([]record.Problem{{What: strings.Repeat("w", 400), Remedy: strings.Repeat("r", 400)}})
	next.Pods = []record.Pod{{Namespace: "shop", Name: "web", Ready: true}}
	delta, next := record.Diff(r, next)

	request := string(record.Encode(record.Request{From: "node-1", Nodes: []string{r.Node}}))
	if got := c.receive(string(record.Encode(delta)))[r.Node]; got != request {
		t.Errorf("sent %q", got)
	}
	before := c.snapshot()
	if !before.Peer(r.Node).Pods[0].Ready {
		t.Error("the pod waits for the problem")
	}

	if got := c.receive(string(record.Encode(record.Records{From: r.Node, Records: []record.Record{next}})))[r.Node]; got != "" {
		t.Errorf("sent %q although the record is whole", got)
	}
	if got := c.snapshot().Peer(r.Node).Health; got != next.Health {
		t.Errorf("the peer has %+v", got)
	}
}

func TestHealthOfPeersCausesNoRound(t *testing.T) {
	snapshot := func(info record.Info) peerlist.Snapshot {
		return peerlist.Snapshot{Peers: []peerlist.Peer{{Peer: record.Peer{Info: info}}}}
	}

	changed := snapshot(record.Info{Release: "0.2.0", Health: record.Health{Warnings: 1}})
	if !SameSnapshot(snapshot(record.Info{}), changed) || changed.Peers[0].Health.Warnings != 1 {
		t.Errorf("differs, or was changed: %+v", changed)
	}
}

// After a crash, the saved record may list an alert that has ended since. Other notifiers would inherit it, and tell its end again.
func TestSavedSendersAreNotPublished(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 2)
	c.startAll(2)
	c.wait("two nodes settle", c.settled(1))

	alerting := &record.Alerting{
		Problems: []record.Problem{{Code: "firewall-drops", What: "a chain drops packets"}},
		Senders:  []record.Sender{{Target: "webhook", Delivered: []record.AlertID{7}}},
	}
	c.nodes["node-2"].Announce(Announcement{Info: record.Info{Health: record.Health{Alerting: alerting}}})

	published := func() *record.Alerting { return c.nodes["node-1"].Snapshot().Peer("node-2").Health.Alerting }
	c.wait("node-1 knows the sender", func() bool { return published() != nil })
	c.stop("node-2")

	restarted, err := Open(c.options(2))
	if err != nil {
		t.Fatal(err)
	}

	// The daemon announces the restored health until its first round has ended.
	c.run(restarted, 2).Announce(Announcement{Info: record.Info{Release: "restarted", Health: restarted.Restored().Health}})
	c.wait("node-1 has the new record", func() bool { return c.nodes["node-1"].Snapshot().Peer("node-2").Release == "restarted" })

	if got := published(); got == nil || len(got.Problems) != 1 || len(got.Senders) != 0 {
		t.Errorf("node-2 publishes %+v, want its problem and no sender", got)
	}
}

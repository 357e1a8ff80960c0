package membership

import (
	"strings"
	"testing"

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
	snapshot := func(info record.Info) Snapshot { return Snapshot{Peers: []Peer{{Peer: record.Peer{Info: info}}}} }

	changed := snapshot(record.Info{Release: "0.2.0", Health: record.Health{Warnings: 1}})
	if !SameSnapshot(snapshot(record.Info{}), changed) || changed.Peers[0].Health.Warnings != 1 {
		t.Errorf("differs, or was changed: %+v", changed)
	}
}

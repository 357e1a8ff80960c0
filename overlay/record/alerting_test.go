package record

import (
	"strings"
	"testing"
)

func TestAlertingIsBounded(t *testing.T) {
	large := &Alerting{Problems: make([]Problem, 100), Senders: make([]Sender, 100)}
	large.Problems[0].What = strings.Repeat("x", 1000)
	large.Senders[0] = Sender{Target: strings.Repeat("x", 1000), Delivered: make([]AlertID, 1000), Queued: make([]AlertID, 1000)}
	if (Info{Health: Health{Alerting: large}}).check() == nil {
		t.Error("a record beyond the limits is accepted")
	}

	info := Info{Health: Health{Alerting: large}}.Normalize()
	if err := info.check(); err != nil {
		t.Errorf("a node publishes what others refuse: %v", err)
	}

	// A change of a pod must still fit into one packet.
	before := Record{Head: Head{Info: info}}
	next := Record{Head: Head{Info: info.Normalize()}, Pods: []Pod{{Namespace: "shop", Name: "web"}}}
	if d, _ := Diff(before, next); d.Jump || !d.SameHealth {
		t.Errorf("delta %+v", d)
	}
}

package membership

import (
	"net/netip"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/poplin-net/poplin/overlay/gossip"
	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/record"
)

func TestMemberState(t *testing.T) {
	now := time.Date(2026, 11, 22, 12, 0, 0, 0, time.UTC)
	address := netip.MustParseAddrPort("192.0.2.2:7946")
	published := record.Record{Head: record.Head{Entry: ledger.Entry{State: ledger.State{ID: "a"}}}}
	stopping := published
	stopping.Stopping = 1
	found := func(alive bool) func(*members) {
		return func(m *members) {
			m.setState("node-2", address, record.Metadata{}, true, now.Add(-time.Hour))
			m.setState("node-2", address, record.Metadata{}, alive, now.Add(-30*time.Second))
		}
	}
	dialed := func(err error) func(*members) {
		return func(m *members) { found(false)(m); m.setDialed(gossip.Dialed{Address: address, Err: err}) }
	}
	for name, test := range map[string]struct {
		happened func(*members)
		record   record.Record
		starting bool
		want     record.Liveness
		stopping bool
	}{
		"alive":                       {found(true), published, false, record.Alive, false},
		"failed":                      {found(false), published, false, record.Failed, false},
		"stopping":                    {found(false), stopping, false, record.Alive, true},
		"stopping, port refused":      {dialed(syscall.ECONNREFUSED), stopping, false, record.Alive, true},
		"stopping, host off":          {dialed(syscall.ETIMEDOUT), stopping, false, record.Failed, false},
		"not dialled yet":             {func(*members) {}, published, true, record.Alive, false},
		"not found":                   {func(*members) {}, published, false, record.Failed, false},
		"never published":             {func(*members) {}, record.Record{}, true, record.Failed, false},
		"failed before this node did": {func(m *members) { m.failedBefore["node-2"] = true }, published, true, record.Failed, false},
	} {
		m := newMembers(Timing{}.withDefaults(""), nil)
		test.happened(&m)
		if state, stopping := m.state("node-2", test.record, test.starting, now); state != test.want || stopping != test.stopping {
			t.Errorf("%s: %s, stopping %t", name, state, stopping)
		}
	}
}

// TestJoining checks that a node has joined when it has the records of one peer
// and all others had time to answer, or when no peer answers.
func TestJoining(t *testing.T) {
	start := time.Date(2026, 11, 22, 12, 0, 0, 0, time.UTC)
	absent := []netip.AddrPort{netip.MustParseAddrPort("192.0.2.2:7946"), netip.MustParseAddrPort("192.0.2.3:7946")}
	for name, test := range map[string]struct {
		exchanged, alone bool
		dialed           int
		after            time.Duration
		want             bool
	}{
		"no answer yet":          {after: 9 * time.Second, dialed: 2},
		"no answer in time":      {after: 10 * time.Second, want: true},
		"one has answered":       {after: time.Millisecond, exchanged: true, dialed: 1},
		"others had time":        {after: joinWait, exchanged: true, dialed: 1, want: true},
		"all others were dialed": {after: time.Millisecond, exchanged: true, dialed: 2, want: true},
		"there are no others":    {alone: true, want: true},
	} {
		j := joining{timing: Timing{}.withDefaults(""), started: start, dialed: map[netip.AddrPort]bool{}}
		for _, a := range absent[:test.dialed] {
			j.dialed[a] = true
		}
		if test.exchanged {
			j.setExchanged(start)
		}
		if j.update(start.Add(test.after), test.alone, false, absent); j.done != test.want {
			t.Errorf("%s: joined %t", name, j.done)
		}
	}
}

// TestAccepts checks from which addresses gossip is accepted.
func TestAccepts(t *testing.T) {
	addr := netip.MustParseAddr
	nodes := []RosterNode{
		{Name: "plain", Addresses: []netip.Addr{addr("192.0.2.1"), addr("2001:db8::1")}},
		{Name: "behind-nat", Addresses: []netip.Addr{addr("198.51.100.1")}, Local: []netip.Addr{addr("10.0.0.1")}},
		{Name: "router", Addresses: []netip.Addr{addr("192.0.2.9")}, External: true},
	}
	ranges := []netip.Prefix{netip.MustParsePrefix("203.0.113.0/24"), netip.MustParsePrefix("2001:db8:1::/64")}
	documented := []string{"192.0.2.1", "2001:db8::1", "198.51.100.1", "10.0.0.1"}
	inRange := []string{"203.0.113.7", "2001:db8:1::7"}
	others := []string{"192.0.2.9", "192.0.2.2", "2001:db8::2"}
	for _, test := range []struct {
		name            string
		nodes           []RosterNode
		allowed         []netip.Prefix
		accepts, refuse []string
	}{
		{"no documents", nil, nil, slices.Concat(documented, inRange, others), nil},
		{"ranges only", nil, ranges, inRange, slices.Concat(documented, others)},
		{"nodes only", nodes, nil, documented, slices.Concat(inRange, others)},
		{"both", nodes, ranges, slices.Concat(documented, inRange), others},
	} {
		r := roster{removed: map[string]bool{}}
		r.update(test.nodes, "plain")
		for _, a := range slices.Concat(test.accepts, test.refuse) {
			if got := r.accepts(addr(a), test.allowed); got != slices.Contains(test.accepts, a) {
				t.Errorf("%s: %s accepted: %t", test.name, a, got)
			}
		}
	}
}

func TestRosterUpdate(t *testing.T) {
	r := roster{names: []string{"node-1", "node-2", "node-3"}, removed: map[string]bool{}}
	if !r.includes("node-9") {
		t.Error("a node is excluded before there are documents")
	}
	left, changed := r.update([]RosterNode{{Name: "node-2"}, {Name: "router", External: true}}, "node-1")
	if !slices.Equal(left, []string{"node-3"}) || !changed || r.includes("node-3") || !r.removed["node-3"] || r.onlyHas("node-1") || !r.onlyHas("node-2") {
		t.Errorf("left %v, changed %t, roster %+v", left, changed, r)
	}
	r.update([]RosterNode{{Name: "node-3"}}, "node-1")
	if r.removed["node-3"] || !r.removed["node-2"] {
		t.Errorf("node-3 was added again: %+v", r)
	}
	if left, _ := r.update(nil, "node-1"); len(left)+len(r.removed) != 0 || !r.includes("node-2") {
		t.Errorf("without a roster: left %v, roster %+v", left, r)
	}
}

// TestReleaseDuringPartition checks that a node learns of its release from the first exchange after a partition.
// memberlist finds the peer alive only after that exchange, and the next one may be 30 seconds away.
func TestReleaseDuringPartition(t *testing.T) {
	c := newTestCore(t, Settings{Roster: []RosterNode{{Name: "node-1"}, {Name: "node-2"}, {Name: "node-3"}, {Name: "node-4"}}})
	c.meet(c.record("node-2", "10.244.2.0/24"))
	c.meet(c.record("node-3", "10.244.3.0/24"))
	c.handle(gossip.Member{Name: "node-2"})
	c.handle(gossip.Member{Name: "node-3"})
	c.configure(Settings{Roster: []RosterNode{{Name: "node-1"}, {Name: "node-2"}, {Name: "node-4"}}})
	c.at = c.at.Add(time.Minute)

	release := []ledger.Tombstone{{What: "node-1", Clock: ledger.StampOf(c.at)}}
	for _, sender := range []struct {
		name, state string
		accepted    bool
	}{
		{"node-3", "removed", false},
		{"node-4", "never seen", false},
		{"node-2", "failed", true},
	} {
		c.handle(gossip.Message(record.Encode(record.Summary{From: sender.name, Tombstones: release})))
		if got := c.claims.ledger.Tombstone("node-1") > 0; got != sender.accepted {
			t.Errorf("release from a node that is %s: accepted %t, want %t", sender.state, got, sender.accepted)
		}
	}
	if got := c.drops["unauthorized"]; got != 1 {
		t.Errorf("%d messages count as unauthorized, want only that of the removed node", got)
	}
}

package membership

import (
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/overlay/gossip"
	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/record"
)

// testCore is a core without a network whose clock the test sets.
type testCore struct {
	*core
	at    time.Time
	drops map[string]int
}

func newTestCore(t *testing.T, s Settings) *testCore {
	t.Helper()
	if s.PodCIDRs == nil {
		s.PodCIDRs = []netip.Prefix{netip.MustParsePrefix("10.244.0.0/16")}
	}
	c, err := openTestCore(t.TempDir(), s)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// openTestCore opens the core of node-1 with the files in dir.
func openTestCore(dir string, s Settings) (*testCore, error) {
	c := &testCore{at: time.Date(2026, 11, 22, 12, 0, 0, 0, time.UTC), drops: map[string]int{}}
	o := Options{
		Config: gossip.Config{Node: "node-1", Log: slog.New(slog.DiscardHandler)}, StateDir: dir, MachineIDFile: os.DevNull,
		Timing: Timing{}.withDefaults(""), Now: func() time.Time { return c.at },
	}
	core, err := openCore(o)
	if err != nil {
		return nil, err
	}
	c.core = core
	c.outbox.sender, c.dropped.count = discard{}, func(reason string) { c.drops[reason]++ }
	c.configure(s)
	c.setStatus(gossip.Status{Address: netip.MustParseAddrPort("192.0.2.1:7946")})
	return c, nil
}

// record returns a record of another node with one claim.
func (c *testCore) record(name, subnet string) record.Record {
	id := strings.Repeat(name[len(name)-1:], ledger.IDLength)
	s := ledger.StampOf(c.at)
	return record.Record{Head: record.Head{Entry: ledger.Entry{
		State: ledger.State{Node: name, ID: id, Generation: 1, Version: 1}, Birth: s, Boot: "01010101", Stamp: s,
		Claims: []ledger.Claim{{Prefix: netip.MustParsePrefix(subnet), Epoch: s, Confirmed: true}},
	}}}
}

// meet lets a node become alive and send its record.
func (c *testCore) meet(r record.Record) {
	c.handle(gossip.Member{Name: r.Node, Address: netip.MustParseAddrPort("192.0.2.9:7946"), Meta: record.Metadata{ID: r.ID, Boot: r.Boot}.Encode(), Alive: true})
	c.handle(gossip.Message(record.Encode(record.Records{From: r.Node, Records: []record.Record{r}})))
	c.handle(gossip.Message(record.Encode(record.Summary{From: r.Node})))
	c.settle()
}

func (c *testCore) owner(subnet string) string {
	for _, o := range c.snapshot().Owners {
		if o.Prefix.String() == subnet {
			return o.Node
		}
	}
	return ""
}

// TestRetention checks that without a roster a failed node keeps its subnet for
// the retention. The node may have renewed its stamp up to refreshEvery before
// it failed. Its record is removed some time later.
func TestRetention(t *testing.T) {
	c := newTestCore(t, Settings{Retention: time.Hour})
	r := c.record("node-2", "10.244.2.0/24")
	c.meet(r)
	c.handle(gossip.Member{Name: "node-2"})
	for _, step := range []struct {
		after time.Duration
		owner string
		peer  bool
		known int
	}{
		{refreshEvery + 59*time.Minute, "node-2", true, 1},
		{2 * time.Minute, "", false, 1},
		{forgetAfter, "", false, 0},
	} {
		c.at = c.at.Add(step.after)
		c.settle()
		_, known := c.peers.records.Get(r.Key())
		if got := c.owner("10.244.2.0/24"); got != step.owner || (c.snapshot().Peer("node-2") != nil) != step.peer || known != (step.known == 1) {
			t.Errorf("after %v: owner %q, peers %v, known %v", step.after, got, c.snapshot().Peers, known)
		}
	}
	// A peer that still has the record does not bring it back.
	c.meet(c.record("node-3", "10.244.3.0/24"))
	c.handle(gossip.Message(record.Encode(record.Records{From: "node-3", Records: []record.Record{r}})))
	c.settle()
	if got := c.owner("10.244.2.0/24"); got != "" {
		t.Errorf("%s was added again", got)
	}
}

// TestNoRetentionWithRoster checks that with a roster a failed node keeps its
// subnet forever.
func TestNoRetentionWithRoster(t *testing.T) {
	c := newTestCore(t, Settings{Retention: time.Hour, Roster: []RosterNode{{Name: "node-1"}, {Name: "node-2"}}})
	c.meet(c.record("node-2", "10.244.2.0/24"))
	c.handle(gossip.Member{Name: "node-2"})
	c.at = c.at.Add(1000 * time.Hour)
	c.settle()
	if c.owner("10.244.2.0/24") != "node-2" || c.snapshot().Peer("node-2").State != record.Failed {
		t.Error("node-2 lost its subnet")
	}
}

// TestClaimOfNodeOutsideRoster checks that a node that was never in the roster
// keeps its claims: the documents here may be older than those of other nodes.
func TestClaimOfNodeOutsideRoster(t *testing.T) {
	c := newTestCore(t, Settings{Roster: []RosterNode{{Name: "node-1"}, {Name: "node-2"}}})
	c.meet(c.record("node-2", "10.244.2.0/24"))
	c.handle(gossip.Message(record.Encode(record.Records{From: "node-2", Records: []record.Record{c.record("node-3", "10.244.3.0/24")}})))
	c.configure(Settings{Roster: []RosterNode{{Name: "node-1"}, {Name: "node-2"}, {Name: "node-4"}}})
	c.settle()
	s := c.snapshot()
	if len(c.claims.ledger.Tombstones()) != 0 || c.owner("10.244.3.0/24") != "" || len(c.claims.ledger.Claims()) != 2 {
		t.Errorf("tombstones %v, claims %v", c.claims.ledger.Tombstones(), c.claims.ledger.Claims())
	}
	if !strings.Contains(s.Problems[0].What, "node-3 claims 10.244.3.0/24, but has no Node document") {
		t.Errorf("problems %v", s.Problems)
	}
}

func TestExternalNodesAreAlive(t *testing.T) {
	addr := netip.MustParseAddr("192.0.2.7")
	c := newTestCore(t, Settings{Roster: []RosterNode{{Name: "node-1"}, {Name: "router", External: true, Addresses: []netip.Addr{addr}}}})
	p := c.snapshot().Peer("router")
	if p == nil || p.State != record.Alive || !p.External || p.Underlay[0] != addr {
		t.Errorf("router is %+v", p)
	}
	c.settle()
	if !c.peers.joining.done || len(c.peers.absent()) != 0 {
		t.Error("the core waits for an external node")
	}
}

func TestClockAheadIsRefused(t *testing.T) {
	c := newTestCore(t, Settings{})
	c.meet(c.record("node-2", "10.244.2.0/24"))
	r := c.record("node-3", "10.244.3.0/24")
	r.Claims[0].Epoch = ledger.StampOf(c.at.Add(25 * time.Hour))
	c.handle(gossip.Message(record.Encode(record.Records{From: "node-2", Records: []record.Record{r}})))
	c.handle(gossip.Message(record.Encode(ledger.Tombstone{What: "node-2", Clock: r.Claims[0].Epoch})))
	if c.drops["clock"] != 2 || c.owner("10.244.2.0/24") != "node-2" || c.owner("10.244.3.0/24") != "" || c.claims.clock.Last() > ledger.StampOf(c.at.Add(time.Hour)) {
		t.Errorf("drops %v, clock %v", c.drops, c.claims.clock.Last())
	}
}

// TestStaleGeneration checks that a node whose state directory was restored
// from a backup starts a generation after the one that its peers know. If that
// happens repeatedly, the node reports that it has a clone.
func TestStaleGeneration(t *testing.T) {
	c := newTestCore(t, Settings{})
	c.settle()
	mine := c.self.record
	later := mine
	later.Generation, later.Boot = mine.Generation+7, "ffffffff"
	c.meet(c.record("node-2", "10.244.2.0/24"))
	c.handle(gossip.Message(record.Encode(record.Records{From: "node-2", Records: []record.Record{later}})))
	c.settle()
	if c.self.record.Generation != later.Generation+1 {
		t.Errorf("generation %d after %d was seen", c.self.record.Generation, later.Generation)
	}
	f, err := readFiles(c.store.dir)
	if err != nil || f.identity.Generation != c.self.record.Generation {
		t.Errorf("generation on disk %d, %v", f.identity.Generation, err)
	}
	for range staleLimit {
		later.Generation = c.self.Generation + 1
		c.handle(gossip.Message(record.Encode(record.Records{From: "node-2", Records: []record.Record{later}})))
		c.settle()
	}
	version := c.self.record.Version
	c.self.announcement.MTU = 1234
	c.settle()
	if c.self.record.Version != version || !strings.Contains(c.snapshot().Problems[0].What, "one host is a copy of the other") {
		t.Errorf("a clone publishes version %d, problems %v", c.self.record.Version, c.snapshot().Problems)
	}
}

// TestForgedState checks that a node publishes a later state than a forged one, and
// that the other nodes accept it.
func TestForgedState(t *testing.T) {
	for name, forge := range map[string]func(s *ledger.State, now time.Time){
		"greatest generation": func(s *ledger.State, _ time.Time) { s.Generation = 1<<64 - 1 },
		"greatest accepted generation": func(s *ledger.State, now time.Time) {
			s.Generation = uint64(ledger.StampOf(now.Add(24 * time.Hour)))
		},
		"greatest version": func(s *ledger.State, _ time.Time) { s.Version = 1<<64 - 1 },
	} {
		t.Run(name, func(t *testing.T) {
			c, peer := newTestCore(t, Settings{}), newTestCore(t, Settings{})
			peer.self.Node = "node-2"
			c.settle()
			peer.meet(c.self.record)
			forged := c.self.record.Head
			forge(&forged.State, c.at)
			c.at, peer.at = c.at.Add(time.Millisecond), peer.at.Add(time.Millisecond)
			for _, message := range []any{
				record.Delta{State: forged.State, Head: &forged},
				record.Delta{State: forged.State, Jump: true},
				record.Summary{From: "node-1", Have: []ledger.State{forged.State}},
			} {
				c.handle(gossip.Message(record.Encode(message)))
				peer.handle(gossip.Message(record.Encode(message)))
			}
			c.self.announcement.MTU = 1234
			c.settle()
			peer.handle(gossip.Message(record.Encode(record.Records{From: "node-1", Records: []record.Record{c.self.record}})))
			if got, _ := peer.peers.records.Get(c.self.key()); got.MTU != 1234 {
				t.Errorf("the peer has %+v, want %+v", got.State, c.self.record.State)
			}
		})
	}
}

// TestClaimsAreWrittenFirst checks that a claim that cannot be written to disk
// is not published.
func TestClaimsAreWrittenFirst(t *testing.T) {
	s := Settings{
		Roster: []RosterNode{{Name: "node-1"}},
		Policy: ledger.Policy{PodCIDRs: []netip.Prefix{netip.MustParsePrefix("10.244.0.0/16")}, SubnetLengthIPv4: 24, NeedsClaim: true},
	}
	c := newTestCore(t, s)
	// A directory in place of the file makes writing fail also for root.
	blocked := durable.Claims.In(c.store.dir)
	if err := os.MkdirAll(filepath.Join(blocked, "x"), 0o700); err != nil {
		t.Fatal(err)
	}
	c.at = c.at.Add(time.Minute)
	c.settle()
	c.at = c.at.Add(time.Minute)
	c.settle()
	if len(c.self.record.Claims) != 0 || len(c.snapshot().Claims) != 0 || !strings.Contains(c.snapshot().Problems[0].What, "cannot be written") {
		t.Errorf("announced %v, problems %v", c.self.record.Claims, c.snapshot().Problems)
	}
	if err := os.RemoveAll(blocked); err != nil {
		t.Fatal(err)
	}
	c.settle()
	f, err := readFiles(c.store.dir)
	if err != nil || len(c.self.record.Claims) != 1 || len(f.claims.Claims) != 1 {
		t.Errorf("announced %v, on disk %v, %v", c.self.record.Claims, f.claims, err)
	}
	c.at = c.at.Add(time.Minute)
	c.settle()
	if got := c.snapshot().Claims; got[0].Stage != ledger.Confirmed {
		t.Errorf("claims %v", got)
	}
}

// TestClaimOutsideTheRanges checks that a claim outside the pod ranges is
// replaced. It is kept, and reported as a problem, while a pod uses it.
func TestClaimOutsideTheRanges(t *testing.T) {
	s := Settings{
		Roster: []RosterNode{{Name: "node-1"}},
		Policy: ledger.Policy{PodCIDRs: []netip.Prefix{netip.MustParsePrefix("10.244.0.0/16")}, SubnetLengthIPv4: 24, NeedsClaim: true},
	}
	c := newTestCore(t, s)
	for range 3 {
		c.at = c.at.Add(time.Minute)
		c.settle()
	}
	before := c.snapshot().Claims
	c.self.announcement.Pods = []record.Pod{{Namespace: "default", Name: "web", Addresses: []netip.Addr{before[0].Prefix.Addr().Next().Next()}}}
	s.PodCIDRs = []netip.Prefix{netip.MustParsePrefix("10.99.0.0/16")}
	c.configure(s)
	for range 3 {
		c.at = c.at.Add(time.Minute)
		c.settle()
	}
	got := c.snapshot()
	if len(got.Claims) != 2 || got.Claims[1] != before[0] || len(got.Problems) != 1 || !strings.Contains(got.Problems[0].What, "default/web") {
		t.Errorf("claims %v, problems %v", got.Claims, got.Problems)
	}
	c.self.announcement.Pods = nil
	c.settle()
	if got = c.snapshot(); len(got.Claims) != 2 || len(got.Problems) != 0 {
		t.Errorf("claims %v, problems %v: the node may have connections from the former subnet", got.Claims, got.Problems)
	}
	c.at = c.at.Add(time.Hour)
	c.settle()
	got = c.snapshot()
	if len(got.Claims) != 1 || !s.PodCIDRs[0].Overlaps(got.Claims[0].Prefix) || got.Claims[0].Stage != ledger.Confirmed || len(got.Problems) != 0 {
		t.Errorf("claims %v, problems %v", got.Claims, got.Problems)
	}
}

// TestForeignClaims checks that claims of other nodes count only in the pod ranges,
// and in those of earlier documents, also after a restart.
func TestForeignClaims(t *testing.T) {
	c := newTestCore(t, Settings{})
	c.meet(c.record("node-2", "10.244.2.0/24"))
	c.meet(c.record("node-3", "198.51.100.0/24"))
	c.meet(c.record("node-4", "169.254.169.254/32"))
	want := []ledger.Owner{{Prefix: netip.MustParsePrefix("10.244.2.0/24"), Node: "node-2"}}
	if got := c.snapshot().Owners; !slices.Equal(got, want) {
		t.Errorf("owners %v, want %v", got, want)
	}
	next := Settings{Policy: ledger.Policy{PodCIDRs: []netip.Prefix{netip.MustParsePrefix("10.99.0.0/16")}}}
	c.configure(next)
	if got := c.snapshot().Owners; !slices.Equal(got, want) {
		t.Errorf("owners %v after the pod ranges changed, want %v", got, want)
	}
	if err := c.store.saveLedger(); err != nil {
		t.Fatal(err)
	}
	if s, err := ReadState(c.store.dir, next); err != nil || !slices.Equal(s.Owners, want) {
		t.Errorf("owners %v after a restart, want %v, %v", s.Owners, want, err)
	}
}

// TestBackdatedClaims checks that a node cannot take a confirmed subnet from another
// one with an epoch that is earlier than its own messages, or with an invented name.
func TestBackdatedClaims(t *testing.T) {
	roster := []RosterNode{{Name: "node-1"}, {Name: "node-2"}, {Name: "node-3"}}
	for name, forge := range map[string]func(r *record.Record, epoch ledger.Stamp){
		"one address": func(r *record.Record, _ ledger.Stamp) {
			r.Claims = append(r.Claims, ledger.Claim{Prefix: netip.MustParsePrefix("10.244.2.7/32"), Epoch: 1, Confirmed: true})
		},
		"new installation": func(r *record.Record, _ ledger.Stamp) {
			r.ID, r.Birth, r.Stamp = strings.Repeat("0", ledger.IDLength), 1, 1
			r.Claims = []ledger.Claim{{Prefix: netip.MustParsePrefix("10.244.2.0/24"), Epoch: 1}}
		},
		"same epoch and a lower ID": func(r *record.Record, epoch ledger.Stamp) {
			r.ID = strings.Repeat("0", ledger.IDLength)
			r.Claims = []ledger.Claim{{Prefix: netip.MustParsePrefix("10.244.2.0/24"), Epoch: epoch, Confirmed: true}}
		},
		"node without a document": func(r *record.Record, _ ledger.Stamp) {
			r.Node = "node-9"
			r.Claims = []ledger.Claim{{Prefix: netip.MustParsePrefix("10.244.0.0/16"), Epoch: 1, Confirmed: true}}
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newTestCore(t, Settings{Roster: roster})
			victim, forged := c.record("node-2", "10.244.2.0/24"), c.record("node-3", "10.244.3.0/24")
			c.meet(victim)
			c.meet(forged)
			// An early stamp in between does not make a later lie plausible.
			forged.Version, forged.Stamp = 2, 0
			c.handle(gossip.Message(record.Encode(record.Records{From: "node-3", Records: []record.Record{forged}})))
			forged.Version = 3
			forge(&forged, victim.Claims[0].Epoch)
			c.handle(gossip.Message(record.Encode(record.Records{From: "node-3", Records: []record.Record{forged}})))
			if got := c.owner("10.244.2.0/24"); got != "node-2" {
				t.Errorf("the subnet of node-2 has the owner %q: %v", got, c.snapshot().Owners)
			}
		})
	}
}

// TestClaimsOfSeparatedNodes checks that the earlier claim wins if two nodes
// confirmed the same subnet while they were separated.
func TestClaimsOfSeparatedNodes(t *testing.T) {
	c := newTestCore(t, Settings{})
	away := c.record("node-3", "10.244.3.0/24")
	away.Claims = nil
	c.meet(away)
	c.handle(gossip.Member{Name: "node-3"})
	c.at = c.at.Add(time.Minute)
	earlier := c.record("node-3", "10.244.2.0/24")
	earlier.Version = 2
	c.at = c.at.Add(time.Minute)
	c.meet(c.record("node-2", "10.244.2.0/24"))
	c.meet(earlier)
	if got := c.owner("10.244.2.0/24"); got != "node-3" {
		t.Errorf("the subnet has the owner %q", got)
	}
}

// TestInventedNodes checks that messages about nodes that do not exist take a limited
// amount of memory, do not displace alive nodes, and are forgotten.
//
//gate:norace It takes about a minute with the race detector.
func TestInventedNodes(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("-short: takes seconds")
	}
	var pods []record.Pod
	for i := range 4000 {
		pods = append(pods, record.Pod{Namespace: "a", Name: fmt.Sprintf("%04d", i)})
	}
	for name, flood := range map[string]func(c *testCore){
		"records": func(c *testCore) {
			for i := range 10 {
				m := record.Records{From: "node-2"}
				for k := range 25 {
					r := c.record(fmt.Sprintf("ghost-%d-%d", i, k), "10.244.9.0/24")
					r.Pods = pods
					m.Records = append(m.Records, r)
				}
				c.handle(gossip.Message(record.Encode(m)))
			}
		},
		"deltas": func(c *testCore) {
			for i := range 2 * maxEntries {
				r := c.record(fmt.Sprintf("ghost-%d", i), "10.244.9.0/24")
				r.Version, r.Claims = 5, nil
				c.handle(gossip.Message(record.Encode(record.Delta{State: r.State, Head: &r.Head})))
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newTestCore(t, Settings{Roster: []RosterNode{{Name: "node-1"}, {Name: "node-2"}, {Name: "node-3"}}})
			c.meet(c.record("node-2", "10.244.2.0/24"))
			flood(c)
			size := 0
			for r := range c.peers.records.All() {
				size += r.EstimatedSize()
			}
			if count, _ := c.claims.ledger.Len(); size > maxAbsentSize+1<<20 || count > maxEntries || c.drops["overflow"] == 0 {
				t.Errorf("%d entries, records of %d bytes, drops %v", count, size, c.drops)
			}
			c.meet(c.record("node-3", "10.244.3.0/24"))
			if got := c.owner("10.244.3.0/24"); got != "node-3" || !c.peers.records.Complete() {
				t.Errorf("the subnet of node-3 has the owner %q", got)
			}
			c.at = c.at.Add(forgetAfter)
			c.settle()
			if count, _ := c.claims.ledger.Len(); count != 3 {
				t.Errorf("%d entries after %v, want 3", count, forgetAfter)
			}
		})
	}
}

// TestDocumentsOverrideRecords checks that a record does not change the underlay
// address in a Node document, and that there are no records of external nodes.
func TestDocumentsOverrideRecords(t *testing.T) {
	address, other := netip.MustParseAddr("192.0.2.2"), netip.MustParseAddr("198.51.100.66")
	c := newTestCore(t, Settings{Roster: []RosterNode{
		{Name: "node-1"}, {Name: "node-2", Addresses: []netip.Addr{address}}, {Name: "router-3", Addresses: []netip.Addr{address}, External: true},
	}})
	for _, name := range []string{"node-2", "router-3"} {
		r := c.record(name, "10.244.2.0/24")
		r.Underlay, r.Backend.Kind = []netip.Addr{other}, "udp"
		c.meet(r)
		if got := c.snapshot().Peer(name); !slices.Equal(got.Underlay, []netip.Addr{address}) || got.External && got.Backend.Kind != "" {
			t.Errorf("%s is reached at %v with backend %q", name, got.Underlay, got.Backend)
		}
	}
}

// TestNoPeers checks that a node that knows no other node reports that, until
// it has met one.
func TestNoPeers(t *testing.T) {
	c := newTestCore(t, Settings{Policy: ledger.Policy{PodCIDRs: []netip.Prefix{netip.MustParsePrefix("10.244.0.0/16")}, SubnetLengthIPv4: 24, NeedsClaim: true}})
	c.settle()
	if got := c.snapshot().Problems; len(got) != 1 || !strings.Contains(got[0].Remedy, "--bootstrap") {
		t.Errorf("problems %v", got)
	}
	c.meet(c.record("node-2", "10.244.2.0/24"))
	if got := c.snapshot().Problems; len(got) != 0 {
		t.Errorf("problems %v after meeting a peer", got)
	}
}

// discard is a sender that discards all messages.
type discard struct{}

func (discard) Publish([]byte)                            {}
func (discard) PublishOnce([]byte)                        {}
func (discard) PublishEach(map[string][]byte)             {}
func (discard) Broadcast([]byte)                          {}
func (discard) Send(string, netip.AddrPort, ...[]byte)    {}
func (discard) SendPacket(string, netip.AddrPort, []byte) {}
func (discard) LastConnection(string) time.Time           { return time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC) }
func (discard) LastAck(string) time.Time                  { return time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC) }

// FuzzMessage sends any message to a node. The node must not panic, and must
// publish only what other nodes accept.
func FuzzMessage(f *testing.F) {
	now := time.Date(2026, 11, 22, 12, 0, 0, 0, time.UTC)
	stamp := ledger.StampOf(now)
	head := record.Head{Entry: ledger.Entry{
		State: ledger.State{Node: "node-2", ID: strings.Repeat("f", ledger.IDLength), Generation: 2, Version: 3}, Birth: stamp, Boot: "ffffffff", Stamp: stamp,
		Claims: []ledger.Claim{{Prefix: netip.MustParsePrefix("10.244.2.0/24"), Epoch: stamp, Confirmed: true}},
	}}
	pods := []record.Pod{{Namespace: "default", Name: "web", Addresses: []netip.Addr{netip.MustParseAddr("10.244.2.2")}, Ready: true}}
	for _, seed := range []any{
		record.Delta{State: head.State, Head: &head, Set: pods, Removed: []string{"a/b"}},
		record.Delta{State: head.State, Jump: true},
		ledger.Tombstone{What: "10.244.1.0/24", Clock: 5},
		record.Request{From: "node-2"},
		record.Records{From: "node-2", Records: []record.Record{{Head: head, Pods: pods}}},
		record.Proposal{Head: head},
		record.Ack{From: "node-2", Proposal: head.State, Entries: []ledger.Entry{head.Entry}, Tombstones: []ledger.Tombstone{{What: "node-3", Clock: 7}}},
		record.Summary{From: "node-2", Have: []ledger.State{{Node: "node-3", ID: head.ID, Generation: 1, Version: 1}}},
	} {
		f.Add(record.Encode(seed))
	}
	dir := f.TempDir()
	f.Fuzz(func(t *testing.T, data []byte) {
		m, err := record.Decode(data)
		if err != nil {
			return
		}
		if _, err := record.Decode(record.Encode(m)); err != nil {
			t.Fatalf("%+v does not survive encoding: %v", m, err)
		}
		c := newCore(Options{Config: gossip.Config{Log: slog.New(slog.DiscardHandler)}, StateDir: dir, Now: func() time.Time { return now }},
			files{identity: identity{ID: strings.Repeat("1", ledger.IDLength), Node: "node-1", Birth: 1}})
		c.outbox.sender = discard{}
		c.store.saved = now // do not write the ledger
		c.configure(Settings{Retention: time.Hour})
		c.handle(gossip.Member{Name: "node-2", Address: netip.MustParseAddrPort("192.0.2.2:7946"), Meta: record.Metadata{ID: head.ID, Boot: head.Boot}.Encode(), Alive: true})
		c.handle(gossip.Message(data))
		c.handle(gossip.Message(data))
		c.settle()
		if err := c.self.record.Check(); err != nil {
			t.Fatalf("publishes what others refuse: %v", err)
		}
		c.snapshot()
		c.local()
	})
}

// FuzzFiles starts a node with damaged files. It must refuse them, or publish what
// other nodes accept.
func FuzzFiles(f *testing.F) {
	const id = `"00000000000000000000000000000000"`
	for _, epoch := range []string{"116919436800000", "9223372036854775807", "18446744073709551615", "0"} {
		f.Add(
			`{"id": `+id+`, "birth": `+epoch+`, "node": "node-1", "generation": `+epoch+`}`,
			`{"id": `+id+`, "claims": [{"prefix": "10.244.1.0/24", "epoch": `+epoch+`, "stage": "proposed"}]}`,
			`{"entries": [{"n": "node-2", "i": `+id+`, "g": 1, "v": 1, "b": 1, "o": "", "t": 1, "c": [{"p": "10.244.2.0/24", "e": `+epoch+`}]}],
			"records": [{"n": "node-1", "i": `+id+`, "g": `+epoch+`, "v": 1, "b": 1, "o": "", "t": 1, "a": ""}], "tombstones": [{"w": "node-3", "c": `+epoch+`}],
			"podRanges": ["10.0.0.0/8"], "roster": ["node-1"], "removed": ["node-4"], "failed": ["node-2"]}`,
		)
	}
	dir := f.TempDir()
	settings := Settings{Policy: ledger.Policy{PodCIDRs: []netip.Prefix{netip.MustParsePrefix("10.244.0.0/16")}, SubnetLengthIPv4: 24, NeedsClaim: true}}
	f.Fuzz(func(t *testing.T, identityData, claimsData, ledgerData string) {
		for name, data := range map[durable.Name]string{durable.Identity: identityData, durable.Claims: claimsData, durable.Ledger: ledgerData} {
			if err := os.WriteFile(name.In(dir), []byte(`{"version": 1, "data": `+data+`}`), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		c, err := openTestCore(dir, settings)
		if err != nil {
			return
		}
		for range 5 {
			c.settle()
			c.at = c.at.Add(time.Second)
		}
		r := c.self.record
		if err := r.Check(); err != nil || r.Generation == 0 {
			t.Fatalf("publishes what others refuse: %+v: %v", r, err)
		}
		if _, err := record.Decode(c.local().Summary()); err != nil {
			t.Fatalf("sends a summary that others refuse: %v", err)
		}
	})
}

// requestLog is a network that keeps the requests for records.
type requestLog struct {
	discard
	requests []record.Request
}

func (l *requestLog) Send(_ string, _ netip.AddrPort, messages ...[]byte) {
	for _, data := range messages {
		message, _ := record.Decode(data)
		if r, ok := message.(record.Request); ok {
			l.requests = append(l.requests, r)
		}
	}
}

// TestJoinNeedsAllRecords checks that a reinstalled node learns of its former subnet
// before it joins, even if its first request is lost while a delta is missing.
func TestJoinNeedsAllRecords(t *testing.T) {
	c, sent := newTestCore(t, Settings{}), &requestLog{}
	c.outbox.sender = sent
	former, peer := c.record("node-1", "10.244.1.0/24"), c.record("node-2", "10.244.2.0/24")
	c.handle(gossip.Member{Name: peer.Node, Meta: record.Metadata{ID: peer.ID, Boot: peer.Boot}.Encode(), Alive: true})
	c.peers.records.Expect(peer.State, c.at)
	c.exchange.requestRecords(c.at)
	for range 4 {
		sent.requests, c.at = nil, c.at.Add(requestEvery/2)
		c.exchange.requestRecords(c.at)
		for _, r := range sent.requests {
			answer := record.Records{From: peer.Node, Records: []record.Record{peer}}
			if len(r.Nodes) == 0 {
				answer.Records = append(answer.Records, former)
			}
			c.exchange.onRecords(answer, c.at)
		}
	}
	if _, known := c.peers.records.Get(former.Key()); !known || !c.peers.joining.exchanged() {
		t.Errorf("former installation known: %v, joined: %v", known, c.peers.joining.exchanged())
	}
}

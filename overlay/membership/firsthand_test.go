package membership

import (
	"crypto/ecdh"
	"encoding/base64"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/poplin-net/poplin/overlay/gossip"
	"github.com/poplin-net/poplin/overlay/internal/seal"
	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
)

func privateKey(i int) [32]byte { return [32]byte{1: byte(i)} }

func publicKey(i int) string {
	raw := privateKey(i)
	key, _ := ecdh.X25519().NewPrivateKey(raw[:])
	return base64.StdEncoding.EncodeToString(key.PublicKey().Bytes())
}

// keyedSettings are those of one of some nodes with node keys and pinned subnets.
func keyedSettings(self, nodes int) Settings {
	s := Settings{
		Policy:   ledger.Policy{PodCIDRs: []netip.Prefix{netip.MustParsePrefix("10.244.0.0/16")}},
		NodeKeys: true, PinnedOnly: true, PrivateKeys: [][32]byte{privateKey(self)},
	}
	for i := 1; i <= nodes; i++ {
		s.Roster = append(s.Roster, RosterNode{Name: nodeName(i), Addresses: []netip.Addr{nodeAddr(i)}, PublicKey: publicKey(i)})
	}
	return s
}

func announcePod(i int, name string) Announcement {
	return Announcement{
		Info: record.Info{Underlay: []netip.Addr{nodeAddr(i)}, MTU: 1500},
		Pods: []record.Pod{{Namespace: "default", Name: name, Addresses: []netip.Addr{netip.AddrFrom4([4]byte{10, 244, byte(i), 2})}}},
	}
}

// arena has three honest nodes, whose messages a test delivers, drops and repeats. node-4 is a member that has
// been taken over, and node-5 a host whose Node document was removed. Both have the gossip key, and see all messages.
type arena struct {
	t     *rapid.T
	now   time.Time
	dir   string
	cores map[int]*core
	// published has the names of the pods that each honest node has announced at some time.
	published map[int][]string

	queue, captured []envelope
}

type envelope struct {
	to   string
	data []byte
}

const honest = 3

func (a *arena) Publish([]byte)           { a.t.Fatal("a message for all nodes") }
func (a *arena) Broadcast([]byte)         { a.t.Fatal("a message for all nodes") }
func (a *arena) LastAck(string) time.Time { return a.now }

func (a *arena) LastConnection(string) time.Time { return a.now }

func (a *arena) PublishOnce(message []byte) { a.Publish(message) }

func (a *arena) PublishEach(messages map[string][]byte) {
	for i := 1; i <= honest; i++ {
		if m := messages[nodeName(i)]; m != nil {
			a.Send(nodeName(i), netip.AddrPort{}, m)
		}
	}
}

func (a *arena) Send(name string, _ netip.AddrPort, messages ...[]byte) {
	for _, m := range messages {
		a.queue, a.captured = append(a.queue, envelope{name, m}), append(a.captured, envelope{name, m})
	}
}

func (a *arena) SendPacket(name string, to netip.AddrPort, message []byte) { a.Send(name, to, message) }

// start starts or restarts a node. With wipe it has lost all of its state but the key.
func (a *arena) start(i int, wipe bool) {
	dir := fmt.Sprint(a.dir, "/", i)
	if wipe {
		os.RemoveAll(dir)
	}
	os.MkdirAll(dir, 0o700)

	c, err := openCore(Options{
		Config: gossip.Config{Cluster: "test", Node: nodeName(i), Log: slog.New(slog.DiscardHandler)}, StateDir: dir,
		MachineIDFile: os.DevNull, Timing: Timing{}.withDefaults(""), Now: func() time.Time { return a.now },
	})
	if err != nil {
		a.t.Fatal(err)
	}

	c.outbox.sender, a.cores[i] = a, c
	c.configure(keyedSettings(i, honest+1))
	c.setStatus(gossip.Status{Address: nodePort(i)})
	a.announce(i)
}

func (a *arena) announce(i int) {
	name := fmt.Sprint("pod-", i, "-", len(a.published[i]))
	a.published[i] = append(a.published[i], name)
	a.cores[i].self.announcement = announcePod(i, name)
	a.cores[i].settle()
}

// gossip does what memberlist does: it tells each node that the others are alive, and what they have published.
func (a *arena) gossip() {
	for i := 1; i <= honest; i++ {
		for k := 1; k <= honest; k++ {
			other := a.cores[k].self
			meta := record.Metadata{ID: other.ID, Birth: other.Birth, Boot: other.boot}
			a.cores[i].handle(gossip.Member{Name: nodeName(k), Address: nodePort(k), Meta: meta.Encode(), Alive: true})
			a.cores[i].handle(gossip.Message(record.Encode(other.record.State)))
		}
	}
}

func (a *arena) deliver(e envelope) {
	for i := 1; i <= honest; i++ {
		if e.to == nodeName(i) {
			a.cores[i].handle(gossip.Message(e.data))
			a.cores[i].settle()
		}
	}
}

func (a *arena) tick() {
	a.now = a.now.Add(time.Second)
	for i := 1; i <= honest; i++ {
		a.cores[i].settle()
	}
}

// forgery returns a record in the name of any node, with that node's identity or an invented one.
func (a *arena) forgery() record.Record {
	victim := rapid.IntRange(1, honest+2).Draw(a.t, "victim")
	stamp := ledger.StampOf(a.now)

	r := record.Record{Pods: announcePod(1, "forged").Pods}
	r.Entry = ledger.Entry{State: ledger.State{Node: nodeName(victim), ID: strings.Repeat("f", ledger.IDLength), Generation: 1}}
	r.Birth, r.Boot = stamp, "ffffffff"
	if c := a.cores[victim]; c != nil && rapid.Bool().Draw(a.t, "true identity") {
		r.Entry = c.self.record.Entry
	}

	r.Stamp = stamp
	r.Version += rapid.Uint64Range(1, 2).Draw(a.t, "version")
	r.Generation += rapid.Uint64Range(0, 1).Draw(a.t, "generation")
	r.Claims = []ledger.Claim{{Prefix: netip.MustParsePrefix("10.244.99.0/24"), Epoch: stamp, Confirmed: true}}
	r.Underlay, r.MTU = []netip.Addr{nodeAddr(99)}, 999
	return r
}

// attack sends one message, sealed in any way that the attacker can.
func (a *arena) attack() {
	to, r := rapid.IntRange(1, honest).Draw(a.t, "receiver"), a.forgery()
	from := rapid.SampledFrom([]string{r.Node, nodeName(honest + 1), nodeName(honest + 2)}).Draw(a.t, "from")
	tombstones := []ledger.Tombstone{{What: r.Node, Clock: r.Stamp}}

	nonce := "" // the attacker has seen all requests
	if source := a.cores[to].firstHand.sources[from]; source != nil {
		nonce = source.nonce
	}

	data := record.Encode(rapid.SampledFrom([]any{
		record.Delta{State: r.State, Head: &r.Head, Set: r.Pods}, record.Delta{State: r.State, Jump: true}, r.State, tombstones[0],
		record.Records{From: from, Records: []record.Record{r, a.forgery()}, Nonce: nonce, Tombstones: tombstones},
		record.Summary{From: from, Have: []ledger.State{r.State}, Tombstones: tombstones}, record.Proposal{Head: r.Head},
		record.Ack{From: from, Proposal: r.State, Entries: []ledger.Entry{r.Entry}, Tombstones: tombstones}, record.Request{From: from},
	}).Draw(a.t, "message"))

	if key := rapid.IntRange(honest, honest+2).Draw(a.t, "key"); key > honest {
		sender := rapid.SampledFrom([]string{from, nodeName(key)}).Draw(a.t, "sender")
		peers := map[string]string{nodeName(to): publicKey(to)}
		data = seal.NewKeyring("test", sender, [][32]byte{privateKey(key)}, peers).Seal(nodeName(to), data)
	}
	a.deliver(envelope{nodeName(to), data})
}

// slander makes memberlist report another installation of a node, which has no seal to prevent it.
func (a *arena) slander() {
	c, r := a.cores[rapid.IntRange(1, honest).Draw(a.t, "receiver")], a.forgery()
	meta := record.Metadata{ID: r.ID, Birth: 1, Boot: "eeeeeeee"}.Encode()

	c.handle(gossip.Member{Name: r.Node, Address: nodePort(9), Meta: meta, Alive: rapid.Bool().Draw(a.t, "alive")})
	c.handle(gossip.Conflict{Name: r.Node, Address: nodePort(8), Other: nodePort(9), Meta: meta})
}

// check fails if a node believes anything that its honest peers have not published.
func (a *arena) check(*rapid.T) {
	for i := 1; i <= honest; i++ {
		s := a.cores[i].snapshot()
		if len(s.Owners) > 0 || len(s.Peers) != honest {
			a.t.Fatalf("node-%d has the owners %v and %d peers", i, s.Owners, len(s.Peers))
		}

		for k := 1; k <= honest; k++ {
			p := s.Peer(nodeName(k))
			if p == nil || p.ID == "" {
				continue
			}
			if p.MTU != 1500 || len(p.Pods) != 1 || !slices.Contains(a.published[k], p.Pods[0].Name) {
				a.t.Fatalf("node-%d believes %+v", i, p)
			}
		}
	}
}

// TestHostileMember runs random schedules with a member that sends anything that it can seal. No node believes
// it about another one, and all know each other's latest pods as soon as messages arrive again.
//
//gate:norace It runs in one goroutine, and takes long with the race detector.
func TestHostileMember(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(rt *rapid.T) {
		a := &arena{
			t: rt, now: time.Date(2026, 11, 22, 12, 0, 0, 0, time.UTC), dir: memoryDir(t),
			cores: map[int]*core{}, published: map[int][]string{},
		}
		for i := 1; i <= honest; i++ {
			a.start(i, false)
		}
		a.converge()

		node := rapid.IntRange(1, honest)
		rt.Repeat(map[string]func(*rapid.T){
			"":         a.check,
			"attack":   func(*rapid.T) { a.attack(); a.attack(); a.attack() },
			"slander":  func(*rapid.T) { a.slander() },
			"replay":   func(*rapid.T) { a.deliver(rapid.SampledFrom(a.captured).Draw(rt, "captured")) },
			"change":   func(*rapid.T) { a.announce(node.Draw(rt, "node")) },
			"restart":  func(*rapid.T) { a.start(node.Draw(rt, "node"), rapid.Bool().Draw(rt, "wipe")) },
			"lose":     func(*rapid.T) { a.queue = nil },
			"tick":     func(*rapid.T) { a.tick() },
			"converge": func(*rapid.T) { a.converge() },
		})

		// Once a node knows the latest state, no recorded message takes it back.
		a.converge()
		for _, e := range slices.Clone(a.captured) {
			a.deliver(e)
			a.checkLatest()
		}
	})
}

// memoryDir returns a directory in which a sync is quick, if the machine has one.
func memoryDir(t *testing.T) string {
	dir, err := os.MkdirTemp("/dev/shm", "poplin-test")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

func (a *arena) converge() {
	for range 3 {
		a.gossip()
		a.tick()
		for len(a.queue) > 0 {
			e := a.queue[0]
			a.queue = a.queue[1:]
			a.deliver(e)
		}
	}
	a.checkLatest()
}

func (a *arena) checkLatest() {
	for i := 1; i <= honest; i++ {
		for k := 1; k <= honest; k++ {
			want := a.cores[k].self.announcement.Pods
			if got := a.cores[i].peers.recordOf(nodeName(k)).Pods; i != k && !reflect.DeepEqual(got, want) {
				a.t.Fatalf("node-%d knows %v of node-%d, want %v", i, got, k, want)
			}
		}
	}
}

// TestHearsayIsReplaced checks that a record that was forged before node keys does not outlive the switch.
func TestHearsayIsReplaced(t *testing.T) {
	settings := keyedSettings(1, 2)
	settings.NodeKeys = false
	c := newTestCore(t, settings)

	forged := c.record("node-2", "10.244.9.0/24")
	forged.Generation, forged.MTU = 1<<30, 999
	c.meet(forged)

	c.configure(keyedSettings(1, 2))
	c.settle()
	if s := c.snapshot(); !s.Peer("node-2").Unverified || len(s.Owners) > 0 {
		t.Fatalf("after the switch: %+v", s)
	}

	c.at = c.at.Add(time.Minute)
	if got := fmt.Sprint(c.snapshot().Problems); !strings.Contains(got, "changes of node-2 are ignored") {
		t.Errorf("problems: %s", got)
	}

	own := c.record("node-2", "10.244.2.0/24")
	own.MTU = 1500
	answer := record.Records{From: "node-2", Records: []record.Record{own}, Nonce: c.firstHand.sources["node-2"].nonce}
	keyring := seal.NewKeyring("", "node-2", [][32]byte{privateKey(2)}, map[string]string{"node-1": publicKey(1)})
	c.handle(gossip.Message(keyring.Seal("node-1", record.Encode(answer))))

	if s := c.snapshot(); s.Peer("node-2").Unverified || s.Peer("node-2").MTU != 1500 || len(s.Owners)+len(s.Problems) > 0 {
		t.Errorf("after its answer: %+v", s)
	}
}

// TestNodeKeysOneByOne switches real agents on and off one after the other, and changes a key. With some loss of
// packets, each node knows each change of the others at every step.
func TestNodeKeysOneByOne(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Minute) }) // memberlist does not wait for its goroutines

		c := newCluster(t, 3)
		c.fabric.loss = 0.05
		c.settings = keyedSettings(0, 3)
		c.settings.NodeKeys, c.settings.PrivateKeys = false, nil
		c.startAll(3)

		step := 0
		apply := func(what string, i int, change func(*Settings)) {
			s := keyedSettings(i, 3)
			change(&s)
			c.nodes[nodeName(i)].Configure(s)

			step++
			pod := fmt.Sprint("pod-", step)
			for k := 1; k <= 3; k++ {
				c.nodes[nodeName(k)].Announce(announcePod(k, pod))
			}

			c.wait(fmt.Sprint("all know the pods after ", what, " on node-", i), func() bool {
				for _, n := range c.nodes {
					if slices.ContainsFunc(n.Snapshot().Peers, func(p peerlist.Peer) bool { return len(p.Pods) != 1 || p.Pods[0].Name != pod }) {
						return false
					}
				}
				return true
			})
		}

		for _, on := range []bool{false, true, false, true} {
			for i := 1; i <= 3; i++ {
				apply(fmt.Sprint("nodeKeys ", on), i, func(s *Settings) { s.NodeKeys = on })
			}
		}

		newKey := func(s *Settings) { s.Roster[1].PublicKey = publicKey(22) }
		apply("rekey", 2, func(s *Settings) { s.PrivateKeys = append(s.PrivateKeys, privateKey(22)) })
		apply("the commit", 1, newKey)
		apply("the commit", 2, func(s *Settings) { newKey(s); s.PrivateKeys = [][32]byte{privateKey(22), privateKey(2)} })
		apply("the commit", 3, newKey)
		apply("the end of the former key", 2, func(s *Settings) { newKey(s); s.PrivateKeys = [][32]byte{privateKey(22)} })
	})
}

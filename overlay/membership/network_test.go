package membership

import (
	"context"
	"encoding/base64"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/poplin-net/poplin/overlay/gossip"
	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/hosttest"
)

func writeKeys(t *testing.T, path string, keys ...byte) {
	t.Helper()
	var text strings.Builder
	text.WriteString("# gossip keys\n")
	for _, k := range keys {
		text.WriteString(base64.StdEncoding.EncodeToString(slices.Repeat([]byte{k}, 32)) + "\n")
	}
	// Replace the file by renaming, as editors do.
	if err := os.WriteFile(path+".new", []byte(text.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(path+".new", path); err != nil {
		t.Fatal(err)
	}
}

// TestKeys checks that gossip starts once there is a key, that keys can be
// rotated one node at a time, and that an invalid key file changes nothing.
func TestKeys(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3)
	path := func(name string) string { return filepath.Join(c.dir, name+".key") }
	c.change = func(o *Options) { o.Encrypted, o.KeyFile = true, path(o.Node) }
	c.startAll(3)
	c.wait("it waits for the key", func() bool { return strings.Contains(c.nodes["node-1"].Snapshot().Waiting, "key") })
	writeKeys(t, path("node-1"), 1)
	writeKeys(t, path("node-2"), 1)
	writeKeys(t, path("node-3"), 9)
	c.wait("the wrong key is refused", func() bool { return c.nodes["node-1"].Snapshot().Counters["undecryptable"] > 0 })
	c.wait("the nodes with the same key meet", func() bool { return c.state("node-1", "node-2") == record.Alive })
	if c.state("node-1", "node-3") != record.Failed || len(c.nodes["node-3"].Snapshot().Claims) != 0 {
		t.Error("a node with the wrong key was admitted")
	}
	writeKeys(t, path("node-3"), 1)
	c.wait("three nodes settle", c.settled(1))
	for _, keys := range [][]byte{{1, 2}, {2, 1}, {2}} {
		for i := 1; i <= 3; i++ {
			writeKeys(t, path(nodeName(i)), keys...)
			c.wait("the keys are in use", func() bool {
				return len(c.nodes[nodeName(i)].Snapshot().KeyDigests) == len(keys) &&
					c.nodes[nodeName(i)].Snapshot().KeyDigests[0] == gossip.KeyDigest(slices.Repeat([]byte{keys[0]}, 32))
			})
		}
		c.wait("peers know the keys", func() bool {
			return c.settled(1)() && slices.Equal(c.nodes["node-1"].Snapshot().Peer("node-3").KeyDigests, c.nodes["node-3"].Snapshot().KeyDigests)
		})
	}
	if err := os.Chmod(path("node-1"), 0o644); err != nil {
		t.Fatal(err)
	}
	c.wait("a world-readable file is refused", func() bool { return strings.Contains(fmt.Sprint(c.nodes["node-1"].Snapshot().Problems), "chmod") })
	if c.state("node-1", "node-2") != record.Alive {
		t.Error("gossip stopped")
	}
}

// TestRemedies checks that each problem has the right remedy. A new key is
// suggested only if there is none, because it would split the cluster.
func TestRemedies(t *testing.T) {
	t.Parallel()
	taken, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	port := netip.MustParseAddrPort(taken.LocalAddr().String()).Port()
	for _, test := range []struct {
		name    string
		address string
		mode    os.FileMode // of the key; 0: no key
		want    string
	}{
		{"taken port", taken.LocalAddr().String(), 0o600, fmt.Sprintf("gossip port %d", port)},
		{"taken port", taken.LocalAddr().String(), 0o600, fmt.Sprintf("ss -lntup 'sport = :%d'", port)},
		{"address of another host", "192.0.2.1:7946", 0o600, "spec.addresses"},
		{"no key", "127.0.0.1:0", 0, "copy it from another node"},
		{"world-readable key", "127.0.0.1:0", 0o604, "chmod 600"},
		{"group-readable key", "127.0.0.1:0", 0o640, "chmod 600"},
	} {
		t.Run(test.name, func(t *testing.T) {
			c := newCluster(t, 1)
			key := filepath.Join(c.dir, "key")
			if test.mode != 0 {
				writeKeys(t, key, 1)
				if err := os.Chmod(key, test.mode); err != nil {
					t.Fatal(err)
				}
			}
			c.change = func(o *Options) {
				o.Transport, o.KeyFile = nil, key
				o.Binding = gossip.Binding{Address: netip.MustParseAddrPort(test.address), Encrypted: true}
			}
			c.startAll(1)
			problems := func() string { return fmt.Sprint(c.nodes["node-1"].Snapshot().Problems) }
			c.wait("a problem", func() bool { return problems() != "[]" })
			if got := problems(); !strings.Contains(got, test.want) || test.mode != 0 && strings.Contains(got, "poplin key new") {
				t.Errorf("problems %s, want %q", got, test.want)
			}
			writeKeys(t, key, 1)
			if err := os.Chmod(key, 0o600); err != nil {
				t.Fatal(err)
			}
			if test.mode != 0o600 {
				c.wait("the problem is gone", func() bool { return problems() == "[]" })
			}
		})
	}
}

// TestGarbage checks that invalid messages change only the counters. It runs in simulated time, because
// nodes on a busy machine suspect each other, which changes the snapshot, too.
func TestGarbage(t *testing.T) { inSimulatedTime(t, testGarbage) }

func testGarbage(t *testing.T) {
	c := newCluster(t, 2)
	c.startAll(2)
	c.wait("two nodes settle", c.settled(1))
	c.wait("node-2 announces its ledger", func() bool {
		s := c.nodes["node-1"].Snapshot()
		return s.Peer("node-2").LedgerDigest == s.LedgerDigest
	})
	before := c.nodes["node-1"].Snapshot()
	from, err := c.fabric.transport(nodePort(99))
	if err != nil {
		t.Fatal(err)
	}
	defer from.Shutdown()
	forged := record.Record{Head: record.Head{Entry: ledger.Entry{State: ledger.State{Node: "node-2", ID: strings.Repeat("0", 32), Generation: 1 << 40, Version: 1}, Stamp: ledger.StampOf(time.Now().Add(48 * time.Hour))}}}
	messages := [][]byte{
		nil, {0}, {1}, {2, 'd', '{', '}'}, {1, 'z'}, []byte("\x01d{"), []byte("\x01v{}"),
		record.Encode(record.Records{From: "node-9", Records: []record.Record{forged}}),
		record.Encode(record.Delta{State: forged.State, Head: &forged.Head}),
		record.Encode(ledger.Tombstone{What: "node-2", Clock: ledger.StampOf(time.Now().Add(48 * time.Hour))}),
		record.Encode(record.Summary{From: "node-9", Tombstones: []ledger.Tombstone{{What: "node-1", Clock: ledger.StampOf(time.Now())}}}),
	}
	labelled := func(b []byte) []byte { return append([]byte("\xf4\x04test"), b...) }
	for _, m := range messages {
		// 8 is memberlist's user message.
		for _, b := range [][]byte{m, append([]byte{8}, m...), labelled(append([]byte{8}, m...)), labelled(m)} {
			if len(b) > 0 {
				from.WriteTo(b, nodePort(1).String())
			}
			conn, err := from.DialTimeout(nodePort(1).String(), time.Second)
			if err != nil {
				t.Fatal(err)
			}
			conn.SetDeadline(time.Now().Add(100 * time.Millisecond))
			conn.Write(b)
			conn.Close()
		}
	}
	c.wait("invalid messages are counted", func() bool {
		counters := c.nodes["node-1"].Snapshot().Counters
		return counters["malformed"] > 0 && counters["version"] > 0 && counters["clock"] > 0 && counters["unauthorized"] > 0 && counters["label"] > 0
	})
	after := c.nodes["node-1"].Snapshot()
	if !SameSnapshot(before, after) {
		t.Errorf("before %+v, after %+v", before, after)
	}
}

// TestForgedAddress checks that a member cannot move another node, or itself, to an
// address that the documents do not have.
func TestForgedAddress(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3)
	c.startAll(2)
	c.wait("two nodes settle", c.settled(1))
	from, err := c.fabric.transport(nodePort(99))
	if err != nil {
		t.Fatal(err)
	}
	defer from.Shutdown()
	// memberlist's message that node-3 is alive at 192.0.2.99, as msgpack.
	meta := record.Metadata{ID: strings.Repeat("0", ledger.IDLength)}.Encode()
	alive := "\xf4\x04test\x04\x86\xabIncarnation\xce\x7f\xff\xff\xff\xa4Node\xa6node-3\xa4Addr\xa4\xc0\x00\x02\x63" +
		"\xa4Port\xcd\x1f\x0a\xa4Meta\xda\x00" + string([]byte{byte(len(meta))}) + string(meta) + "\xa3Vsn\xa6\x01\x05\x02\x02\x05\x04"
	if _, err := from.WriteTo([]byte(alive), nodePort(1).String()); err != nil {
		t.Fatal(err)
	}
	c.wait("the address is refused", func() bool {
		if c.state("node-1", "node-3") == record.Alive {
			t.Fatal("node-3 has moved")
		}
		return c.nodes["node-1"].Snapshot().Counters["member: another address than in its Node document"] > 0
	})
	c.start(3)
	c.wait("three nodes settle", c.settled(1))
}

// TestManyPods checks that peers learn about the 250 pods of a node, and that
// one of them becomes ready.
func TestManyPods(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3)
	c.startAll(3)
	c.wait("three nodes settle", c.settled(1))
	n := Announcement{Info: record.Info{Underlay: []netip.Addr{nodeAddr(2)}, Backend: record.Backend{Kind: "host-gw"}}}
	addr := netip.MustParseAddr("10.250.0.1")
	for i := range 250 {
		n.Pods = append(n.Pods, record.Pod{Namespace: "default", Name: fmt.Sprintf("a-deployment-with-a-long-name-%d", i), Addresses: []netip.Addr{addr}})
		addr = addr.Next()
	}
	pods := func(node string, ready int) func() bool {
		return func() bool {
			p := c.nodes[node].Snapshot().Peer("node-2")
			count := 0
			for _, pod := range p.Pods {
				if pod.Ready {
					count++
				}
			}
			return len(p.Pods) == 250 && count == ready
		}
	}
	c.nodes["node-2"].Announce(n)
	c.wait("250 pods are known", func() bool { return pods("node-1", 0)() && pods("node-3", 0)() })
	n.Pods = slices.Clone(n.Pods)
	n.Pods[77].Ready = true
	c.nodes["node-2"].Announce(n)
	c.wait("one is ready", func() bool { return pods("node-1", 1)() && pods("node-3", 1)() })
}

// TestStreamsOnly checks that everything works if UDP is blocked between the
// nodes, and that a problem is reported.
// It needs a simulated clock, because a process that a busy machine delays reports no such problem.
func TestStreamsOnly(t *testing.T) {
	synctest.Test(t, testStreamsOnly)
}

func testStreamsOnly(t *testing.T) {
	t.Cleanup(func() { time.Sleep(time.Minute) }) // memberlist does not wait for its goroutines

	c := newCluster(t, 3)
	c.fabric.noUDP = true
	c.change = func(o *Options) { o.Timing.TCPOnly = 300 * time.Millisecond }
	c.startAll(3)
	c.wait("three nodes settle", c.settled(1))
	c.wait("it is reported", func() bool {
		s := c.nodes["node-1"].Snapshot()
		return s.Peer("node-2").TCPOnly && s.Peer("node-3").TCPOnly && strings.Contains(fmt.Sprint(s.Problems), "node-2 answers over TCP only")
	})
	c.distinct()
}

// TestStartedWithNothing checks that the documents, the key and a peer may
// arrive in any order after the start.
func TestStartedWithNothing(t *testing.T) {
	t.Parallel()
	orders := [][]string{{"documents", "key", "peer"}, {"documents", "peer", "key"}, {"key", "documents", "peer"}, {"key", "peer", "documents"}, {"peer", "documents", "key"}, {"peer", "key", "documents"}}
	for _, order := range orders {
		t.Run(strings.Join(order, " "), func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, 2)
			path := func(name string) string { return filepath.Join(c.dir, name+".key") }
			c.change = func(o *Options) { o.Encrypted, o.KeyFile = true, path(o.Node) }
			writeKeys(t, path("node-2"), 1)
			full := c.settings
			c.settings = Settings{}
			a, err := Open(c.options(1))
			if err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithCancel(context.Background())
			r := &running{a, cancel, make(chan struct{})}
			c.nodes["node-1"] = r
			go func() {
				defer close(r.done)
				r.Run(ctx)
			}()
			c.settings = full
			for _, arrives := range order {
				if s := r.Snapshot(); s.Waiting == "" || len(s.Claims) != 0 {
					t.Errorf("before %s: waits for %q, claims %v", arrives, s.Waiting, s.Claims)
				}
				switch arrives {
				case "documents":
					r.Configure(full)
					r.Announce(Announcement{Info: record.Info{Underlay: []netip.Addr{nodeAddr(1)}}})
				case "key":
					writeKeys(t, path("node-1"), 1)
				case "peer":
					c.start(2)
				}
			}
			c.wait("two nodes settle", c.settled(1))
		})
	}
}

func TestRealNetworkAndRebind(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 2)
	binds := []netip.AddrPort{hosttest.FreePort(t, "127.0.0.11"), hosttest.FreePort(t, "127.0.0.12")}
	c.settings.Roster = nil
	c.change = func(o *Options) {
		o.Transport = nil
		o.Timing.GiveUp = time.Minute // after the rebind, node-2 must find node-1 within this time
		o.Address, o.Join = binds[0], binds[1:]
		if o.Node == "node-2" {
			o.Address, o.Join = binds[1], binds[:1]
		}
	}
	c.startAll(2)
	c.wait("two nodes settle over loopback", c.settled(1))
	before := c.claims()
	moved := c.nodes["node-2"]
	moved.Rebind(gossip.Binding{Address: hosttest.FreePort(t, "127.0.0.13"), Profile: "lan"})
	c.wait("node-2 listens elsewhere", func() bool {
		conn, err := net.Dial("tcp", binds[1].String())
		if err == nil {
			conn.Close()
		}
		return err != nil
	})
	moved.Announce(Announcement{Info: record.Info{Underlay: []netip.Addr{nodeAddr(2)}, MTU: 1234}})
	c.wait("node-2 has moved", func() bool {
		if c.state("node-2", "node-1") != record.Alive {
			t.Fatal("node-1 failed in between")
		}
		return c.nodes["node-1"].Snapshot().Peer("node-2").MTU == 1234
	})
	if !sameClaims(before, c.claims()) {
		t.Error("claims changed")
	}
}

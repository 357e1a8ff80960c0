package gossip

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/poplin-net/poplin/reconciler/hosttest"
)

func TestMain(m *testing.M) { hosttest.Main(m, nil) }

// Nodes do not accept addresses that end with this.
const unknown = "99"

// startNode runs a node that joins the others through an address, if that is valid.
func startNode(t *testing.T, name string, at, join netip.AddrPort) *Network {
	t.Helper()
	key := filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(key, []byte(base64.StdEncoding.EncodeToString(make([]byte, keyLength))), 0o600); err != nil {
		t.Fatal(err)
	}
	config := Config{Cluster: "test", Node: name, Binding: Binding{Address: at, Encrypted: true}, KeyFile: key, Log: slog.New(slog.DiscardHandler)}
	n := NewNetwork(config, []byte(name), 100*time.Millisecond, NewInbox())
	state := make([]byte, 256<<10) // about that of 1,000 nodes
	_, _ = rand.Read(state)        // never fails
	local := &Local{
		Summary: func() []byte { return state },
		Accepts: func(a netip.Addr) bool { return !strings.HasSuffix(a.String(), unknown) },
		Admit:   func(string, netip.Addr, []byte) error { return nil },
	}
	if join.IsValid() {
		local.Absent = []netip.AddrPort{join}
	}
	n.Update(local)
	ctx, cancel := context.WithCancel(t.Context())
	stopped := make(chan struct{})
	go func() { defer close(stopped); n.Run(ctx) }()
	t.Cleanup(func() { cancel(); <-stopped })
	waitFor(t, name+" listens", func() bool { return n.running.Load() != nil })
	return n
}

func waitFor(t *testing.T, what string, condition func() bool) {
	t.Helper()
	start := time.Now()
	for ; !condition(); time.Sleep(5 * time.Millisecond) {
		if time.Since(start) > 30*time.Second {
			t.Fatalf("%s: not within 30 s", what)
		}
	}
	t.Logf("%s: %v", what, time.Since(start).Round(time.Millisecond))
}

// flood opens n streams at the same time. On each it announces an encrypted message
// of 20 MB, and sends as much of it as the node takes.
func flood(t *testing.T, n int, from netip.Addr, to netip.AddrPort) *sync.WaitGroup {
	t.Helper()
	const size = 20 << 20
	header := append([]byte("\xf4\x04test"), 10) // the label, and the type of encrypted messages
	header = binary.BigEndian.AppendUint32(header, size)
	junk := make([]byte, 1<<20)
	var sending sync.WaitGroup
	for range n {
		dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: from.AsSlice()}, Timeout: 10 * time.Second}
		conn, err := dialer.Dial("tcp", to.String())
		if err != nil {
			t.Fatal(err)
		}
		sending.Go(func() {
			defer conn.Close()
			_, err := conn.Write(header)
			for left := size - 1; left > 0 && err == nil; left -= len(junk) {
				_, err = conn.Write(junk[:min(left, len(junk))])
			}
			_, _ = conn.Read(make([]byte, 1)) // until the node closes the stream
		})
	}
	return &sending
}

// TestStreamMemory checks that hosts without the key cannot make a node buffer what
// they send, and that other nodes join and probe it meanwhile.
//
//gate:norace It takes about a minute with the race detector.
func TestStreamMemory(t *testing.T) {
	t.Parallel()
	if !hosttest.FreshNetwork(t) {
		return
	}
	debug.SetGCPercent(100) // the limit below assumes the default, and the process runs no other test

	const setup = "ip link set lo up; for i in 1 2 99 $(seq 11 18); do ip addr add 2001:db8::$i/128 dev lo nodad; done"
	if out, err := exec.Command("sh", "-ec", setup).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	hosts := 10
	for _, network := range []string{"127.0.0.", "2001:db8::"} {
		address := func(last string) netip.Addr { return netip.MustParseAddr(network + last) }
		target := netip.AddrPortFrom(address("1"), 8286)
		node := startNode(t, "node-1", target, netip.AddrPort{})
		for _, test := range []struct {
			from    string
			streams int
		}{{unknown, 20}, {unknown, 500}, {"2", 20}, {"2", 500}} {
			if test.streams > 20 && target.Addr().Is6() {
				continue // the limits do not depend on the family
			}
			t.Run(fmt.Sprintf("%d from %s", test.streams, address(test.from)), func(t *testing.T) {
				var before, after runtime.MemStats
				runtime.ReadMemStats(&before)
				sending := flood(t, test.streams, address(test.from), target)
				hosts++
				name := fmt.Sprintf("node-%d", hosts)
				other := startNode(t, name, netip.AddrPortFrom(address(fmt.Sprint(hosts)), 8286), target)
				waitFor(t, "the nodes probe each other", func() bool {
					return !other.LastAck("node-1").IsZero() && !node.LastAck(name).IsZero()
				})
				sending.Wait()
				runtime.ReadMemStats(&after)
				if grown := int64(after.HeapSys-before.HeapSys) >> 20; grown > 64 {
					t.Errorf("the heap has grown by %d MB", grown)
				}
				t.Logf("heap %d MB, before %d MB, refused: %v", after.HeapSys>>20, before.HeapSys>>20, node.inbox.Counters())
			})
		}
	}
}

// TestIdleStreams checks that idle streams from the address of a node, which any user
// of its host can open, do not block those of the node.
func TestIdleStreams(t *testing.T) {
	all := streams{open: map[netip.Addr][]*stream{}}
	from := netip.MustParseAddr("192.0.2.2")
	var last *stream
	for range 3 * maxIncoming {
		conn, other := net.Pipe()
		defer other.Close()
		if last = all.add(conn, from); last == nil {
			t.Fatal("refused")
		}
		go other.Write([]byte("hello"))
	}
	if n, err := last.Read(make([]byte, 9)); n != 5 || all.total != maxIncomingPerAddress || all.buffered != n {
		t.Errorf("read %d bytes, %v; streams %+v", n, err, &all)
	}
	for len(all.open) > 0 {
		all.open[from][0].Close()
	}
	if last.Close(); all.total != 0 || all.buffered != 0 {
		t.Errorf("after closing: %+v", &all)
	}
}

// TestUnknownSender checks that datagrams of unknown senders are not even decrypted,
// and that their address is reported.
func TestUnknownSender(t *testing.T) {
	target := netip.MustParseAddrPort("127.0.0.1:0")
	node := startNode(t, "node-1", target, netip.AddrPort{})
	self := node.running.Load().list.LocalNode()
	for from, counter := range map[string]string{"127.0.0.2": "undecryptable", "127.0.0." + unknown: "unknown-peer"} {
		conn, err := net.DialUDP("udp", &net.UDPAddr{IP: net.ParseIP(from)}, &net.UDPAddr{IP: self.Addr, Port: int(self.Port)})
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if _, err := conn.Write([]byte("\xf4\x04test\x01 no ciphertext, but long enough to be one")); err != nil {
			t.Fatal(err)
		}
		waitFor(t, counter, func() bool { return node.inbox.Counters()[counter] == 1 })
	}
	if n := len(node.inbox.Counters()); n != 2 {
		t.Errorf("counters %v", node.inbox.Counters())
	}
	var refused []Refused
	waitFor(t, "the report", func() bool {
		for _, event := range node.inbox.Take() {
			if r, ok := event.(Refused); ok {
				refused = append(refused, r)
			}
		}
		return len(refused) > 0
	})
	if len(refused) != 1 || netip.Addr(refused[0]).String() != "127.0.0."+unknown {
		t.Errorf("reported %v", refused)
	}
}

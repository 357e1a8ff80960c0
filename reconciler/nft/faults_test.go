package nft

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/google/nftables"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/hosttest"
	"github.com/poplin-net/poplin/schema"
)

// withSocket makes the target commit through a socket with the given option,
// until a commit fails.
func withSocket(t *testing.T, x *Target, n *netns, option func(*netlink.Conn) error) {
	t.Helper()
	if err := x.disconnect(); err != nil {
		t.Fatal(err)
	}
	conn, err := nftables.New(nftables.AsLasting(), nftables.WithNetNSFd(n.fd), nftables.WithSockOptions(option))
	if err != nil {
		t.Fatal(err)
	}
	port, err := conn.GetPortID()
	if err == nil {
		err = x.monitor.ignore(port)
	}
	if err != nil {
		t.Fatal(err)
	}
	x.conn = conn
}

// rounds runs rounds of an engine until one settles, and returns the error of
// the first one.
func rounds(t *testing.T, e *reconciler.Engine, want reconciler.State) error {
	t.Helper()
	var first error
	for i := range 3 {
		r := e.Converge(context.Background(), func(reconciler.Observation) (reconciler.Desired, error) {
			return reconciler.Desired{State: want, Complete: true}, nil
		})
		if i == 0 {
			first = r.Err
		}
		if r.Settled() {
			return first
		}
	}
	t.Fatalf("not settled: %v", first)
	return nil
}

// TestLostReplies overflows the socket buffer with the kernel's replies, so it
// is unknown whether the commit succeeded. The target must read the tables and
// apply the rest.
func TestLostReplies(t *testing.T) {
	for name, steps := range map[string][]reconciler.State{
		"create all": {serviceState(500, 10)},
		"a change":   {serviceState(20, 10), serviceState(500, 10), serviceState(20, 10), {}},
		"delete all": {serviceState(500, 10), {}},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNetns(t)
			x := target(t, n)
			e := reconciler.NewEngine(x)
			lost := 0
			for _, want := range steps {
				withSocket(t, x, n, func(c *netlink.Conn) error {
					return errors.Join(c.SetWriteBuffer(8<<20), c.SetReadBuffer(1))
				})
				small := x.conn
				if err := rounds(t, e, want); err != nil {
					t.Errorf("the round failed: %v", err)
				}
				if x.conn != small { // the target closed it after an error
					lost++
				}
				expect(t, n, x, want)
			}
			if lost == 0 {
				t.Error("no reply was lost")
			}
		})
	}
}

// TestFailedTransaction checks that if one of several transactions fails, the
// target's error says which. The earlier ones stay, and the next round applies
// the rest. A round that meets the failure itself applies the rest at once.
func TestFailedTransaction(t *testing.T) {
	t.Parallel()
	hosttest.Need(t, "nft")
	n := newNetns(t)
	x := target(t, n)
	e := reconciler.NewEngine(x)
	few := service{name: "few", address: netip.MustParseAddr("10.96.0.1"), protocol: schema.TCP, port: 80}
	lots := few
	lots.name, lots.port = "lots", 81
	for i := range 16384 {
		lots.targets = append(lots.targets, netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 244, byte(i >> 8), byte(i)}), 80))
	}
	few.targets = lots.targets[:2]
	want := state(host(nil), few, lots)
	withSocket(t, x, n, func(c *netlink.Conn) error { return c.SetWriteBuffer(1 << 18) })
	err := x.Apply(context.Background(), reconciler.Diff(observe(t, x).State, want), want)
	if !errors.Is(err, unix.EMSGSIZE) && !errors.Is(err, unix.ENOBUFS) {
		t.Fatalf("the first plan: %v", err)
	}
	t.Log(err)

	withSocket(t, x, n, func(c *netlink.Conn) error { return c.SetWriteBuffer(1 << 18) })
	small := x.conn
	if err := rounds(t, e, want); err != nil || x.conn == small {
		t.Errorf("the round did not meet the failure, or did not get over it: %v", err)
	}
	expect(t, n, x, want)

	// Between the two rounds either all services have changed or none has.
	withSocket(t, x, n, func(c *netlink.Conn) error { return c.SetWriteBuffer(1 << 18) })
	more := few
	more.name, more.port = "also", 82 // first in the plan
	lots.targets = append([]netip.AddrPort(nil), lots.targets...)
	for i := range lots.targets {
		lots.targets[i] = netip.AddrPortFrom(lots.targets[i].Addr(), 8080)
	}
	next := state(host(nil), few, more, lots)
	plan := reconciler.Diff(observe(t, x).State, next)
	if err := x.Apply(context.Background(), plan, next); err == nil {
		t.Fatal("the transaction was sent")
	}
	if rest := reconciler.Diff(observe(t, x).State, next); len(rest) != len(plan) {
		t.Fatalf("%d of %d operations are left", len(rest), len(plan))
	}
	if err := rounds(t, e, next); err != nil {
		t.Error(err)
	}
	expectListed(t, n, "10.96.0.1 . tcp . 82 : 0:2")
	expect(t, n, x, next)
}

func expectListed(t *testing.T, n *netns, text string) {
	t.Helper()
	n.run(fmt.Sprintf("nft list map ip poplin services | grep -q '%s'", text))
}

// TestConcurrentForeignChange lets another program add the elements of a plan
// with other values, so that the kernel returns EEXIST. The target must replace
// them.
func TestConcurrentForeignChange(t *testing.T) {
	hosttest.Need(t, "nft")
	for name, harm := range map[string]string{
		"a frontend":  "nft add element ip poplin services '{ 10.96.0.9 . tcp . 90 : 0x7 }'",
		"an endpoint": "nft add element ip poplin endpoints '{ 10.96.0.9 . tcp . 90 . 0x00000000 : 10.9.9.9 . 9 }'",
		"a chain":     "nft add chain ip poplin pick-1; nft insert rule ip poplin pick-1 accept",
		"both tables": "nft add table ip6 poplin; nft flush ruleset",
		"a set":       "nft add set ip poplin theirs '{ type mark; }'",
	} {
		t.Run(name, func(t *testing.T) {
			n := newNetns(t)
			x := target(t, n)
			applyState(t, x, state(host(nil)))
			s := service{name: "a", address: netip.MustParseAddr("10.96.0.9"), protocol: schema.TCP, port: 90, targets: []netip.AddrPort{netip.MustParseAddrPort("10.244.1.2:80")}}
			want := state(host(nil), s)
			plan := reconciler.Diff(observe(t, x).State, want)
			n.run(harm)
			if err := x.Apply(context.Background(), plan, want); err != nil {
				t.Logf("reported: %v", err)
			}
			_ = rounds(t, reconciler.NewEngine(x), want) // the test fails if no round settles
			expect(t, n, x, want)
		})
	}
}

// TestRetryStaleConnections checks that a failed search for stale connections
// is retried without another plan. Otherwise their clients would keep sending
// to removed endpoints.
func TestRetryStaleConnections(t *testing.T) {
	t.Parallel()
	w := newNetwork(t)
	w.server(w.podB, "b", podsB)
	w.server(w.podC, "c", podsC)
	w.serve(map[uint16][2][]string{1: {{podsB[0]}, {podsB[1]}}})
	c, err := w.podA.dial("udp", vips[0], 1)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close() }()
	if got, err := exchange(c, "udp"); err != nil || !strings.HasPrefix(got, "b") {
		t.Fatal(got, err)
	}
	// With a descriptor that is not a namespace, every request fails.
	file, err := os.Open(os.DevNull)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = file.Close() })
	var log lockedBuffer
	p := w.target.purger
	p.netns, p.log = int(file.Fd()), slog.New(slog.NewTextHandler(&log, nil))
	runTarget(t, w.target)
	eventually(t, "the purger runs", func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		return p.running
	})
	w.serve(map[uint16][2][]string{1: {{podsC[0]}, {podsC[1]}}})
	eventually(t, "a second attempt", func() bool { return strings.Count(log.String(), "cannot delete stale connections") >= 2 })
	if got, err := exchange(c, "udp"); err == nil && !strings.HasPrefix(got, "b") {
		t.Errorf("%s answers", got)
	}
	if err := unix.Dup3(w.node.fd, int(file.Fd()), unix.O_CLOEXEC); err != nil {
		t.Fatal(err)
	}
	eventually(t, "an answer from c", func() bool {
		got, err := exchange(c, "udp")
		return err == nil && strings.HasPrefix(got, "c")
	})
}

// lockedBuffer is a log that can be read while it is written.
type lockedBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *lockedBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *lockedBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

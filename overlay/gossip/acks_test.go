package gossip

import (
	"bytes"
	"context"
	"log/slog"
	"net/netip"
	"os/exec"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/poplin-net/poplin/reconciler/hosttest"
)

// slowTransport sends packets late, or never if delay is 0.
type slowTransport struct {
	memberlist.Transport
	delay time.Duration
}

func (s slowTransport) WriteTo(packet []byte, to string) (time.Time, error) {
	if packet = bytes.Clone(packet); s.delay > 0 {
		time.AfterFunc(s.delay, func() { _, _ = s.Transport.WriteTo(packet, to) })
	}
	return time.Now(), nil
}

// overdueProbes counts the lines of memberlist about probes without an answer in time.
type overdueProbes struct{ atomic.Int32 }

func (o *overdueProbes) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte(probeOverdue)) {
		o.Add(1)
	}
	return len(line), nil
}

// startSlowNode runs a node whose packets have a delay, and which joins the others at the given addresses.
func startSlowNode(t *testing.T, name string, at netip.AddrPort, delay time.Duration, join ...netip.AddrPort) (*Network, *overdueProbes) {
	overdue := new(overdueProbes)
	log := slog.New(slog.NewTextHandler(overdue, &slog.HandlerOptions{Level: slog.LevelDebug}))

	var n *Network
	n = NewNetwork(Config{
		Cluster: "test", Node: name, Binding: Binding{Address: at}, Log: log,
		Transport: func(bind netip.AddrPort) (memberlist.Transport, error) {
			direct, err := n.listen(bind)
			return slowTransport{direct, delay}, err
		},
	}, nil, 100*time.Millisecond, NewInbox())
	n.Update(&Local{
		Summary: func() []byte { return nil }, Absent: join,
		Accepts: func(netip.Addr) bool { return true }, Admit: func(string, netip.Addr, []byte) error { return nil },
	})

	ctx, cancel := context.WithCancel(t.Context())
	stopped := make(chan struct{})
	go func() { defer close(stopped); n.Run(ctx) }()
	t.Cleanup(func() { cancel(); <-stopped })
	return n, overdue
}

// TestLateAnswers checks that a round trip of 300 ms is not taken for a filter of UDP, but that one in either direction is.
func TestLateAnswers(t *testing.T) {
	t.Parallel()
	if !hosttest.FreshNetwork(t) {
		return
	}
	if out, err := exec.Command("ip", "link", "set", "lo", "up").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	at := func(port uint16) netip.AddrPort { return netip.AddrPortFrom(netip.MustParseAddr("127.0.0.1"), port) }

	far, _ := startSlowNode(t, "far", at(7001), 150*time.Millisecond, at(7002))
	startSlowNode(t, "other", at(7002), 150*time.Millisecond)
	mute, overdueAtMute := startSlowNode(t, "mute", at(7003), 0, at(7004))
	audible, overdueAtAudible := startSlowNode(t, "audible", at(7004), time.Millisecond)

	waitFor(t, "a late answer counts", func() bool { return !far.LastAck("other").IsZero() })
	waitFor(t, "four probes are overdue", func() bool { return overdueAtMute.Load() >= 4 && overdueAtAudible.Load() >= 4 })
	if !mute.LastAck("audible").IsZero() || !audible.LastAck("mute").IsZero() {
		t.Errorf("answers over UDP at %v and %v, although only TCP works", mute.LastAck("audible"), audible.LastAck("mute"))
	}
}

// TestEmptyStream checks that a probe over TCP that gives up after it has connected counts as no dropped message.
func TestEmptyStream(t *testing.T) {
	inbox := NewInbox()
	logger := newLogger(slog.New(slog.DiscardHandler), inbox, &acks{})
	for _, label := range []string{"", "other"} {
		logger.Printf("[ERR] memberlist: discarding stream with unacceptable label %q: from=192.0.2.2:40000", label)
	}

	if got := inbox.Counters()["label"]; got != 1 {
		t.Errorf("%d streams are counted, want only that of the other cluster", got)
	}
}

// TestAddressOfRenamedHost checks that the end of a former name does not take the address from the new one.
func TestAddressOfRenamedHost(t *testing.T) {
	var a acks
	at := netip.MustParseAddrPort("192.0.2.2:8286")
	a.setMember("former", at, true)
	a.setMember("new", at, true)
	a.setMember("former", at, false)

	if a.addConnection(at); a.whenConnected("new").IsZero() {
		t.Error("the answer is not counted")
	}
}

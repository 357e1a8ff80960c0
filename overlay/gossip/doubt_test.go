package gossip

import (
	"log/slog"
	"net"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/poplin-net/poplin/overlay/internal/lag"
)

// TestLateAnswerOverTCP checks that only an overloaded node accepts an answer after the deadline of a probe.
func TestLateAnswerOverTCP(t *testing.T) {
	for _, late := range []time.Duration{time.Second, 0} {
		synctest.Test(t, func(t *testing.T) {
			near, far := net.Pipe()
			defer near.Close()
			defer time.AfterFunc(2*time.Second, func() { _, _ = far.Write([]byte{1}) }).Stop()

			time.Sleep(late) // so the next simulation starts before this lag, and forgets it
			lag.Observe(late)
			conn := patientConn{Conn: near}
			_ = conn.SetDeadline(time.Now().Add(500 * time.Millisecond))

			if _, err := conn.Read(make([]byte, 1)); (err == nil) != (late > 0) {
				t.Errorf("with timers that are %v late: %v", late, err)
			}
		})
	}
}

// TestDoubtFollowsRoundTrip checks that a node gets more time if its line turns out to be slow while its failure is doubted.
func TestDoubtFollowsRoundTrip(t *testing.T) {
	for _, trip := range []time.Duration{0, 3 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			time.Sleep(time.Minute)                       // ends the overload of other simulations
			t.Cleanup(func() { time.Sleep(time.Minute) }) // memberlist does not wait for its goroutines
			defer lag.Forget("node-2")

			peers := starvedPeers{Transport: new(memberlist.MockNetwork).NewTransport("node-1")}
			n := NewNetwork(Config{
				Node: "node-1", Log: slog.New(slog.DiscardHandler),
				Transport: func(netip.AddrPort) (memberlist.Transport, error) { return peers, nil },
			}, nil, time.Second, NewInbox())
			n.Update(&Local{Summary: func() []byte { return nil }})

			i, _ := n.open(Binding{Address: netip.MustParseAddrPort("192.0.2.1:7946")})
			go i.run(t.Context(), nil)
			time.Sleep(time.Second)

			start := time.Now()
			time.AfterFunc(minDoubt/2, func() { lag.ObserveRoundTrip("node-2", trip) })
			i.waitWhileAnswering(t.Context(), Member{Name: "node-2", Address: netip.MustParseAddrPort("192.0.2.2:7946")})

			if doubt := time.Since(start); doubt <= trip || doubt > trip+time.Second {
				t.Errorf("with a round trip of %v, the failure is doubted for %v", trip, doubt)
			}
		})
	}
}

package gossip

import (
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/poplin-net/poplin/overlay/internal/lag"
)

// starvedPeers is a transport to daemons that answer nothing. Their hosts may accept connections.
type starvedPeers struct {
	memberlist.Transport
	accept bool
}

func (starvedPeers) WriteTo([]byte, string) (time.Time, error) { return time.Now(), nil }

func (s starvedPeers) DialTimeout(string, time.Duration) (net.Conn, error) {
	if !s.accept {
		return nil, syscall.ECONNREFUSED
	}

	near, far := net.Pipe()
	return near, far.Close()
}

// slowPeers is a transport to hosts that accept a connection at once. Their daemons answer after a delay.
type slowPeers struct {
	memberlist.Transport
	delay time.Duration
}

func (s slowPeers) DialTimeout(string, time.Duration) (net.Conn, error) {
	near, far := net.Pipe()
	time.AfterFunc(s.delay, func() { far.Write([]byte{1}) })
	return near, nil
}

// TestLateAnswerMakesProbesPatient checks that a node which keeps up suspects no slow daemon, once two others have answered late.
func TestLateAnswerMakesProbesPatient(t *testing.T) {
	for _, test := range []struct {
		nodes, peers int32
		first, pause time.Duration
		waits        bool
	}{
		{50, 2, 400 * time.Millisecond, 0, true},
		{50, 1, 400 * time.Millisecond, 0, false},
		{50, 2, 400 * time.Millisecond, crowdedFor, false},
		{50, 2, 10 * time.Millisecond, 0, false},
		{5, 2, 400 * time.Millisecond, 0, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			time.Sleep(time.Minute) // ends the overload of other simulations
			var n Network
			n.alive.Store(test.nodes)

			probe := func(peer int32, delay time.Duration) bool {
				peers := watchedTransport{slowPeers{delay: delay}, &n}
				conn, _ := peers.DialAddressTimeout(memberlist.Address{Addr: fmt.Sprintf("192.0.2.%d:7946", peer)}, time.Second)
				defer conn.Close()

				conn.SetDeadline(time.Now().Add(500 * time.Millisecond))
				_, err := conn.Read(make([]byte, 1))
				return err == nil
			}

			probe(1, test.first)
			probe(test.peers, test.first)
			time.Sleep(test.pause)
			if answered := probe(3, 5*time.Second); answered != test.waits {
				t.Errorf("%+v: an answer after five seconds counts: %v", test, answered)
			}
			if probe(3, time.Minute) {
				t.Errorf("%+v: the probe of a frozen daemon has waited for a minute", test)
			}
			time.Sleep(time.Minute)
		})
	}
}

// slowDials is a transport whose connections take a second.
type slowDials struct{ memberlist.Transport }

func (slowDials) DialTimeout(_ string, timeout time.Duration) (net.Conn, error) {
	if time.Sleep(min(timeout, time.Second)); timeout < time.Second {
		return nil, os.ErrDeadlineExceeded
	}

	near, _ := net.Pipe()
	return near, nil
}

// TestOnlyOverloadedNodeDialsAgain checks that slow peers do not delay the notice of a host that is down.
func TestOnlyOverloadedNodeDialsAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Minute) // ends the overload of other simulations
		var n Network
		n.alive.Store(50)

		for _, late := range []time.Duration{0, 100 * time.Millisecond} {
			n.crowding.seen = time.Now()
			lag.Observe(late)

			_, err := watchedTransport{slowDials{}, &n}.DialAddressTimeout(memberlist.Address{}, 300*time.Millisecond)
			if (err == nil) != (late > 0) {
				t.Errorf("with timers that are %v late: %v", late, err)
			}
		}
	})
}

// TestOverloadedNodeSparesLargeCluster checks the rest after a probe, and how long a failure is doubted.
func TestOverloadedNodeSparesLargeCluster(t *testing.T) {
	for _, test := range []struct {
		nodes                int32
		accept, rests, waits bool
	}{{5, true, false, false}, {50, false, true, false}, {50, true, true, true}} {
		synctest.Test(t, func(t *testing.T) {
			t.Cleanup(func() { time.Sleep(time.Minute) }) // memberlist does not wait for its goroutines

			peers := starvedPeers{new(memberlist.MockNetwork).NewTransport("node-1"), test.accept}
			n := NewNetwork(Config{
				Node: "node-1", Log: slog.New(slog.DiscardHandler),
				Transport: func(netip.AddrPort) (memberlist.Transport, error) { return peers, nil },
			}, nil, time.Second, NewInbox())
			n.Update(&Local{Summary: func() []byte { return nil }})

			i, _ := n.open(Binding{Address: netip.MustParseAddrPort("192.0.2.1:7946")})
			n.alive.Store(test.nodes)
			go i.run(t.Context(), nil)
			go func() {
				for t.Context().Err() == nil {
					lag.Observe(100 * time.Millisecond)
					time.Sleep(100 * time.Millisecond)
				}
			}()
			time.Sleep(time.Second)

			start := time.Now()
			(&delegate{i}).onOverdueProbe("node-2")
			if rest := time.Since(start); (rest > 0) != test.rests {
				t.Errorf("%+v: the next probe waits %v", test, rest)
			}

			start = time.Now()
			i.waitWhileAnswering(t.Context(), Member{Name: "node-2", Address: netip.MustParseAddrPort("192.0.2.2:7946")})
			if doubt := time.Since(start); (test.waits && doubt != maxDoubt) || (!test.waits && doubt > 2*time.Second) {
				t.Errorf("%+v: the failure is doubted for %v", test, doubt)
			}
		})
	}
}

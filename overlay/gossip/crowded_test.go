package gossip

import (
	"log/slog"
	"net"
	"net/netip"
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

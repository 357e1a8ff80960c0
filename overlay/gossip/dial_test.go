package gossip

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/memberlist"
)

// silentHosts is a transport whose dials time out.
type silentHosts struct {
	*memberlist.MockTransport

	mu            sync.Mutex
	pending, most int
}

func (h *silentHosts) DialAddressTimeout(_ memberlist.Address, timeout time.Duration) (net.Conn, error) {
	h.add(1)
	defer h.add(-1)

	time.Sleep(timeout)
	return nil, os.ErrDeadlineExceeded
}

func (h *silentHosts) add(dials int) (most int) {
	h.mu.Lock()
	defer h.mu.Unlock()

	h.pending += dials
	h.most = max(h.most, h.pending)
	return h.most
}

func TestLargeMeshDialsFewNodesAtOnce(t *testing.T) {
	for isTunnelled, want := range map[bool]int{true: 2, false: 20} {
		synctest.Test(t, func(t *testing.T) {
			hosts := &silentHosts{MockTransport: new(memberlist.MockNetwork).NewTransport("node-1")}
			n := NewNetwork(Config{
				Node: "node-1", Log: slog.New(slog.DiscardHandler),
				Transport: func(netip.AddrPort) (memberlist.Transport, error) { return hosts, nil },
			}, nil, time.Second, NewInbox())

			var local Local
			for i := range byte(20) {
				local.Absent = append(local.Absent, netip.AddrPortFrom(netip.AddrFrom4([4]byte{192, 0, 2, 10 + i}), 7946))
			}
			n.Update(&local)

			i, status := n.open(Binding{Address: netip.MustParseAddrPort("192.0.2.1:7946"), Tunnelled: isTunnelled})
			if status.Waiting != "" {
				t.Fatalf("%+v", status)
			}
			n.alive.Store(10)

			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			i.run(ctx, nil)

			if most := hosts.add(0); most != want {
				t.Errorf("tunnelled: %t; %d dials at once, want %d", isTunnelled, most, want)
			}
		})
	}
}

package daemon

import (
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/health/monitor"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/hosttest"
	"github.com/poplin-net/poplin/reconciler/nft"
)

// TestLinkLocalFlood opens many connections from a pod's link-local address. They
// must count as the pod's.
func TestLinkLocalFlood(t *testing.T) {
	if !hosttest.Fresh(t) {
		return
	}
	h := newBridgeHost(t)
	h.converge(t, false)
	to := linkLocal(t, "", compile.DefaultBridge)
	from := linkLocal(t, "default_a", "eth0")
	const size = 300
	if err := runInNetns("default_a", func() error {
		for port := range size {
			c, err := net.DialUDP("udp", nil, &net.UDPAddr{IP: to.AsSlice(), Port: 1000 + port, Zone: "eth0"})
			if err != nil {
				return err
			}
			if _, err := c.Write([]byte{1}); err != nil {
				return err
			}
			c.Close()
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	target, err := nft.New(nft.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer target.Close()
	pods := monitor.PodNames(round.Snapshot{Inputs: h.inputs, Result: round.Compute(h.inputs, h.compiler)})
	for end := time.Now().Add(trafficTimeout); ; { // until the packets have arrived
		limited, err := target.LimitClients(t.Context(), size, size, func(a netip.Addr) bool { return pods[a] == "default/a" })
		if limited[from] > 0 {
			break
		}
		if err != nil || time.Now().After(end) {
			t.Fatalf("limited clients: %v, %v; want %s", limited, err, from)
		}
	}
}

// linkLocal returns the IPv6 link-local address of a link.
func linkLocal(t *testing.T, netns, name string) (out netip.Addr) {
	t.Helper()
	if err := inPod(netns, func() error {
		link, err := net.InterfaceByName(name)
		if err != nil {
			return err
		}
		addresses, err := link.Addrs()
		for _, a := range addresses {
			if p := netip.MustParsePrefix(a.String()); p.Addr().Is6() && p.Addr().IsLinkLocalUnicast() {
				out = p.Addr()
			}
		}
		return err
	}); err != nil || !out.IsValid() {
		t.Fatalf("link-local address of %s: %v", name, err)
	}
	return out
}

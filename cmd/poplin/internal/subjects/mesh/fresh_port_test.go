package mesh

import (
	"fmt"
	"net"
	"net/netip"
	"os/exec"
	"testing"
	"time"

	"github.com/poplin-net/poplin/reconciler/hosttest"
)

func TestFreshPortBelongsToOnePairAndPeriod(t *testing.T) {
	start := time.Unix(0, 0).Truncate(punchPeriod)
	port := freshPort([2]string{"home-1", "office"}, start, punchPeriod)

	if got := freshPort([2]string{"office", "home-1"}, start.Add(followDelay), punchPeriod); got != port {
		t.Errorf("the ends use %d and %d", port, got)
	}
	if freshPort([2]string{"home-2", "office"}, start, punchPeriod) == port ||
		freshPort([2]string{"home-1", "office"}, start.Add(punchPeriod), punchPeriod) == port {
		t.Errorf("another pair or period uses %d too", port)
	}
}

func TestMirroredPortCarriesBothDirections(t *testing.T) {
	hosttest.Need(t, "nft")
	if !hosttest.FreshNetwork(t) {
		return
	}

	// Like Poplin's table, this one makes the kernel translate.
	const setup = `ip link set lo up && nft 'add table ip t; add chain ip t c { type nat hook postrouting priority 100; };
		add rule ip t c ip saddr 10.244.0.0/16 masquerade'`
	if out, err := exec.Command("sh", "-c", setup).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}

	listen := func(at string) *net.UDPConn {
		conn, err := net.ListenUDP("udp4", net.UDPAddrFromAddrPort(netip.MustParseAddrPort(at)))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		return conn
	}
	own, peer, other := listen("0.0.0.0:51820"), listen("127.0.0.2:61234"), listen("127.0.0.3:61234")

	pass := func(sender, receiver *net.UDPConn, to, wantSource string) {
		t.Helper()
		sender.WriteToUDPAddrPort([]byte{1}, netip.MustParseAddrPort(to))
		receiver.SetReadDeadline(time.Now().Add(time.Minute))

		if _, source, err := receiver.ReadFromUDPAddrPort(make([]byte, 1)); source.String() != wantSource {
			t.Fatalf("the packet to %s came from %s, want %s (%v)", to, source, wantSource, err)
		}
	}

	for range 2 {
		if err := mirrorPort(51820, netip.MustParseAddrPort("127.0.0.2:61234")); err != nil {
			t.Fatal(err)
		}
		pass(own, peer, "127.0.0.2:61234", "127.0.0.1:61234")
		pass(peer, own, "127.0.0.1:61234", "127.0.0.2:61234")
		pass(own, other, "127.0.0.3:61234", "127.0.0.1:51820")
	}

	// A flow that is in use moves to other ports, and back.
	for _, port := range []uint16{62000, 63000, 51820} {
		if err := (flow{local: 51820, public: port, to: netip.MustParseAddrPort("127.0.0.3:61234")}).replace(); err != nil {
			t.Fatal(err)
		}
		pass(own, other, "127.0.0.3:61234", fmt.Sprint("127.0.0.1:", port))
		pass(other, own, fmt.Sprint("127.0.0.1:", port), "127.0.0.3:61234")
		pass(own, peer, "127.0.0.2:61234", "127.0.0.1:61234")
	}
}

// A router may still remember the flow of an earlier call as untranslated, so its port would fail again.
func TestCallsRepeatNoFreshPort(t *testing.T) {
	var c calls
	used := map[uint16]bool{}

	for i := range freshPorts {
		c.setEndpoints([]netip.AddrPort{netip.AddrPortFrom(netip.MustParseAddr("203.0.113.1"), uint16(4500+i%2))}, true)
		c.position = 1

		f, _ := c.flow(ownPort)
		if f.public < firstFreshPort || used[f.public] {
			t.Fatalf("call %d leaves from port %d, which is not fresh", i, f.public)
		}
		used[f.public] = true
	}
}

package wireguard

import (
	"net"
	"os/exec"
	"testing"
	"time"

	"golang.zx2c4.com/wireguard/conn"

	"github.com/poplin-net/poplin/reconciler/hosttest"
)

func TestBatchPassesSmallerPathMTU(t *testing.T) {
	if !hosttest.FreshNetwork(t) {
		return
	}
	if out, err := exec.Command("ip", "link", "set", "lo", "up", "mtu", "1492").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}

	peer, err := net.ListenPacket("udp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer peer.Close()

	bind := fallbackBind{conn.NewDefaultBind()}
	if _, _, err := bind.Open(0); err != nil {
		t.Fatal(err)
	}
	defer bind.Close()

	const size = 1472
	batch := [][]byte{make([]byte, size, 1<<16), make([]byte, size, 1<<16)}
	batch[1][0] = 1

	to, _ := bind.ParseEndpoint(peer.LocalAddr().String())
	if err := bind.Send(batch, to); err != nil {
		t.Fatal(err)
	}

	peer.SetReadDeadline(time.Now().Add(time.Minute))
	for i := range batch {
		got := make([]byte, 2*size)
		if n, _, err := peer.ReadFrom(got); n != size || int(got[0]) != i {
			t.Fatalf("packet %d: got number %d with %d bytes (%v)", i, got[0], n, err)
		}
	}
}

package gossip

import (
	"errors"
	"io"
	"net"
	"os/exec"
	"testing"
	"time"

	"github.com/poplin-net/poplin/reconciler/hosttest"
)

func TestStreamsCrossAnMTUBlackHole(t *testing.T) {
	hosttest.Need(t, "nft")
	if !hosttest.FreshNetwork(t) {
		return
	}

	const setUp = `ip link set lo up mtu 1500 gso_max_segs 1
		nft 'table inet line { chain in { type filter hook input priority 0; meta length > 1200 drop; }; }'`
	if out, err := exec.Command("sh", "-ec", setUp).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}

	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv6loopback})
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()

	go func() {
		if conn, err := listener.Accept(); err == nil {
			_, _ = io.Copy(conn, conn)
			_ = conn.Close()
		}
	}()

	conn, err := sockets{tcp: listener}.DialTimeout(listener.Addr().String(), 30*time.Second)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	message := make([]byte, 5000)
	errDeadline := conn.SetDeadline(time.Now().Add(30 * time.Second))
	_, errWrite := conn.Write(message)
	_, errRead := io.ReadFull(conn, message)

	if err := errors.Join(errDeadline, errWrite, errRead); err != nil {
		t.Error(err)
	}
}

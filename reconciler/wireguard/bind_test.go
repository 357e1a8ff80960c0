package wireguard

import (
	"net"
	"os/exec"
	"testing"
	"time"

	"github.com/poplin-net/poplin/reconciler/hosttest"
)

// sendBatches sends count packets of a size to each address in turn, on a link with the MTU of PPPoE.
func sendBatches(t *testing.T, count, size int, addresses ...string) {
	if !hosttest.FreshNetwork(t) {
		return
	}

	const setup = "ip link set lo up mtu 1492 && ip route add local 2001:db8::7 dev lo"
	if out, err := exec.Command("sh", "-c", setup).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}

	peer, err := net.ListenPacket("udp", ":7")
	if err != nil {
		t.Fatal(err)
	}
	defer peer.Close()
	peer.SetReadDeadline(time.Now().Add(time.Minute))

	sockets := newBind()
	if _, _, err := sockets.Open(0); err != nil {
		t.Fatal(err)
	}
	defer sockets.Close()

	for _, address := range addresses {
		batch := make([][]byte, count)
		for i := range batch {
			batch[i] = make([]byte, size, 1<<16)
			batch[i][0] = byte(i)
		}

		to, _ := sockets.ParseEndpoint(net.JoinHostPort(address, "7"))
		if err := sockets.Send(batch, to); err != nil {
			t.Fatalf("%s: %v", address, err)
		}

		for i := range batch {
			got := make([]byte, 2*size)
			if n, _, err := peer.ReadFrom(got); n != size || int(got[0]) != i {
				t.Fatalf("%s, packet %d: got number %d with %d bytes (%v)", address, i, got[0], n, err)
			}
		}
	}
}

func TestBatchPassesSmallerPathMTU(t *testing.T) { sendBatches(t, 2, 1472, "::1", "127.0.0.1") }

func TestFamiliesAlternate(t *testing.T) {
	sendBatches(t, 2, 100, "127.0.0.1", "2001:db8::7", "127.0.0.1", "::1")
}

func TestBatchLargerThanThatOfTheSockets(t *testing.T) { sendBatches(t, 130, 32, "127.0.0.1") }

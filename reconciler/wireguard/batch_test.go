package wireguard

import (
	"net"
	"os/exec"
	"testing"

	"golang.zx2c4.com/wireguard/tun"

	"github.com/poplin-net/poplin/reconciler/hosttest"
)

func TestWaitingPacketsFormBatches(t *testing.T) { readBatches(t, "10.0.0.2", fullBatch, 3) }

func TestPeerWithoutSessionGetsNoBatches(t *testing.T) { readBatches(t, "10.0.1.2", 1, 1) }

// readBatches sends more than a batch to a peer of connectedDevices, and checks the sizes of the first reads.
func readBatches(t *testing.T, address string, counts ...int) {
	hosttest.NeedTUN(t)
	if !hosttest.FreshNetwork(t) {
		return
	}

	inner, err := tun.CreateTUN("batches", 1200) // too small for IPv6, which would send packets of its own
	if err != nil {
		t.Fatal(err)
	}
	defer inner.Close()
	configure := exec.Command("sh", "-c", "ip link set batches up && ip address add 10.0.0.1/16 dev batches")
	if out, err := configure.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}

	sender, err := net.Dial("udp", net.JoinHostPort(address, "7"))
	if err != nil {
		t.Fatal(err)
	}
	defer sender.Close()
	for i := range fullBatch + 3 {
		if _, err := sender.Write([]byte{byte(i)}); err != nil {
			t.Fatal(err)
		}
	}

	owner, _ := connectedDevices(t)
	owner.ping(t, "10.0.1.2")
	owner.ping(t, "10.0.1.2") // so the first one is waiting for a session

	batching := &pacedTUN{Device: inner}
	batching.owner.Store(owner.wg)
	sizes := make([]int, batching.BatchSize())
	var buffers [][]byte
	for range sizes {
		buffers = append(buffers, make([]byte, 1200))
	}

	for batch, want := range counts {
		if n, err := batching.Read(buffers, sizes, 0); n != want || err != nil {
			t.Fatalf("got %d packets, want %d (%v)", n, want, err)
		}
		for i := range want {
			if got := int(buffers[i][sizes[i]-1]); got != batch*counts[0]+i {
				t.Errorf("packet %d of batch %d has the number %d", i, batch, got)
			}
		}
	}
}

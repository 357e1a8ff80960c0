package wireguard

import (
	"net"
	"os/exec"
	"testing"

	"golang.zx2c4.com/wireguard/tun"

	"github.com/poplin-net/poplin/reconciler/hosttest"
)

func TestWaitingPacketsFormBatches(t *testing.T) {
	hosttest.NeedTUN(t)
	if !hosttest.FreshNetwork(t) {
		return
	}

	inner, err := tun.CreateTUN("batches", 1200) // too small for IPv6, which would send packets of its own
	if err != nil {
		t.Fatal(err)
	}
	defer inner.Close()
	if out, err := exec.Command("sh", "-c", "ip link set batches up && ip address add 10.0.0.1/24 dev batches").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}

	sender, err := net.Dial("udp", "10.0.0.2:7")
	if err != nil {
		t.Fatal(err)
	}
	defer sender.Close()
	for i := range minBatch + 3 {
		if _, err := sender.Write([]byte{byte(i)}); err != nil {
			t.Fatal(err)
		}
	}

	batching := batchingTUN{inner}
	sizes := make([]int, batching.BatchSize())
	var buffers [][]byte
	for range sizes {
		buffers = append(buffers, make([]byte, 1200))
	}

	for batch, want := range []int{minBatch, 3} {
		if n, err := batching.Read(buffers, sizes, 0); n != want || err != nil {
			t.Fatalf("got %d packets, want %d (%v)", n, want, err)
		}
		for i := range want {
			if got := int(buffers[i][sizes[i]-1]); got != batch*minBatch+i {
				t.Errorf("packet %d of batch %d has the number %d", i, batch, got)
			}
		}
	}
}

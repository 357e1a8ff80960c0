package wireguard

import (
	"errors"
	"net"
	"os/exec"
	"slices"
	"testing"

	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/conn"
	"golang.zx2c4.com/wireguard/tun"

	"github.com/poplin-net/poplin/reconciler/hosttest"
)

type countingTUN struct {
	tun.Device
	writes []int
}

func (c *countingTUN) Write(packets [][]byte, _ int) (int, error) {
	c.writes = append(c.writes, len(packets))
	return len(packets), nil
}

func TestFewSmallPacketsAreMerged(t *testing.T) {
	for size, want := range map[int][]int{100: {64, 36}, 1056: {64, 36}, 1400: {100}} {
		inner := new(countingTUN)
		n, err := shortMergesTUN{inner}.Write(slices.Repeat([][]byte{make([]byte, 16+size)}, 100), 16)
		if n != 100 || err != nil || !slices.Equal(inner.writes, want) {
			t.Errorf("packets of %d bytes: writes of %v, want %v (%d, %v)", size, inner.writes, want, n, err)
		}
	}
}

func TestTooManySegmentsAreNoErrorOfTheSocket(t *testing.T) {
	if !hosttest.FreshNetwork(t) {
		return
	}

	if out, err := exec.Command("ip", "link", "set", "lo", "up").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}

	sockets := newBind()
	receivers, port, err := sockets.Open(0)
	if err != nil {
		t.Fatal(err)
	}
	sender, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM, 0)
	if err = errors.Join(err, unix.SetsockoptInt(sender, unix.IPPROTO_UDP, unix.UDP_SEGMENT, 32)); err != nil {
		t.Fatal(err)
	}
	defer unix.Close(sender)

	// Kernels before 6.9 refuse the first two themselves.
	for _, segments := range []int{100, 100, 1} {
		err := unix.Sendto(sender, make([]byte, segments*32), 0, &unix.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}, Port: int(port)})
		if err != nil && !errors.Is(err, unix.EINVAL) {
			t.Fatal(err)
		}
	}

	receive := func() error {
		n := sockets.BatchSize()
		_, err := receivers[0](slices.Repeat([][]byte{make([]byte, 1<<16)}, n), make([]int, n), make([]conn.Endpoint, n))
		return err
	}
	if err := receive(); err != nil {
		t.Error(err)
	}

	sockets.Close()
	if err := receive(); !errors.Is(err, net.ErrClosed) {
		t.Errorf("after Close: %v", err)
	}
}

package wireguard

import (
	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/tun"
)

// minBatch is the number of packets after which batchingTUN looks for no more.
const minBatch = 64

// batchingTUN returns the waiting packets of several flows as one batch, which then needs one system call on each side of the
// underlay. wireguard-go batches only the segments of one flow, and a slow or paced flow has two at a time.
type batchingTUN struct{ tun.Device }

// BatchSize implements tun.Device. Each read of the inner device needs its whole batch size, or it may drop segments.
func (t batchingTUN) BatchSize() int { return minBatch - 1 + t.Device.BatchSize() }

// Read implements tun.Device. It waits only for the first packet.
func (t batchingTUN) Read(buffers [][]byte, sizes []int, offset int) (int, error) {
	for total := 0; ; {
		n, err := t.Device.Read(buffers[total:], sizes[total:], offset)
		total += n

		if err != nil || total >= minBatch || !t.hasPacket() {
			return total, err
		}
	}
}

func (t batchingTUN) hasPacket() (ready bool) {
	raw, err := t.File().SyscallConn()
	if err != nil {
		return false
	}

	_ = raw.Control(func(descriptor uintptr) { // it fails only for a closed device
		n, _ := unix.Poll([]unix.PollFd{{Fd: int32(descriptor), Events: unix.POLLIN}}, 0)
		ready = n > 0
	})
	return ready
}

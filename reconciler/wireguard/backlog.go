package wireguard

import (
	"maps"
	"math"
	"runtime"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/conn"
	"golang.zx2c4.com/wireguard/device"
	"golang.zx2c4.com/wireguard/tun"

	"github.com/poplin-net/poplin/schema/wake"
)

// wireguard-go reads packets faster than it encrypts them. It queues up to 1,024 batches for each peer and direction, with a
// buffer of 64 KiB for each packet. Many TCP streams fill those queues with gigabytes. This file stops the readers earlier, so
// that the packets wait in the kernel, at their real size.
//
// The library's limits are constants, so this uses private fields. Counting the packets that enter and leave the device
// does not work: it silently drops some, and holds others for a handshake.

// maxBatches is how many batches may wait in a queue of the device. Each processor needs one to work on.
var maxBatches = min(max(runtime.NumCPU(), 2), 8)

const (
	// fullBatch is the number of packets after which the reader of the TUN device looks for no more.
	fullBatch = 64
	// maxQueueWait is how long that reader waits for one peer. Other peers may use the socket of the other family.
	maxQueueWait = 250 * time.Millisecond
	// queueRecheck is for the queue of a removed peer, which empties without a packet being sent.
	queueRecheck = 10 * time.Millisecond
)

// newPacedDevice is device.NewDevice with short queues. It needs hasPrivateFields.
func newPacedDevice(inner tun.Device, sockets conn.Bind, logger *device.Logger) *device.Device {
	// A pool counts only if it has a limit. With a real one, closing the sockets could not interrupt their readers.
	inbound := device.NewWaitPool(math.MaxUint32, func() any { return new(device.QueueInboundElement) })
	sent := make(chan struct{}, 1)
	paced := &pacedTUN{Device: inner, sent: sent, stuck: map[*device.Peer]bool{}}

	d := device.NewDevice(paced, &pacedBind{Bind: sockets, sent: sent, inbound: inbound}, logger)
	*inboundPoolField.of(d) = inbound // unused until there is a peer
	paced.owner.Store(d)
	return d
}

// pacedBind reads its sockets only while few received packets are in the device.
type pacedBind struct {
	conn.Bind
	sent     chan struct{}    // wakes pacedTUN
	inbound  *device.WaitPool // lends an element for each received packet
	isClosed bool             // guarded by the lock of inbound
}

// Open implements conn.Bind.
func (b *pacedBind) Open(port uint16) ([]conn.ReceiveFunc, uint16, error) {
	b.setClosed(false)

	receivers, port, err := b.Bind.Open(port)
	for i, receive := range receivers {
		receivers[i] = func(packets [][]byte, sizes []int, from []conn.Endpoint) (int, error) {
			b.awaitCapacity()
			return receive(packets, sizes, from)
		}
	}
	return receivers, port, err
}

// Close implements conn.Bind.
func (b *pacedBind) Close() error {
	defer b.setClosed(true)
	return b.Bind.Close()
}

// Send implements conn.Bind.
func (b *pacedBind) Send(packets [][]byte, to conn.Endpoint) error {
	wake.Signal(b.sent) // the batch has left its queue
	return b.Bind.Send(packets, to)
}

func (b *pacedBind) setClosed(isClosed bool) {
	returned := returnedField.of(b.inbound)
	returned.L.Lock()
	defer returned.L.Unlock()

	b.isClosed = isClosed
	returned.Broadcast()
}

func (b *pacedBind) awaitCapacity() {
	returned := returnedField.of(b.inbound)
	returned.L.Lock()
	defer returned.L.Unlock()

	for !b.isClosed && int(*lentField.of(b.inbound)) > maxBatches*conn.IdealBatchSize {
		returned.Wait()
	}
}

// pacedTUN returns packets only when their queues are short.
//
// It returns the waiting packets of all flows as one batch, which then needs one system call on each side of the underlay.
// wireguard-go batches only the segments of one flow, and a slow flow has two at a time.
type pacedTUN struct {
	tun.Device
	owner atomic.Pointer[device.Device] // nil during the first reads
	sent  <-chan struct{}
	stuck map[*device.Peer]bool // whose queues have been full for maxQueueWait
}

// BatchSize implements tun.Device. Each read of the inner device needs its whole batch size, or it may drop segments.
func (t *pacedTUN) BatchSize() int { return fullBatch - 1 + t.Device.BatchSize() }

// Read implements tun.Device.
func (t *pacedTUN) Read(buffers [][]byte, sizes []int, offset int) (int, error) {
	for total := 0; ; {
		n, err := t.Device.Read(buffers[total:], sizes[total:], offset)
		if n <= 0 {
			return total, err
		}

		peer := t.peerOf(buffers[total][offset:][:sizes[total]]) // all n are segments of one flow
		if peer != nil && !t.awaitCapacity(peer) {
			return total, err
		}
		total += n

		// The device keeps 128 batches for a peer without a session, so those must stay small.
		lacksSession := peer != nil && len(*stagedField.of(peer)) > 0
		if err != nil || total >= fullBatch || lacksSession || !t.hasPacket() {
			return total, err
		}
	}
}

// peerOf returns the peer for the destination of a packet, or nil.
func (t *pacedTUN) peerOf(packet []byte) *device.Peer {
	switch owner := t.owner.Load(); {
	case owner == nil:
	case len(packet) >= 20 && packet[0]>>4 == 4:
		return allowedIPsField.of(owner).Lookup(packet[16:20])
	case len(packet) >= 40 && packet[0]>>4 == 6:
		return allowedIPsField.of(owner).Lookup(packet[24:40])
	}
	return nil
}

// awaitCapacity waits until packets for a peer may be queued. It returns false if they must be dropped.
func (t *pacedTUN) awaitCapacity(peer *device.Peer) bool {
	maps.DeleteFunc(t.stuck, func(p *device.Peer, _ bool) bool { return !t.isFull(p) })

	for start := time.Now(); t.isFull(peer); {
		if t.stuck[peer] || time.Since(start) > maxQueueWait {
			t.stuck[peer] = true
			return false
		}

		select {
		case <-t.sent:
		case <-time.After(queueRecheck):
		}
	}
	return true
}

func (t *pacedTUN) isFull(peer *device.Peer) bool {
	return max(len(*outboundField.of(peer)), len(*encryptionField.of(t.owner.Load()))) >= maxBatches
}

func (t *pacedTUN) hasPacket() (ready bool) {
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

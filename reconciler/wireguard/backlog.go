package wireguard

import (
	"errors"
	"fmt"
	"reflect"
	"runtime"
	"sync/atomic"
	"time"

	"golang.zx2c4.com/wireguard/conn"
	"golang.zx2c4.com/wireguard/device"
	"golang.zx2c4.com/wireguard/tun"
)

// wireguard-go reads packets faster than it encrypts them. It queues up to 1,024 batches for each peer and direction, with a
// buffer of 64 KiB for each packet. Many TCP streams fill those queues with gigabytes. This file stops the readers earlier, so
// that the packets wait in the kernel, at their real size.
//
// The library's limits are constants, so this uses private fields. Counting the packets that enter and leave the device
// does not work: it silently drops some, and holds others for a handshake.

// maxBatches is how many batches may wait in a queue of the device. Each processor needs one to work on. The readers of
// the two sockets must be able to fill theirs at once, or they would wait for each other.
var maxBatches = min(max(runtime.NumCPU(), 3), 8)

// maxSendPause is how long the reader waits for any packet to be sent. It must not wait for ever: packets to a relayed peer
// pass the TUN device twice, so a sender may be waiting for the reader.
const maxSendPause = 250 * time.Millisecond

// pacedTUN is a TUN device that returns packets only when their peer's queue has room.
type pacedTUN struct {
	tun.Device
	sent   <-chan struct{}
	queues atomic.Pointer[outboundQueues] // nil until limitBacklog

	isStuck bool // nothing was sent for maxSendPause
}

// outboundQueues are the queues on the way from the TUN device to the sockets.
type outboundQueues struct {
	peers      *device.AllowedIPs
	encryption batchQueue // of all peers
}

type batchQueue = chan *device.QueueOutboundElementsContainer

// limitBacklog limits the queues of a device that has no peers yet.
func limitBacklog(d *device.Device, paced *pacedTUN) error {
	inbound, inboundErr := privateField[*device.WaitPool](d, "pool", "inboundElements")
	encryption, encryptionErr := privateField[batchQueue](d, "queue", "encryption", "c")
	peers, peersErr := privateField[device.AllowedIPs](d, "allowedips")
	if err := errors.Join(inboundErr, encryptionErr, peersErr); err != nil {
		return err
	}

	// The library has such pools on phones. For outbound packets, one peer without a session could take a whole pool.
	*inbound = device.NewWaitPool(uint32(maxBatches*conn.IdealBatchSize), func() any { return new(device.QueueInboundElement) })
	paced.queues.Store(&outboundQueues{peers, *encryption})
	return nil
}

// Read implements tun.Device. The packets of one read are segments of one flow.
func (t *pacedTUN) Read(buffers [][]byte, sizes []int, offset int) (int, error) {
	n, err := t.Device.Read(buffers, sizes, offset)

	if n > 0 && !t.awaitRoom(buffers[0][offset:][:sizes[0]]) {
		return 0, err
	}
	return n, err
}

// awaitRoom waits until a packet may be queued. It returns false if the packet must be dropped, because no queue moves.
func (t *pacedTUN) awaitRoom(packet []byte) bool {
	queues := t.queues.Load()

	for queues != nil && queues.batchesBefore(packet) >= maxBatches {
		if t.isStuck && len(t.sent) == 0 {
			return false
		}

		select {
		case <-t.sent:
			t.isStuck = false
		case <-time.After(maxSendPause):
			t.isStuck = true
		}
	}
	return true
}

// batchesBefore returns the length of the longest queue that a packet must pass.
func (q *outboundQueues) batchesBefore(packet []byte) int {
	var peer *device.Peer
	switch {
	case len(packet) >= 20 && packet[0]>>4 == 4:
		peer = q.peers.Lookup(packet[16:20])
	case len(packet) >= 40 && packet[0]>>4 == 6:
		peer = q.peers.Lookup(packet[24:40])
	}
	if peer == nil {
		return 0
	}

	outbound, err := privateField[batchQueue](peer, "queue", "outbound", "c")
	if err != nil {
		return len(q.encryption)
	}
	return max(len(*outbound), len(q.encryption))
}

// privateField returns a field of a struct of wireguard-go. It fails if another version has changed the name or the type.
func privateField[Field, Struct any](of *Struct, path ...string) (*Field, error) {
	value := reflect.ValueOf(of)
	for _, name := range path {
		if value = reflect.Indirect(value); value.Kind() == reflect.Struct {
			value = value.FieldByName(name)
		}
	}

	if !value.IsValid() || value.Type() != reflect.TypeFor[Field]() {
		return nil, fmt.Errorf("%T has no field of type %s", of, reflect.TypeFor[Field]())
	}
	return (*Field)(value.Addr().UnsafePointer()), nil
}

package wireguard

import (
	"fmt"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.zx2c4.com/wireguard/conn"
	"golang.zx2c4.com/wireguard/conn/bindtest"
	"golang.zx2c4.com/wireguard/device"
	"golang.zx2c4.com/wireguard/tun/tuntest"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"
)

// limitedDevice is a device in memory with a limited backlog. It is its own bind.
type limitedDevice struct {
	conn.Bind
	*tuntest.ChannelTUN

	wg             *device.Device
	line           sync.Mutex // held to block Send
	sent, received atomic.Int64
}

func (d *limitedDevice) Send(packets [][]byte, to conn.Endpoint) error {
	d.line.Lock()
	defer d.line.Unlock()

	d.sent.Add(int64(len(packets)))
	return d.Bind.Send(packets, to)
}

func (d *limitedDevice) Open(port uint16) ([]conn.ReceiveFunc, uint16, error) {
	receivers, port, err := d.Bind.Open(port)
	for i, receive := range receivers {
		receivers[i] = func(packets [][]byte, sizes []int, from []conn.Endpoint) (int, error) {
			defer d.received.Add(1)
			return receive(packets, sizes, from)
		}
	}
	return receivers, port, err
}

func (d *limitedDevice) ping(t *testing.T, address string) {
	select {
	case d.Outbound <- tuntest.Ping(netip.MustParseAddr(address), netip.MustParseAddr("10.0.0.1")):
	case <-time.After(time.Minute):
		t.Fatal("the device reads no packet")
	}
}

// next returns the destination of the next decrypted packet.
func (d *limitedDevice) next(t *testing.T) string {
	select {
	case packet := <-d.Inbound:
		return netip.AddrFrom4([4]byte(packet[16:])).String()
	case <-time.After(time.Minute):
		t.Fatal("no packet arrives")
		return ""
	}
}

// connectedDevices have a session for 10.0.0.0/24. The peer for 10.0.1.0/24 never answers.
func connectedDevices(t *testing.T) (from, to *limitedDevice) {
	if !hasPrivateFields() {
		t.Fatal("wireguard-go has changed its private fields")
	}

	keys := []wgtypes.Key{{1: 1}, {1: 2}, {1: 3}}
	var all []*limitedDevice

	for i, sockets := range bindtest.NewChannelBinds() {
		d := &limitedDevice{Bind: sockets, ChannelTUN: tuntest.NewChannelTUN()}
		d.wg = newPacedDevice(d.TUN(), d, device.NewLogger(device.LogLevelSilent, ""))
		t.Cleanup(d.wg.Close)

		const config = "private_key=%x\npublic_key=%x\nendpoint=127.0.0.1:%d\nallowed_ip=10.0.0.0/24\n" +
			"public_key=%x\nallowed_ip=10.0.1.0/24\n"
		text := fmt.Sprintf(config, keys[i][:], [32]byte(keys[1-i].PublicKey()), i+3, [32]byte(keys[2].PublicKey()))
		for _, err := range []error{d.wg.IpcSet(text), d.wg.Up()} {
			if err != nil {
				t.Fatal(err)
			}
		}

		all = append(all, d)
	}

	all[0].ping(t, "10.0.0.2")
	all[1].next(t)
	return all[0], all[1]
}

func TestBlockedSenderQueuesFewPackets(t *testing.T) {
	from, to := connectedDevices(t)

	from.line.Lock()
	for range 500 {
		from.ping(t, "10.0.0.2")
	}
	from.line.Unlock()

	// After three packets, the queue is no longer full.
	for range 3 {
		to.next(t)
	}
	from.ping(t, "10.0.0.3")

	queued := 3
	for to.next(t) != "10.0.0.3" {
		queued++
	}
	if queued > maxBatches+2 { // the sender and the reader each held one
		t.Errorf("%d packets were queued", queued)
	}
}

func TestBlockedReceiverLeavesPacketsInTheSocket(t *testing.T) {
	from, to := connectedDevices(t)
	limit := maxBatches * conn.IdealBatchSize
	before := int(to.received.Load())

	for int(from.sent.Load()) < 3*limit {
		from.ping(t, "10.0.0.2")
	}

	for delivered := range limit {
		if queued := int(to.received.Load()) - before - delivered; queued > limit+2 { // each reader holds one
			t.Fatalf("%d packets are queued", queued)
		}
		to.next(t)
	}

	// A change of the port waits for the readers, which wait for capacity.
	changed := make(chan error, 1)
	go func() { changed <- to.wg.BindUpdate() }()

	select {
	case err := <-changed:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(time.Minute):
		t.Error("the sockets do not close")
	}
}

func TestPeerWithoutSessionBlocksNoOther(t *testing.T) {
	from, to := connectedDevices(t)

	for range 600 {
		from.ping(t, "10.0.1.2")
		from.ping(t, "10.0.2.2") // of no peer
	}

	from.ping(t, "10.0.0.3")
	if got := to.next(t); got != "10.0.0.3" {
		t.Errorf("got a packet for %s", got)
	}
}

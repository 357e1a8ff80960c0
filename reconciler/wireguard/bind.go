package wireguard

import (
	"errors"
	"reflect"
	"slices"

	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/conn"
)

// bind has the UDP sockets of a userspace device. It is wireguard-go's standard bind, with repairs for mixed families and narrow paths.
// The device calls no other method that uses the sockets during Open.
//
// Only for its standard bind does the device watch the routes, to forget stale source addresses. Send handles those instead.
type bind struct {
	conn.Bind // never opened; for the methods without state

	// ipv6 is a copy of open, with the same sockets. A standard bind reuses its buffers for addresses, and after a
	// packet of IPv4 it fills in only four bytes of the next IPv6 destination.
	open, ipv6 conn.Bind
}

func newBind() *bind {
	closed := conn.NewStdNetBind()
	return &bind{Bind: closed, open: closed, ipv6: closed}
}

// Open implements conn.Bind.
func (b *bind) Open(port uint16) ([]conn.ReceiveFunc, uint16, error) {
	b.open = conn.NewStdNetBind()
	receivers, port, err := b.open.Open(port)
	for i, receive := range receivers {
		receivers[i] = skipUnsplittable(receive)
	}

	// Its lock is free and its pools are still unused, so the copy shares neither.
	b.ipv6 = new(conn.StdNetBind)
	reflect.ValueOf(b.ipv6).Elem().Set(reflect.ValueOf(b.open).Elem())

	return receivers, port, err
}

// Close implements conn.Bind.
func (b *bind) Close() error { return b.open.Close() }

// SetMark implements conn.Bind.
func (b *bind) SetMark(mark uint32) error { return b.open.SetMark(mark) }

// Send implements conn.Bind. A batch of the TUN device may be larger than that of the sockets.
func (b *bind) Send(packets [][]byte, to conn.Endpoint) (err error) {
	for batch := range slices.Chunk(packets, b.BatchSize()) {
		err = errors.Join(err, b.sendBatch(batch, to))
	}
	return err
}

// sendBatch sends packets with one system call if it can.
//
// The kernel fragments a packet that exceeds the path MTU, as on a line with PPPoE, but refuses a batch of them
// (UDP_SEGMENT). It also refuses the source address to which the peer last sent, if the host has lost that.
func (b *bind) sendBatch(packets [][]byte, to conn.Endpoint) error {
	sender := b.open
	if to.DstIP().Is6() {
		sender = b.ipv6
	}

	err := sender.Send(packets, to)
	if !errors.Is(err, unix.EMSGSIZE) && !isBadSource(err) {
		return err
	}

	for i := range packets { // the peer drops those that it has already
		err := sender.Send(packets[i:i+1], to)
		if known, isStandard := to.(*conn.StdNetEndpoint); isStandard && isBadSource(err) {
			to = &conn.StdNetEndpoint{AddrPort: known.AddrPort}
			err = sender.Send(packets[i:i+1], to)
		}

		if err != nil {
			return err
		}
	}
	return nil
}

// isBadSource reports whether the source of a packet may have caused an error. Older kernels also return EINVAL for EMSGSIZE.
func isBadSource(err error) bool {
	return errors.Is(err, unix.EINVAL) || errors.Is(err, unix.ENETUNREACH) || errors.Is(err, unix.ENODEV)
}

package wireguard

import (
	"errors"
	"net"
	"slices"

	"golang.zx2c4.com/wireguard/conn"
	"golang.zx2c4.com/wireguard/tun"
)

const (
	// maxSegments is how many merged datagrams wireguard-go can split. Since Linux 6.9, a socket may get twice as many.
	maxSegments = 64
	// smallPacket is a size above which no more than maxSegments fit into one merged packet. It includes the headers.
	smallPacket = 1<<16/maxSegments + 48
)

// shortMergesTUN merges at most maxSegments datagrams. Those of a relayed peer go on to the socket of another device.
type shortMergesTUN struct{ tun.Device }

// Write implements tun.Device.
func (t shortMergesTUN) Write(packets [][]byte, offset int) (written int, err error) {
	small := 0
	for _, packet := range packets {
		if len(packet)-offset <= smallPacket {
			small++
		}
	}
	if small <= maxSegments {
		return t.Device.Write(packets, offset)
	}

	for part := range slices.Chunk(packets, maxSegments) {
		n, partErr := t.Device.Write(part, offset)
		written += n
		err = errors.Join(err, partErr)
	}
	return written, err
}

// skipUnsplittable passes on only the errors of the socket. After an error about what a sender has merged, the device would
// read nothing for a third of a second, and after eleven in a row nothing at all.
func skipUnsplittable(receive conn.ReceiveFunc) conn.ReceiveFunc {
	return func(packets [][]byte, sizes []int, from []conn.Endpoint) (int, error) {
		n, err := receive(packets, sizes, from)
		if _, isOfSocket := errors.AsType[net.Error](err); isOfSocket {
			return n, err
		}
		return n, nil
	}
}

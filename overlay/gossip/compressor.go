package gossip

import (
	"net"

	"github.com/hashicorp/memberlist"
)

// compressAbove is the size in bytes from which a message is compressed. Records shrink to a third, and the largest
// ones fit into maxStreamSize only that way. But memberlist allocates 100 KB to compress and expand a message of any
// size, which was a third of the processor time of a starting cluster.
const compressAbove = 16 << 10

// newCompressor returns a second memberlist that only sends streams, because compression is
// a setting of a whole memberlist. It has no members and no timers.
func newCompressor(of *memberlist.Config) (*memberlist.Memberlist, error) {
	config := *of
	config.EnableCompression = true
	config.Transport = dialOnly{of.Transport}
	config.ProbeInterval, config.GossipInterval, config.PushPullInterval = 0, 0, 0
	config.Delegate, config.Events, config.Conflict, config.Alive, config.Ping = nil, nil, nil, nil, nil

	return memberlist.Create(&config)
}

// dialOnly is a transport that leaves all that arrives, and the sockets, to their owner.
type dialOnly struct{ memberlist.Transport }

// PacketCh implements memberlist.Transport.
func (dialOnly) PacketCh() <-chan *memberlist.Packet { return nil }

// StreamCh implements memberlist.Transport.
func (dialOnly) StreamCh() <-chan net.Conn { return nil }

// Shutdown implements memberlist.Transport.
func (dialOnly) Shutdown() error { return nil }

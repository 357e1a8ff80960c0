package gossip

import (
	"context"
	"net/netip"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/poplin-net/poplin/overlay/internal/lag"
)

// A node sends its latest message directly again after each of these pauses, because packets get lost. The first
// pause is short, so that a loss delays little. The last one outlasts a moment in which a receiver is overloaded.
var repeatPauses = []time.Duration{250 * time.Millisecond, time.Second, 4 * time.Second}

// overloadedPause replaces those pauses on an overloaded node.
const overloadedPause = time.Second

// smallCluster is the number of nodes up to which each round of gossip reaches all peers, and so repeats the message.
const smallCluster = 4

// maxDirect is how many messages may wait to be sent directly. Further ones are at most gossiped.
const maxDirect = 64

// Publish sends a message of this node to each alive member in a packet of its own, and gossips it, too. It does
// not block. In a large cluster, the message is repeated a few times until the next one replaces it. So a
// message must reveal that an earlier one is missing.
//
// Gossip alone is slow when all nodes publish at once: each node relays each message about a dozen times, but sends
// fewer than 20 packets per second. Gossip still reaches the members that this node does not know or cannot reach.
func (n *Network) Publish(message []byte) {
	n.Broadcast(message)

	n.queueDirect(directMessage{forAll: message})
}

// PublishOnce sends a message to each alive member in a packet of its own, and does not gossip it. It repeats the
// message only if that replaces one with repeats left. It does not block.
func (n *Network) PublishOnce(message []byte) {
	n.queueDirect(directMessage{forAll: message, isOnce: true})
}

// PublishEach is like Publish for messages that differ by the name of their receiver. They cannot be gossiped,
// so they are repeated in a cluster of any size.
func (n *Network) PublishEach(messages map[string][]byte) {
	n.queueDirect(directMessage{byName: messages})
}

// directMessage has either forAll or byName.
type directMessage struct {
	forAll []byte
	byName map[string][]byte
	isOnce bool
}

func (n *Network) queueDirect(message directMessage) {
	select {
	case n.direct <- message:
	default:
	}
}

// sendDirect sends and repeats the published messages until the context ends.
func (i *instance) sendDirect(ctx context.Context) {
	var message directMessage
	var pauses []time.Duration
	var repeat <-chan time.Time

	for {
		select {
		case <-ctx.Done():
			return
		case message = <-i.n.direct:
			pauses = repeatPauses
			message.isOnce = message.isOnce && repeat == nil // it must reveal the loss of the message that it replaces
		case <-repeat:
			pauses = pauses[1:]
		}

		i.sendToMembers(message)

		// A packet that seems lost to an overloaded cluster only waits in a queue.
		if len(pauses) == len(repeatPauses) && lag.Overloaded() {
			pauses = []time.Duration{overloadedPause}
		}

		repeat = nil
		if len(pauses) > 0 && !message.isOnce && (message.byName != nil || i.n.alive.Load() > smallCluster) {
			repeat = time.After(pauses[0] + lag.Allowance())
		}
	}
}

// sendToMembers sends one packet to each other member.
func (i *instance) sendToMembers(direct directMessage) {
	for name, address := range i.members.Range {
		message := direct.forAll
		if direct.byName != nil {
			message = direct.byName[name.(string)]
		}
		if name == i.n.config.Node || message == nil {
			continue
		}

		i.sendPacket(name.(string), address.(netip.AddrPort), message)
	}
}

// SendPacket sends a message to one node in a single UDP packet, and does not repeat it. It does not block.
func (n *Network) SendPacket(name string, to netip.AddrPort, message []byte) {
	n.sendLater(func(i *instance) { i.sendPacket(name, to, message) }) // a socket blocks while its buffer is full
}

func (i *instance) sendPacket(name string, to netip.AddrPort, message []byte) {
	if err := i.list.SendBestEffort(nodeAt(name, to), message); err != nil {
		i.n.config.Log.Debug("gossip message not sent", "to", name, "error", err)
	}
}

// nodeAt returns a receiver for memberlist, which adds a checksum to the packets for nodes with protocol version 5.
func nodeAt(name string, address netip.AddrPort) *memberlist.Node {
	return &memberlist.Node{Name: name, Addr: address.Addr().AsSlice(), Port: address.Port(), PMax: memberlist.ProtocolVersionMax}
}

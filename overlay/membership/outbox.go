package membership

import (
	"net/netip"
	"time"

	"github.com/poplin-net/poplin/overlay/internal/seal"
	"github.com/poplin-net/poplin/overlay/record"
)

// sender sends messages to other nodes. Its methods do not block.
type sender interface {
	Publish(message []byte) // a change of this node's record
	PublishOnce(message []byte)
	PublishEach(messages map[string][]byte)
	Broadcast(message []byte)
	Send(name string, to netip.AddrPort, messages ...[]byte)
	SendPacket(name string, to netip.AddrPort, message []byte)
	LastAck(name string) time.Time // over UDP; zero if there was none
	LastConnection(name string) time.Time
}

// outbox sends messages in the form that each peer can receive: with or without a seal, as a packet or over a stream.
type outbox struct {
	settings *Settings
	peers    *peerTable
	dropped  *dropCounter

	sender     sender
	keyring    *seal.Keyring     // nil until the documents have arrived
	publicKeys map[string]string // of the peers with a daemon, by name
}

// setKeys takes the keys of this node and of its peers from the settings.
func (o *outbox) setKeys(cluster, node string) {
	o.publicKeys = map[string]string{}
	for _, n := range o.settings.Roster {
		if !n.External && n.Name != node {
			o.publicKeys[n.Name] = n.PublicKey
		}
	}
	o.keyring = seal.NewKeyring(cluster, node, o.settings.PrivateKeys, o.publicKeys)
}

// checksSeals reports whether a peer, as far as is known, ignores messages without a seal.
func (o *outbox) checksSeals(peer string) bool {
	m := o.peers.members.byName[peer]
	return o.settings.NodeKeys || o.peers.recordOf(peer).NodeKeys || m != nil && m.sentNonce
}

// sealFor returns an encoded message in the form that a peer needs.
func (o *outbox) sealFor(peer string, message []byte) []byte {
	if o.keyring == nil || !o.checksSeals(peer) {
		return message
	}
	return o.keyring.Seal(peer, message)
}

// publishDelta sends a change of this node's record to all peers. A routine one is sent only once.
func (o *outbox) publishDelta(message []byte, isRoutine bool) {
	switch {
	case o.settings.NodeKeys:
		o.publishSealed(message)
	case isRoutine:
		o.sender.PublishOnce(message) // a peer that misses it catches up
	default:
		o.sender.Publish(message) // Diff keeps it within MaxGossip
	}

	for name, m := range o.peers.members.byName {
		if m.tcpOnly || m.alive && !o.settings.NodeKeys && o.checksSeals(name) {
			o.sender.Send(name, m.address, o.sealFor(name, message))
		}
	}
}

// publishSealed sends a delta to each peer, with a seal for that peer.
func (o *outbox) publishSealed(delta []byte) {
	messages := make(map[string][]byte, len(o.publicKeys))
	for name := range o.publicKeys {
		messages[name] = o.sealFor(name, delta)
	}
	o.sender.PublishEach(messages)
}

// broadcast gossips a message to all nodes.
func (o *outbox) broadcast(message []byte) {
	if o.settings.NodeKeys {
		return // no peer believes what another passes on
	}
	if len(message) > record.MaxGossip {
		o.dropped.count("unsent: too big to gossip")
		return
	}
	o.sender.Broadcast(message)
}

// send sends messages to a member, one after the other, over streams.
func (o *outbox) send(name string, messages ...any) {
	encoded := make([][]byte, len(messages))
	for i, message := range messages {
		encoded[i] = o.sealFor(name, record.Encode(message))
	}
	o.sender.Send(name, o.peers.members.byName[name].address, encoded...)
}

// sendPacket sends a message that may get lost, unless it needs a stream.
func (o *outbox) sendPacket(name string, message any) {
	m := o.peers.members.byName[name]
	encoded := o.sealFor(name, record.Encode(message))

	if len(encoded) <= record.MaxGossip && !m.tcpOnly {
		o.sender.SendPacket(name, m.address, encoded)
	} else {
		o.sender.Send(name, m.address, encoded)
	}
}

// maxTunnelledPacket is the largest message that sendSealed sends as a packet, in bytes. No router sees its fragments in the tunnel.
const maxTunnelledPacket = 3600

// sendSealed sends an encoded message over a stream, unless the caller prefers a packet and the message fits into one.
func (o *outbox) sendSealed(name string, message []byte, prefersPacket bool) {
	to, sealed := o.peers.members.byName[name].address, o.sealFor(name, message)

	if prefersPacket && len(sealed) <= maxTunnelledPacket {
		o.sender.SendPacket(name, to, sealed)
	} else {
		o.sender.Send(name, to, sealed)
	}
}

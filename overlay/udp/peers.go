package udp

import (
	"net/netip"
	"sync/atomic"

	"github.com/gaissmai/bart"
)

// Peer is another node. Packets for its subnets are sent to its endpoint. Packets
// from the endpoint's address must have an inner source in its subnets.
type Peer struct {
	Node     string
	Endpoint netip.AddrPort
	// Subnets of different peers should not overlap. If they do, the longest
	// prefix owns an address.
	Subnets []netip.Prefix
}

// peer is an entry of the table. Its counters are kept when the table is replaced.
type peer struct {
	node     string
	endpoint netip.AddrPort
	traffic  *traffic
}

// traffic counts the packets and bytes of one peer. Different goroutines count the
// two directions, so the padding keeps these counters in separate cache lines.
type traffic struct {
	sentPackets, sentBytes         atomic.Uint64
	_                              [48]byte
	receivedPackets, receivedBytes atomic.Uint64
	dropped                        atomic.Uint64
}

// table decides where packets are sent and which are accepted. It is immutable.
type table struct {
	peers []*peer
	// byAddress has one entry for each address, even if several peers share it:
	// it is only used to check that an address is known.
	byAddress map[netip.Addr]*peer
	bySubnet  bart.Table[*peer]
}

// newTable returns a table of peers. Peers with the same name share their
// counters, and keep those that they had in the previous table.
func newTable(peers []Peer, previous *table) *table {
	counters := make(map[string]*traffic, len(peers))
	if previous != nil {
		for _, p := range previous.peers {
			counters[p.node] = p.traffic
		}
	}
	t := &table{byAddress: make(map[netip.Addr]*peer, len(peers))}
	for _, p := range peers {
		if counters[p.Node] == nil {
			counters[p.Node] = new(traffic)
		}
		endpoint := netip.AddrPortFrom(p.Endpoint.Addr().Unmap(), p.Endpoint.Port())
		entry := &peer{p.Node, endpoint, counters[p.Node]}
		t.peers = append(t.peers, entry)
		if _, taken := t.byAddress[endpoint.Addr()]; !taken {
			t.byAddress[endpoint.Addr()] = entry
		}
		for _, subnet := range p.Subnets {
			t.bySubnet.Insert(subnet.Masked(), entry)
		}
	}
	return t
}

// route returns the peer to which a packet from the kernel is sent.
func (t *table) route(packet []byte) (*peer, Reason) {
	h, reason := parseHeader(packet)
	switch reason {
	case NotIP:
		return nil, NotIPOut
	case Truncated:
		return nil, TruncatedOut
	}
	if p, ok := t.bySubnet.Lookup(h.destination); ok {
		return p, accepted
	}
	if h.destination.IsMulticast() || h.destination.IsLinkLocalUnicast() {
		return nil, NotUnicast
	}
	return nil, NoRoute
}

// accept decides whether a packet received from an outer address is passed to the
// kernel. It returns the peer that sent the packet, or nil if that is unknown.
// For valid packets, one lookup of the inner source is enough to check the outer
// source, too. The outer source is looked up only for packets that are dropped.
func (t *table) accept(from netip.Addr, packet []byte) (*peer, Reason) {
	h, reason := parseHeader(packet)
	if reason == accepted {
		owner, ok := t.bySubnet.Lookup(h.source)
		if ok && owner.endpoint.Addr() == from {
			if _, remote := t.bySubnet.Lookup(h.destination); remote {
				return owner, Forwarded
			}
			return owner, accepted
		}
		reason = ForeignSource
	}
	sender, known := t.byAddress[from]
	if !known {
		return nil, UnknownPeer
	}
	return sender, reason
}

package mesh

import (
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
)

// searchEvery is the number of restarts after which one calls the whole LAN.
//
// After a power cut, two neighbours may both have new leases, and no relay to tell each other. So a handshake goes to
// all hosts of the link. Only the holder of the key can answer it, and the session then roams to its address.
const searchEvery = 3

// allHosts returns the group of all hosts on a link (RFC 1112), with a port. No router forwards it.
func allHosts(port uint16) netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{224, 0, 0, 1}), port)
}

// mayShareLAN reports whether this host is in a private network, and a peer is not known to have only public addresses.
func mayShareLAN(result round.Result, node string) bool {
	isPrivate := func(a netip.Addr) bool { return a.Is4() && a.IsPrivate() }
	p := result.View.Peer(node)

	return slices.ContainsFunc(result.Host.Underlay.Addresses, isPrivate) && p != nil &&
		(len(p.Endpoints) == 0 || slices.ContainsFunc(p.Endpoints, func(at netip.AddrPort) bool { return isPrivate(at.Addr()) }))
}

// isSought reports whether the LAN is searched for a peer. While a relay carries its gossip, it tells its address itself.
func (p *peer) isSought() bool {
	return p.mayShareLAN && (p.choice.kind == noPath || p.carriage.unanswered >= p.relayedLimit())
}

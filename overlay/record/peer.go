package record

import (
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/schema/text"
)

// Liveness is whether a peer responds.
type Liveness string

// The states of a peer. Peers that left the cluster have none.
const (
	Alive  Liveness = "alive"  // answers gossip or pings, or is external
	Failed Liveness = "failed" // in the documents but silent: its routes stay, its endpoints are removed
)

// Peer is another node, with what it publishes about itself. Before it has
// published anything, the documents describe it.
type Peer struct {
	Name  string   `json:"name"`
	State Liveness `json:"state"`
	Info
	Subnets []netip.Prefix `json:"subnets,omitempty"` // sorted
	Pods    []Pod          `json:"pods,omitempty"`    // sorted by namespace and name
	// Inner are the addresses of its host in its subnets. They are set only in a mesh.
	Inner []netip.Addr `json:"inner,omitempty"`
	// Endpoints are where its WireGuard device may answer, the likeliest first. They are set only in a mesh.
	Endpoints []netip.AddrPort `json:"endpoints,omitempty"`
}

// HostAddresses returns the addresses at which programs of the peer's host are reached. In a mesh, those of the
// underlay may be behind NAT or a firewall.
func (p Peer) HostAddresses() []netip.Addr {
	if len(p.Inner) > 0 {
		return p.Inner
	}
	return p.Underlay
}

// SameNode reports whether two peers are equal in everything that routes to them
// depend on.
func (p Peer) SameNode(o Peer) bool {
	return p.Name == o.Name && p.State == o.State && p.Backend == o.Backend && p.PublicKey == o.PublicKey && p.MTU == o.MTU &&
		slices.Equal(p.Underlay, o.Underlay) && slices.Equal(p.Subnets, o.Subnets) && slices.Equal(p.Endpoints, o.Endpoints)
}

// JoinNames returns the first five names as text, and the number of the others.
func JoinNames(names []string) string { return text.JoinFirst(names, 5, ", ") }

// Package view describes the cluster as one node currently sees it: the peers,
// their subnets, how to reach them, and the state of their pods. The values are
// made from gossip, and all pure packages read them.
package view

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
)

// View is the cluster as this node sees it. It is immutable.
type View struct {
	Self  Self
	Peers []record.Peer // sorted by name; excludes this node
}

// Self describes this node.
type Self struct {
	Name    string
	Subnets []netip.Prefix // owned: pinned in the documents, or claimed and confirmed
	// Lost are subnets that this node does not own, or not yet, although its pods
	// have addresses in them. These pods keep running but are not endpoints.
	Lost []netip.Prefix
	Pods []record.Pod // sorted by namespace and name
	// Former are previous backends of this node, which peers may still use to send
	// to it.
	Former []record.Backend
	// FormerDNS are previous addresses of the DNS server, which pods of this node
	// may still use.
	FormerDNS []netip.Addr
	// Relayed are the peers of a mesh that this node reaches through a relay, sorted.
	Relayed []string
	// Pools is as in record.Info.
	Pools map[netip.Addr]bool

	Conditions
}

// Conditions are what the daemon finds out about this node and its paths to peers, between rounds. A round takes them
// as an input, and passes them on in Self. The names of the fields are keys in the output of `poplin state`.
type Conditions struct {
	// Broken are the live peers that do not answer through the overlay. Services avoid
	// their pods.
	Broken []string
	// Paused are the peers that fell silent so recently that they may be paused virtual machines. Their
	// endpoints get no new connections, but keep their clients. A peer stays in the list for a while after its return.
	Paused []string `json:",omitempty"`
	// PathMTUs has the size of the largest packet that reaches a peer, by its name, if larger ones vanish or
	// are fragmented. The routes to the peer use it.
	PathMTUs map[string]int `json:",omitempty"`
	// Leaving says that this host is shutting down.
	Leaving bool `json:",omitempty"`
	// Unserved has the load-balancer addresses that this node cannot serve. A round adds those that
	// follow from its other inputs, so Self has the whole list, as in record.Info.
	Unserved []netip.Prefix
	// Routers is as in record.Info.
	Routers []string `json:",omitempty"`
	// FailedEndpoints are the endpoints of EndpointSlices that fail the probes of this node, sorted.
	FailedEndpoints []FailedEndpoint `json:",omitempty"`
}

// FailedEndpoint is an endpoint of an EndpointSlice that is not ready because of its probe.
type FailedEndpoint struct {
	Slice   schema.Name
	Address netip.Addr
	Reason  string
}

// Compare orders endpoints by slice and address.
func (e FailedEndpoint) Compare(o FailedEndpoint) int {
	return cmp.Or(e.Slice.Compare(o.Slice), e.Address.Compare(o.Address))
}

// Owns reports whether one of a node's subnets contains an address.
func Owns(subnets []netip.Prefix, a netip.Addr) bool {
	return slices.ContainsFunc(subnets, func(s netip.Prefix) bool { return s.Contains(a) })
}

// PodRanges returns the pod ranges of the documents, and the subnets of nodes
// outside of them. Nodes keep such subnets, from before the ranges changed, until
// no pod uses them.
func (v View) PodRanges(documents []netip.Prefix) []netip.Prefix {
	out := slices.Clone(documents)
	add := func(subnets []netip.Prefix) {
		for _, s := range subnets {
			if !Within(documents, s) {
				out = append(out, s)
			}
		}
	}
	add(v.Self.Subnets)
	add(v.Self.Lost)
	for _, p := range v.Peers {
		add(p.Subnets)
	}
	return out
}

// Within reports whether one of the ranges contains the whole subnet.
func Within(ranges []netip.Prefix, subnet netip.Prefix) bool {
	return slices.ContainsFunc(ranges, func(r netip.Prefix) bool { return r.Bits() <= subnet.Bits() && r.Contains(subnet.Addr()) })
}

// Peer returns the peer with the given name, or nil.
func (v View) Peer(name string) *record.Peer {
	i, found := slices.BinarySearchFunc(v.Peers, name, func(p record.Peer, name string) int { return cmp.Compare(p.Name, name) })
	if !found {
		return nil
	}
	return &v.Peers[i]
}

// Readiness is the result of the probes of a pod on this node.
type Readiness struct {
	Ready bool
	// Reason says briefly why a pod is not ready.
	Reason string
}

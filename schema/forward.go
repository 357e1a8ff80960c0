package schema

import "net/netip"

// Forward is a port at which a node passes connections on to a device: an endpoint of a slice with ThroughNode.
//
// The port is on the first address of the node's subnet. No pod has that address, all nodes have a route to it, and
// WireGuard clients cannot connect to it. So a forward needs no address, route or saved state of its own.
type Forward struct {
	Node     string
	Protocol Protocol
	At       netip.AddrPort
	Device   netip.AddrPort
	Place    Place
}

// Forwards is a list of forwards.
type Forwards []Forward

// Destination returns the device to which a target leads, or the target itself if it is no forward.
func (list Forwards) Destination(protocol Protocol, target netip.AddrPort) netip.AddrPort {
	for _, f := range list {
		if f.At == target && f.Protocol == protocol {
			return f.Device
		}
	}
	return target
}

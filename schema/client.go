package schema

import (
	"cmp"
	"slices"
)

// ClientMTU is the MTU between a WireGuard client and its node, in bytes. It fits mobile networks and relays, and allows IPv6.
const ClientMTU = 1280

// IsClient reports whether the pod is a WireGuard client of its node, such as a laptop. It has no network namespace there.
func (p *Pod) IsClient() bool { return p.ClientKey != "" }

// HasClients reports whether a node has WireGuard clients.
func (c *Config) HasClients(node string) bool {
	return slices.ContainsFunc(c.PodsOn(node), (*Pod).IsClient)
}

// WireGuardPort returns the UDP port of a node's WireGuard device, which other nodes and clients share.
func (o Overlay) WireGuardPort() uint16 {
	if o.Backend == BackendWireGuard {
		return o.Port
	}
	return cmp.Or(o.ClientPort, BackendWireGuard.DefaultPort())
}

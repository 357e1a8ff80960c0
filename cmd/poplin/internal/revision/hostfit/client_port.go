package hostfit

import (
	"fmt"
	"slices"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
)

// AddedClientPort returns the port to which WireGuard clients of a node send only with the next documents, or 0.
func AddedClientPort(current, next *schema.Config, node string) uint16 {
	port := next.Cluster.Overlay.WireGuardPort()
	if !next.HasClients(node) || current.HasClients(node) && current.Cluster.Overlay.WireGuardPort() == port {
		return 0
	}
	return port
}

// TakenClientPort returns the added client port if another program has it, such as a WireGuard device of the host.
// With the backend wireguard, clients have no port of their own.
func (f Facts) TakenClientPort(current, next *schema.Config, node string) []BlockedPort {
	port := AddedClientPort(current, next, node)
	ownPorts := []uint16{current.Cluster.Overlay.Port, current.Cluster.Overlay.RelayPort(), current.Cluster.Gossip.Port}
	if port == 0 || slices.Contains(ownPorts, port) || next.Cluster.Overlay.Backend == schema.BackendWireGuard {
		return nil
	}

	if !slices.ContainsFunc(f.Listeners, func(l Listener) bool { return l.Protocol == schema.UDP && l.Address.Port() == port }) {
		return nil
	}

	return []BlockedPort{{Port: port, ForClients: true, Problem: record.Problem{
		Code: "port-taken", Subject: "host",
		What:   fmt.Sprintf("WireGuard clients need UDP port %d, which another program of the host has", port),
		Remedy: "set spec.overlay.clientPort of the Cluster to a free port",
	}}}
}

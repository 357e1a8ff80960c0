package monitor

import (
	"context"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/health/monitor/filters"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/linux"
	"github.com/poplin-net/poplin/schema"
)

// AddsPackets reports whether a node may need other rules in its firewall for the next documents.
func AddsPackets(current, next *schema.Config, node string) bool {
	return len(addedPorts(current.Cluster, next.Cluster)) > 0 || hostfit.RoleOf(current, node) != hostfit.RoleOf(next, node)
}

// BlockedPorts returns the packets of other nodes and of clients that are new in a revision, and that a firewall drops.
func (f *Filters) BlockedPorts(snap round.Snapshot, next *schema.Config) []hostfit.BlockedPort {
	current, node := snap.Inputs.Revision.Config, snap.Inputs.Node
	clientPort := hostfit.AddedClientPort(current, next, node)
	if !AddsPackets(current, next, node) && clientPort == 0 {
		return nil
	}

	before := filters.RequiredPackets(snap)
	snap.Inputs.Revision = &revision.Revision{Config: next}

	var out []hostfit.BlockedPort
	check := func(blocked hostfit.BlockedPort, isNew func(filters.RequiredPacket) bool) {
		packets := slices.DeleteFunc(filters.RequiredPackets(snap), func(p filters.RequiredPacket) bool { return !isNew(p) })
		packets = slices.DeleteFunc(packets, filters.IsOptional)
		drops, _ := f.findDrops(packets, f.futureRoutes(next, node)) // rules that cannot be read hold nothing back

		for _, drop := range drops {
			if isDockerPolicy(drop, snap.Inputs.DockerDrops) {
				continue
			}

			blocked.Problem = drop.Problem(next.Cluster.InnerRanges())
			out = append(out, blocked)
		}
	}

	if role := hostfit.RoleOf(next, node); role != hostfit.RoleOf(current, node) {
		check(hostfit.BlockedPort{Role: role}, func(p filters.RequiredPacket) bool {
			isForNode := slices.Contains(portsOf(next.Cluster), p.Destination.Port()) || schema.MeshRange().Contains(p.Source)
			return isForNode && !slices.Contains(before, p)
		})
	} else {
		for _, port := range addedPorts(current.Cluster, next.Cluster) {
			check(hostfit.BlockedPort{Port: port}, func(p filters.RequiredPacket) bool { return p.Destination.Port() == port })
		}
	}

	if clientPort != 0 && len(out) == 0 { // otherwise the revision is held back, perhaps for the same port
		check(hostfit.BlockedPort{Port: clientPort, ForClients: true}, func(p filters.RequiredPacket) bool {
			return p.AnySource && p.Destination.Port() == clientPort
		})
	}
	return out
}

// isDockerPolicy reports whether packets fall only to the policy that Docker has given the chain FORWARD in some families.
// That blocks no revision: the only new forwarded packets are those of a relay, which exempts them from this policy itself.
func isDockerPolicy(drop filters.DroppingChain, families []schema.Family) bool {
	isForward := drop.Family == "ip" && drop.Table == "filter" && drop.Chain == "FORWARD"
	return isForward && drop.Cause == "policy drop" && slices.Contains(families, schema.IPv4)
}

// futureRoutes adds the routes that the mesh of the next documents will have to those of the kernel.
func (f *Filters) futureRoutes(next *schema.Config, node string) router {
	own := next.PathAddresses(node)

	return func(ctx context.Context, to netip.Addr) (linux.NextHop, error) {
		if len(own) == 0 || !schema.MeshRange().Contains(to) {
			return f.Linux.NextHop(ctx, to)
		}
		return linux.NextHop{Local: slices.Contains(own, to), Link: compile.WireGuardDevice}, nil
	}
}

// portsOf returns the ports to which other nodes send.
func portsOf(c *schema.Cluster) []uint16 {
	return slices.DeleteFunc([]uint16{c.Overlay.Port, c.Overlay.RelayPort(), c.Gossip.Port}, func(port uint16) bool { return port == 0 })
}

// addedPorts returns the ports to which other nodes send only with the next Cluster.
func addedPorts(current, next *schema.Cluster) []uint16 {
	return slices.DeleteFunc(portsOf(next), func(port uint16) bool { return slices.Contains(portsOf(current), port) })
}

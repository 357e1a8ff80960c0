package round

import (
	"slices"

	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/schema"
)

// ConfiguredBackend returns the overlay backend that the documents choose for a
// node.
func ConfiguredBackend(c *schema.Cluster, node string) record.Backend {
	o := c.Overlay
	b := record.Backend{Kind: string(o.Backend), Port: o.Port, VNI: o.VNI, Direct: o.DirectRouting}
	if o.Backend == schema.BackendVXLAN {
		b.MAC = compile.VTEP(c, node)
	}
	return b
}

// NeedsDaemon reports whether a backend forwards only while the daemon runs.
func NeedsDaemon(b record.Backend, host compile.Host) bool {
	switch schema.Backend(b.Kind) {
	case schema.BackendUDP:
		return true
	case schema.BackendWireGuard:
		return !host.KernelWireGuard
	}
	return false
}

// AllNodesFollow reports whether all other live nodes follow a revision.
func AllNodesFollow(members peerlist.Snapshot, digest string) bool {
	return members.Joined && !slices.ContainsFunc(members.Peers, func(p peerlist.Peer) bool {
		return !p.External && p.State == record.Alive && p.Digest != digest
	})
}

// LiveDigests returns the digests of the revisions that the other live nodes
// follow.
func LiveDigests(members peerlist.Snapshot) []string {
	var out []string
	for _, p := range members.Peers {
		if !p.External && p.State == record.Alive {
			out = append(out, p.Digest)
		}
	}
	return out
}

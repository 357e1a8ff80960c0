package round

import (
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/services"
)

// ownPools returns record.Info.Pools of this node.
func ownPools(in Inputs) map[netip.Addr]bool {
	c := in.Revision.Config.Cluster

	var out map[netip.Addr]bool
	for _, pool := range c.LoadBalancerCIDRs[:min(len(c.LoadBalancerCIDRs), record.MaxPools)] {
		if out == nil {
			out = map[netip.Addr]bool{}
		}
		_, onLink := in.LinkTo(pool.First)
		out[pool.First] = onLink && len(in.UsableAddresses(c.Overlay, []netip.Addr{pool.First})) > 0
	}
	return out
}

// ownUnserved returns record.Info.Unserved of this node.
func ownUnserved(in Inputs) []netip.Prefix {
	if in.Leaving || isIsolated(in) {
		return []netip.Prefix{netip.PrefixFrom(netip.IPv4Unspecified(), 0), netip.PrefixFrom(netip.IPv6Unspecified(), 0)}
	}

	out := slices.Concat(in.Unserved, services.CutOffAddresses(in.Revision.Config, in.Node, in.FailedEndpoints))
	for _, pool := range in.Revision.Config.Cluster.LoadBalancerCIDRs {
		if _, broken := in.BrokenLinkTo(pool.First); broken {
			out = append(out, hostfit.Enclosing(pool))
		}
	}
	return record.ListUnserved(out)
}

// isIsolated reports whether this node has lost the overlay to most of the live nodes, and some of those still reach each other.
// If only two nodes have lost each other, neither knows which one is at fault.
func isIsolated(in Inputs) bool {
	var lost []*peerlist.Peer
	live := 0
	for i := range in.Members.Peers {
		p := &in.Members.Peers[i]
		if p.State != record.Alive || p.External {
			continue
		}

		live++
		if slices.Contains(in.Broken, p.Name) {
			lost = append(lost, p)
		}
	}

	return 2*len(lost) > live && slices.ContainsFunc(lost, func(p *peerlist.Peer) bool {
		return slices.ContainsFunc(lost, func(q *peerlist.Peer) bool { return p != q && p.Reaches(q.Name) && q.Reaches(p.Name) })
	})
}

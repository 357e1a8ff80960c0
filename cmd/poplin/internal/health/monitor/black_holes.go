package monitor

import (
	"fmt"
	"math"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/probe"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
)

// relayOverhead is what a second WireGuard session takes of a packet, in bytes and with its padding.
const relayOverhead = 64

// pathMTUs returns view.Self.PathMTUs.
func pathMTUs(holes []probe.BlackHole) map[string]int {
	if len(holes) == 0 {
		return nil
	}

	out := map[string]int{}
	for _, hole := range holes {
		out[hole.Node] = hole.PathMTU
	}
	return out
}

// blackHoleProblems reports path MTU black holes. If the routes to a peer already have the smaller MTU, its traffic passes;
// all such peers share one warning. Each remedy names the same MTU, which fits every path.
func blackHoleProblems(holes []probe.BlackHole, snap round.Snapshot) []record.Problem {
	self := snap.Result.View.Self

	// A hole counts from the round that has seen it, and only while its peer answers.
	holes = slices.DeleteFunc(slices.Clone(holes), func(hole probe.BlackHole) bool {
		p := snap.Result.View.Peer(hole.Node)
		return self.PathMTUs[hole.Node] == 0 || p == nil || p.State != record.Alive
	})

	advice := math.MaxInt
	for _, hole := range holes {
		if slices.Contains(self.Relayed, hole.Node) {
			hole.PathMTU += relayOverhead
		}
		advice = min(advice, hole.PathMTU)
	}
	remedy := fmt.Sprintf("correct the MTU between the nodes, or set spec.overlay.mtu: %d in the Cluster", advice)

	var out []record.Problem
	var fitted []string
	for _, hole := range holes {
		if routesFit(snap.Result.State.Group("peer "+hole.Node), self.PathMTUs[hole.Node]) {
			fitted = append(fitted, hole.Node)
			continue
		}

		out = append(out, record.Problem{
			Code: "mtu-black-hole", Subject: "peer " + hole.Node, Critical: true, Remedy: remedy,
			What: fmt.Sprintf("packets of %d bytes to %s are lost without an ICMP error; %d bytes arrive",
				hole.Size, hole.Node, hole.PathMTU),
		})
	}

	if len(fitted) > 0 {
		out = append(out, record.Problem{
			Code: "mtu-black-hole", Subject: "peers", Remedy: remedy,
			What: fmt.Sprintf("the line to %s drops large packets without an ICMP error; this node sends smaller ones, "+
				"but transfers pause whenever it has to measure again", record.JoinNames(fitted)),
		})
	}
	return out
}

// routesFit reports whether no route of a peer's group lets a larger packet pass.
func routesFit(peer *reconciler.Group, size int) bool {
	return peer != nil && !slices.ContainsFunc(peer.Objects, func(o reconciler.Object) bool {
		route, isRoute := o.(object.Route)
		return isRoute && route.MTU > size
	})
}

package explain

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
)

// applyRoutingRules checks both directions of a translated connection from outside the cluster
// against the routing rules of the host. It returns the causes of a loss, with their remedies.
func (p Tracer) applyRoutingRules(from api.PacketEnd, w ruleset.Path, out *api.PacketPath) (notes []string) {
	if from.Node != "" || p.Hop(from.Address).Local || !w.Translated || out.Outcome != string(ruleset.Forwarded) {
		return nil
	}

	// All endpoints in a pod range share their notes.
	endpoint := w.Destination.Addr()
	ranges := append(slices.Clone(p.Inputs.Revision.Config.Cluster.PodCIDRs), netip.PrefixFrom(endpoint, endpoint.BitLen()))
	endpoints := ranges[slices.IndexFunc(ranges, func(r netip.Prefix) bool { return r.Contains(endpoint) })]

	for _, problem := range p.Facts.PathProblems(from.Address, p.Query.To.Address.Addr(), endpoints) {
		notes = append(notes, fmt.Sprintf("%s; to correct it: %s", problem.What, problem.Remedy))
	}
	if refused := p.Hop(from.Address).Refused; len(notes) == 0 && refused != "" && !p.Facts.HasRouteBack(from.Address) {
		notes = append(notes, fmt.Sprintf("replies cannot reach %s: %s", from.Address, refused))
	}

	if len(notes) > 0 && out.Reason == "" {
		out.Reason = "the host's routes may break the connection; see the note"
	}
	return notes
}

// ruledLink returns the link on which the host's routing rules expect a packet from outside the
// cluster, or "". Neighbours of the host use the link that they are on.
func (p Tracer) ruledLink(packet ruleset.Packet) string {
	if hop := p.Hop(packet.Source); hop.Refused == "" && !hop.Gateway.IsValid() {
		return ""
	}
	return p.Facts.ClientLink(packet.Source, packet.Destination.Addr())
}

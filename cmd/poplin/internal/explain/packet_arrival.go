package explain

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/health/monitor/filters"
	"github.com/poplin-net/poplin/cmd/poplin/internal/reach"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// maxArrivals limits the packets that one explanation traces.
const maxArrivals = 64

// arrival is a packet that this node gets, with the ways that it may take.
type arrival struct {
	reach.Hop
	ways reach.Answer
}

// arrivals returns the packets of an answer that pass this node. If some begin here, it leaves out the others: they belong
// to clients that have chosen another node.
func (p Tracer) arrivals(answer reach.Answer) []arrival {
	var first, later []arrival
	for _, w := range answer {
		hops := hopsOf(w)
		i := slices.IndexFunc(hops, p.isHere)
		switch {
		case i == 0:
			first = addArrival(first, hops[i], w)
		case i > 0:
			later = addArrival(later, hops[i], w)
		}
	}

	if len(first) > 0 {
		return first
	}
	return later
}

func hopsOf(w reach.Way) []reach.Hop {
	if w.Trail == nil {
		return nil
	}
	return w.Trail.Hops
}

// isHere reports whether this node gets a packet. The cluster does not know all addresses of its hosts.
func (p Tracer) isHere(h reach.Hop) bool {
	to := h.Destination.Addr()
	if !to.IsValid() || !h.Source.IsValid() && !h.IsSent {
		return false
	}
	return h.Node == p.Inputs.Node || h.Node == "" && !to.IsLoopback() && p.Hop(to).Local
}

func addArrival(list []arrival, h reach.Hop, w reach.Way) []arrival {
	if i := slices.IndexFunc(list, func(a arrival) bool { return a.Hop == h }); i >= 0 {
		list[i].ways = append(list[i].ways, w)
		return list
	}
	if len(list) == maxArrivals {
		return list
	}
	return append(list, arrival{h, reach.Answer{w}})
}

// assumedArrival returns the packet of a sender whose way the cluster does not know, if this node gets it or may get it.
// note says that the packet may take another way.
func (p Tracer) assumedArrival(from api.PacketEnd, answer reach.Answer) (_ []arrival, note string) {
	to := p.Query.To.Address
	if !to.IsValid() {
		return nil, ""
	}

	a := arrival{reach.Hop{Source: from.Address, Destination: to, Protocol: protocolOf(p.Query.To), IsFirst: true}, answer}
	a.IsSent = p.Hop(from.Address).Local

	switch isKnown := len(nodesOf(answer)) > 0; {
	case a.IsSent, from.Node == p.Inputs.Node, !isKnown && p.Hop(to.Addr()).Local:
		return []arrival{a}, ""
	case !isKnown && (from.Node == "" || p.addressOwner(to.Addr()).Node == p.Inputs.Node):
		return []arrival{a}, "the packet takes this path only if its sender routes it to " + p.Inputs.Node
	}
	return nil, ""
}

// nodesOf returns the nodes that the packets of an answer pass, in the order in which they do.
func nodesOf(answer reach.Answer) (nodes []string) {
	for _, w := range answer {
		for _, h := range hopsOf(w) {
			if h.Node != "" {
				nodes = lists.AppendNew(nodes, h.Node)
			}
		}
	}
	return nodes
}

// absenceNote says why there is no trace, and where there is one.
func (p Tracer) absenceNote(answer reach.Answer) string {
	nodes := nodesOf(answer)
	others := record.JoinNames(lists.Without(nodes, []string{p.Inputs.Node}))

	switch {
	case len(nodes) == 0:
		return "no node gets the packet, so there are no rules to trace"
	case slices.Contains(nodes, p.Inputs.Node):
		return fmt.Sprintf("%s does not know with which addresses it gets the packet, so it cannot trace its rules", p.Inputs.Node)
	}
	return fmt.Sprintf("the packet does not pass %s; to trace the rules that it meets, run the command on %s", p.Inputs.Node, others)
}

// arrivalNotes say how the packets differ from those that the sender has sent.
func (p Tracer) arrivalNotes(arrivals []arrival, answer reach.Answer) (notes []string) {
	ways := 0
	for _, a := range arrivals {
		ways += len(a.ways)
		if a.Masquerader != "" {
			notes = append(notes, fmt.Sprintf("%s masquerades the packet, so it arrives from %s, and no selector matches its source",
				a.Masquerader, a.Source))
		}
	}

	if ways < len(answer) {
		notes = append(notes, fmt.Sprintf("these are only the connections that pass %s", p.Inputs.Node))
	}
	return notes
}

func protocolOf(t api.PacketTarget) schema.Protocol {
	protocols := map[string]schema.Protocol{"tcp": schema.TCP, "udp": schema.UDP, "sctp": schema.SCTP}
	return cmp.Or(protocols[t.Protocol], filters.ICMP(t.Address.Addr()))
}

func targetOf(to netip.AddrPort, protocol schema.Protocol) api.PacketTarget {
	if !protocol.HasPorts() {
		return api.PacketTarget{Address: to, Protocol: "icmp"}
	}
	return api.PacketTarget{Address: to, Protocol: protocol.NFT()}
}

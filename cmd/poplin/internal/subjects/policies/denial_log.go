package policies

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/nft"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

const (
	denialRetention = 24 * time.Hour
	maxDenials      = 10_000
)

// denialLog turns the counters of the kernel, which expire and restart, into lasting sums by name.
type denialLog struct {
	// counters and totals are those of the last read.
	counters map[nft.DeniedFlow]flowCounter
	totals   map[nft.DenialCounter]uint64

	entries          map[api.Denial]api.Denial // the keys have neither Packets nor Last
	dropped, audited api.DenialCounts
	// setFull and listFull are when denials were last lost for lack of room.
	setFull, listFull time.Time
}

// increase returns by how much a counter has grown. A lower value means that it was recreated.
func increase(before, now uint64) uint64 {
	if now < before {
		return now
	}
	return now - before
}

// flowCounter is the counter of a flow, and the time of its last packet.
type flowCounter struct {
	packets uint64
	last    time.Time
}

// since returns the packets after an earlier read. The element may have expired or been recreated in between.
func (c flowCounter) since(before flowCounter) uint64 {
	const precision = 5 * time.Second // of last, which depends on how long a read takes

	if gap := c.last.Sub(before.last); gap > ruleset.DeniedTimeout || gap > precision && c.packets == before.packets {
		return c.packets
	}
	return increase(before.packets, c.packets)
}

// addTotals counts the denials since the last read, and reports whether a counter has changed.
func (l *denialLog) addTotals(totals map[nft.DenialCounter]uint64, mode schema.PolicyMode) bool {
	sums := &l.dropped
	if mode == schema.PolicyAudit {
		sums = &l.audited
	}

	for key, n := range totals {
		if key.Egress {
			sums.Egress += increase(l.totals[key], n)
		} else {
			sums.Ingress += increase(l.totals[key], n)
		}
	}

	changed := !maps.Equal(l.totals, totals)
	l.totals = totals
	return changed
}

// addFlows records the flows whose counters have grown since the last read, and returns their entries.
func (l *denialLog) addFlows(read nft.Denied, mode schema.PolicyMode, owners ownerHistory, now time.Time) (fresh []api.Denial) {
	if l.entries == nil {
		l.entries = map[api.Denial]api.Denial{}
	}
	if read.Full {
		l.setFull = now
	}

	counters := make(map[nft.DeniedFlow]flowCounter, len(read.Flows))
	for flow, count := range read.Flows {
		at := now.Add(-count.Age)
		counters[flow] = flowCounter{count.Packets, at}
		packets := counters[flow].since(l.counters[flow])
		if packets == 0 {
			continue
		}

		if len(owners) > 0 {
			flow.Destination = owners[len(owners)-1].forwards.Destination(flow.Protocol, flow.Destination)
		}

		key := api.Denial{
			From: owners.find(flow.Source, at), To: owners.find(flow.Destination.Addr(), at),
			Protocol: protocolText(flow.Protocol), Port: flow.Destination.Port(), Direction: "ingress", Action: actionOf(mode),
		}
		if flow.Egress {
			key.Direction = "egress"
		}

		entry := key
		entry.Packets = l.entries[key].Packets + packets
		entry.Last = at
		l.entries[key] = entry
		fresh = append(fresh, entry)
	}

	l.counters = counters
	l.trim(now)
	return fresh
}

// actionOf returns what happens to denied packets in a mode. The mode is "" if it is not known.
func actionOf(mode schema.PolicyMode) string {
	switch mode {
	case schema.PolicyEnforce:
		return "dropped"
	case schema.PolicyAudit:
		return "audited"
	}
	return "unknown"
}

func protocolText(p schema.Protocol) string {
	const icmp, icmpv6 = 1, 58

	switch p {
	case schema.TCP, schema.UDP, schema.SCTP:
		return p.NFT()
	case icmp, icmpv6:
		return "icmp"
	}
	return strconv.Itoa(int(p))
}

// trim forgets entries after a day, and the oldest ones beyond the limit.
func (l *denialLog) trim(now time.Time) {
	maps.DeleteFunc(l.entries, func(_, d api.Denial) bool { return now.Sub(d.Last) > denialRetention })
	if len(l.entries) <= maxDenials {
		return
	}

	l.listFull = now
	for _, d := range l.sorted()[maxDenials:] {
		d.Packets, d.Last = 0, time.Time{}
		delete(l.entries, d)
	}
}

func (l *denialLog) sorted() []api.Denial {
	return slices.SortedFunc(maps.Values(l.entries), func(a, b api.Denial) int {
		return cmp.Or(b.Last.Compare(a.Last), a.From.Address.Compare(b.From.Address), a.To.Address.Compare(b.To.Address),
			cmp.Compare(a.Port, b.Port), cmp.Compare(a.Direction, b.Direction))
	})
}

// describe adds the denials to a report.
func (l *denialLog) describe(p *api.Policies, now time.Time) {
	l.trim(now)
	p.Denials = append(p.Denials, l.sorted()...)

	if now.Sub(l.setFull) < denialRetention {
		p.Incomplete = append(p.Incomplete, "the kernel's set of denials was full, last at "+l.setFull.Format(time.DateTime))
	}
	if now.Sub(l.listFull) < denialRetention {
		p.Incomplete = append(p.Incomplete, fmt.Sprintf("only the latest %d entries are kept", maxDenials))
	}
}

// roundOwners has the owners of addresses from one round to the next.
type roundOwners struct {
	forwards schema.Forwards // policies treat them as their devices

	since    time.Time
	view     view.View
	underlay []netip.Addr
	dns      []netip.Addr
	index    map[netip.Addr]api.PacketEnd // computed when needed
}

func newRoundOwners(c *schema.Cluster, result round.Result) *roundOwners {
	return &roundOwners{
		forwards: result.Outside.Forwards, since: time.Now(), view: result.View, underlay: result.Host.Underlay.Addresses,
		dns: slices.Concat(c.DNS.Addresses, result.View.Self.FormerDNS),
	}
}

// ownerHistory has the recent rounds, the oldest first.
type ownerHistory []*roundOwners

// find returns the owner of an address at a time. A container is denied before it is known, so an
// address that no pod had gets the name of the next pod with it.
func (h ownerHistory) find(a netip.Addr, at time.Time) api.PacketEnd {
	for len(h) > 1 && !h[1].since.After(at) {
		h = h[1:]
	}

	for _, o := range h {
		if end, found := o.lookUp(a); found {
			return end
		}
	}

	end, latest := api.PacketEnd{Address: a}, h[len(h)-1].view
	if view.Owns(latest.Self.Subnets, a) {
		end.Node = latest.Self.Name
	}
	for _, p := range latest.Peers {
		if view.Owns(p.Subnets, a) {
			end.Node = p.Name
		}
	}
	return end
}

func (o *roundOwners) lookUp(a netip.Addr) (api.PacketEnd, bool) {
	if o.index == nil {
		o.index = map[netip.Addr]api.PacketEnd{}
		o.addNode(o.view.Self.Name, o.underlay, o.view.Self.Pods)
		for _, p := range o.view.Peers {
			o.addNode(p.Name, p.HostAddresses(), p.Pods)
		}
		for _, a := range o.dns {
			o.index[a] = api.PacketEnd{Address: a, Pod: resolverName, Node: o.view.Self.Name}
		}
	}

	end, found := o.index[a]
	return end, found
}

func (o *roundOwners) addNode(name string, underlay []netip.Addr, pods []record.Pod) {
	for _, a := range underlay {
		o.index[a] = api.PacketEnd{Address: a, Node: name}
	}

	for _, p := range pods {
		for _, a := range p.Addresses {
			o.index[a] = api.PacketEnd{Address: a, Pod: p.Namespace + "/" + p.Name, Node: name}
		}
	}
}

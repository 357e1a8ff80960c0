package monitor

import (
	"context"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/monitor/firewall"
	"github.com/poplin-net/poplin/cmd/poplin/internal/rounds"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/linux"
	"github.com/poplin-net/poplin/reconciler/nft"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/schema/wake"
)

// Firewall finds rules of other programs that drop packets of this node.
type Firewall struct {
	NFT   *nft.Target
	Linux *linux.Target
	Log   *slog.Logger

	// dropsPods sums up cached. Reading it does not wait for mu, whose holder may wait for a round.
	dropsPods atomic.Bool

	mu       sync.Mutex
	cached   []firewall.DroppingChain
	changes  uint64     // change counter of other programs' tables at the last read
	applied  *time.Time // when the last plan before that read was applied
	nextRead time.Time  // earliest time of the next read
}

// Problems reports each chain that drops packets.
func (f *Firewall) Problems(snap rounds.Snapshot) []record.Problem {
	var out []record.Problem
	for _, drop := range f.drops(snap) {
		out = append(out, drop.Problem(snap.Inputs.Revision.Config.Cluster.InnerRanges()))
	}
	return out
}

// Describe marks a node as not in sync if a chain drops the packets of pods.
func (f *Firewall) Describe(s *api.Status, _ rounds.Snapshot) {
	s.InSync = s.InSync && !f.dropsPods.Load()
}

// drops returns the chains that drop packets that this node needs. It reads them only if they or
// this node's own objects have changed.
func (f *Firewall) drops(snap rounds.Snapshot) []firewall.DroppingChain {
	f.mu.Lock()
	defer f.mu.Unlock()

	changes, err := f.NFT.OtherChanges()
	start := time.Now()
	if err != nil || start.Before(f.nextRead) || changes == f.changes && snap.Applied == f.applied {
		return f.cached
	}

	drops, err := f.findDrops(firewall.RequiredPackets(snap), f.Linux.NextHop)
	if err != nil {
		f.Log.Debug("cannot read the rules of other programs", "error", err)
		return f.cached
	}

	f.cached = drops
	f.dropsPods.Store(slices.ContainsFunc(drops, firewall.DroppingChain.DropsPodTraffic))
	f.changes = changes
	f.applied = snap.Applied
	f.nextRead = wake.NextRun(start) // reading 10,000 rules takes 0.3 s
	return drops
}

// router looks up the route to an address.
type router func(context.Context, netip.Addr) (linux.NextHop, error)

// findDrops returns the chains of other programs that are certain to drop some of the packets.
func (f *Firewall) findDrops(packets []firewall.RequiredPacket, nextHop router) ([]firewall.DroppingChain, error) {
	filters, err := f.NFT.Filters()
	if err != nil {
		return nil, err
	}
	defer func() { _ = filters.Close() }()

	var out []firewall.DroppingChain
	for _, p := range packets {
		if p.Link == "" {
			from, _ := nextHop(context.Background(), p.Source) // without a route it has no link
			p.Link = from.Link
		}
		to, err := nextHop(context.Background(), p.Destination.Addr())
		if err != nil || p.Link == "" || to.Refused != "" {
			continue // there is no route yet
		}

		path := ruleset.Path{Destination: p.Destination, Translated: p.AnySource, Hop: ruleset.Hop{Local: to.Local, Link: to.Link}}
		for _, c := range filters.Drops(p.Packet, path) {
			if c.Certain {
				out = addDrop(out, c, p)
			}
		}
	}
	return out, nil
}

func addDrop(drops []firewall.DroppingChain, c ruleset.Filtered, p firewall.RequiredPacket) []firewall.DroppingChain {
	i := slices.IndexFunc(drops, func(d firewall.DroppingChain) bool { return firewall.ChainName(d.Filtered) == firewall.ChainName(c) })
	if i < 0 {
		return append(drops, firewall.DroppingChain{Filtered: c, Packets: []firewall.RequiredPacket{p}})
	}

	drops[i].Packets = append(drops[i].Packets, p)
	return drops
}

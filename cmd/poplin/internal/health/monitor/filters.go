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
	"github.com/poplin-net/poplin/cmd/poplin/internal/health/monitor/filters"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/linux"
	"github.com/poplin-net/poplin/reconciler/nft"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/schema/wake"
)

// Filters finds rules of other programs that drop packets of this node. Poplin's own are the subject firewall.
type Filters struct {
	NFT   *nft.Target
	Linux *linux.Target
	Log   *slog.Logger

	// dropsPods sums up cached. Reading it does not wait for mu, whose holder may wait for a round.
	dropsPods atomic.Bool

	mu       sync.Mutex
	cached   []filters.DroppingChain
	changes  uint64     // change counter of other programs' tables at the last read
	applied  *time.Time // when the last plan before that read was applied
	nextRead time.Time  // earliest time of the next read
}

// Problems reports each chain that drops packets.
func (f *Filters) Problems(snap round.Snapshot) []record.Problem {
	var out []record.Problem
	for _, drop := range f.drops(snap) {
		out = append(out, drop.Problem(snap.Inputs.Revision.Config.Cluster.InnerRanges()))
	}
	return out
}

// Describe marks a node as not in sync if a chain drops the packets of pods.
func (f *Filters) Describe(s *api.Status, _ round.Snapshot) {
	s.InSync = s.InSync && !f.dropsPods.Load()
}

// drops returns the chains that drop packets that this node needs. It reads them only if they or
// this node's own objects have changed.
func (f *Filters) drops(snap round.Snapshot) []filters.DroppingChain {
	f.mu.Lock()
	defer f.mu.Unlock()

	changes, err := f.NFT.OtherChanges()
	start := time.Now()
	if err != nil || start.Before(f.nextRead) || changes == f.changes && snap.Applied == f.applied {
		return f.cached
	}

	drops, err := f.findDrops(filters.RequiredPackets(snap), f.Linux.NextHop)
	if err != nil {
		f.Log.Debug("cannot read the rules of other programs", "error", err)
		return f.cached
	}

	f.cached = drops
	f.dropsPods.Store(slices.ContainsFunc(drops, filters.DroppingChain.DropsPodTraffic))
	f.changes = changes
	f.applied = snap.Applied
	f.nextRead = wake.NextRun(start) // reading 10,000 rules takes 0.3 s
	return drops
}

// router looks up the route to an address.
type router func(context.Context, netip.Addr) (linux.NextHop, error)

// findDrops returns the chains of other programs that are certain to drop some of the packets.
func (f *Filters) findDrops(packets []filters.RequiredPacket, nextHop router) ([]filters.DroppingChain, error) {
	chains, err := f.NFT.Filters()
	if err != nil {
		return nil, err
	}
	defer func() { _ = chains.Close() }()

	var out []filters.DroppingChain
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
		for _, c := range chains.Drops(p.Packet, path) {
			if c.Certain {
				out = addDrop(out, c, p)
			}
		}
	}
	return out, nil
}

func addDrop(drops []filters.DroppingChain, c ruleset.Filtered, p filters.RequiredPacket) []filters.DroppingChain {
	i := slices.IndexFunc(drops, func(d filters.DroppingChain) bool { return filters.ChainName(d.Filtered) == filters.ChainName(c) })
	if i < 0 {
		return append(drops, filters.DroppingChain{Filtered: c, Packets: []filters.RequiredPacket{p}})
	}

	drops[i].Packets = append(drops[i].Packets, p)
	return drops
}

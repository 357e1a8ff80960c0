package daemon

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/admission/hostfit"
	"github.com/poplin-net/poplin/cmd/poplin/report"
	"github.com/poplin-net/poplin/cmd/poplin/revision"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// maxFirewallShare limits the time that is spent on reading the rules of other
// programs to 5 %. Reading 10,000 rules takes 0.3 s.
const maxFirewallShare = 1.0 / 20

// firewall is the component that finds rules of other programs that drop packets of this node.
type firewall struct {
	passive
	targets targets
	log     *slog.Logger

	// dropsPods sums up cached. Reading it does not wait for mu, whose holder may wait for a round.
	dropsPods atomic.Bool

	mu       sync.Mutex
	cached   []report.DroppingChain
	changes  uint64     // change counter of other programs' tables at the last read
	applied  *time.Time // when the last plan before that read was applied
	nextRead time.Time  // earliest time of the next read
}

// Problems implements component.
func (f *firewall) Problems(snap report.Snapshot) []view.Problem {
	var out []view.Problem
	for _, drop := range f.drops(snap) {
		out = append(out, drop.Problem(snap.Inputs.Revision.Config.Cluster.PodCIDRs))
	}
	return out
}

// Describe implements describer.
func (f *firewall) Describe(s *api.Status, _ report.Snapshot) {
	s.InSync = s.InSync && !f.dropsPods.Load()
}

// drops returns the chains that drop packets that this node needs. It reads them only if they or
// this node's own objects have changed.
func (f *firewall) drops(snap report.Snapshot) []report.DroppingChain {
	f.mu.Lock()
	defer f.mu.Unlock()

	changes, err := f.targets.nft.OtherChanges()
	start := time.Now()
	if err != nil || start.Before(f.nextRead) || changes == f.changes && snap.Applied == f.applied {
		return f.cached
	}

	drops, err := findDrops(f.targets, report.RequiredPackets(snap))
	if err != nil {
		f.log.Debug("cannot read the rules of other programs", "error", err)
		return f.cached
	}

	f.cached = drops
	f.dropsPods.Store(slices.ContainsFunc(drops, report.DroppingChain.DropsPodTraffic))
	f.changes = changes
	f.applied = snap.Applied
	f.nextRead = time.Now().Add(time.Duration(float64(time.Since(start)) / maxFirewallShare))
	return drops
}

// findDrops returns the chains of other programs that are certain to drop some of the packets.
func findDrops(t targets, packets []report.RequiredPacket) ([]report.DroppingChain, error) {
	filters, err := t.nft.Filters()
	if err != nil {
		return nil, err
	}
	defer func() { _ = filters.Close() }()

	var out []report.DroppingChain
	for _, p := range packets {
		if p.Link == "" {
			from, _ := t.linux.NextHop(context.Background(), p.Source) // without a route it has no link
			p.Link = from.Link
		}
		to, err := t.linux.NextHop(context.Background(), p.Destination.Addr())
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

func addDrop(drops []report.DroppingChain, c ruleset.Filtered, p report.RequiredPacket) []report.DroppingChain {
	i := slices.IndexFunc(drops, func(d report.DroppingChain) bool { return report.ChainName(d.Filtered) == report.ChainName(c) })
	if i < 0 {
		return append(drops, report.DroppingChain{Filtered: c, Packets: []report.RequiredPacket{p}})
	}

	drops[i].Packets = append(drops[i].Packets, p)
	return drops
}

// blockedPorts returns the ports for other nodes that are new in a revision, and that a firewall drops.
func blockedPorts(t targets, snap report.Snapshot, next *schema.Config) []hostfit.BlockedPort {
	current := snap.Inputs.Revision.Config.Cluster
	snap.Inputs.Revision = &revision.Revision{Config: next}

	var out []hostfit.BlockedPort
	for _, port := range []uint16{next.Cluster.Overlay.Port, next.Cluster.Gossip.Port} {
		if port == 0 || port == current.Overlay.Port || port == current.Gossip.Port {
			continue
		}

		packets := slices.DeleteFunc(report.RequiredPackets(snap), func(p report.RequiredPacket) bool { return p.Destination.Port() != port })
		drops, _ := findDrops(t, packets) // rules that cannot be read hold nothing back
		for _, drop := range drops {
			out = append(out, hostfit.BlockedPort{Port: port, Problem: drop.Problem(next.Cluster.PodCIDRs)})
		}
	}
	return out
}

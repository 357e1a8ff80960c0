package monitor

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/udp"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/nft"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema/wake"
)

// forgedInterval is the interval between reads of the counters of forged packets,
// and so between warnings.
const forgedInterval = time.Minute

// dropPoint identifies where nftables drops forged packets, and why.
type dropPoint struct {
	kind, name string // port of a tunnel, link, or pod
	reason     udp.Reason
}

// String is the key in status: "port 8472 unknown-peer".
func (g dropPoint) String() string { return fmt.Sprintf("%s %s %s", g.kind, g.name, g.reason) }

// ForgedPackets reports the forged packets that nftables has dropped.
type ForgedPackets struct {
	NFT       *nft.Target
	LastRound func() round.Snapshot
	Log       *slog.Logger
}

// Describe adds the counters to a status.
func (f *ForgedPackets) Describe(s *api.Status, _ round.Snapshot) {
	counts, _ := f.countForged(context.Background()) // the next round reports an unreadable table
	for g, n := range counts {
		s.Dropped[g.String()] += int(n)
	}
}

// countForged returns how many forged packets nftables has dropped, of both
// families.
func (f *ForgedPackets) countForged(ctx context.Context) (map[dropPoint]uint64, error) {
	snap := f.LastRound()
	if snap.Inputs.Revision == nil {
		return nil, nil
	}
	counts, err := f.NFT.Counters(ctx, object.SetUnknownPeers, object.SetForeignSources, object.SetSpoofed)
	pods := map[string]string{}
	for _, p := range snap.Inputs.Revision.Config.PodsOn(snap.Inputs.Node) {
		pods[compile.HostLink(p.Meta.Name)] = p.Meta.Name.String()
	}
	return sumForged(counts, pods), err
}

// sumForged sums the counters of all families. pods has the names of pods by
// their links on the host.
func sumForged(counts map[object.Element]nft.Count, pods map[string]string) map[dropPoint]uint64 {
	out := map[dropPoint]uint64{}
	for key, c := range counts {
		g := dropPoint{"link", key.Link, udp.ForeignSource}
		switch {
		case key.Set == object.SetUnknownPeers:
			g = dropPoint{"port", fmt.Sprint(key.Port), udp.UnknownPeer}
		case key.Set == object.SetSpoofed && pods[key.Link] != "":
			g = dropPoint{"pod", pods[key.Link], udp.ForeignSource}
		}
		if c.Packets > 0 {
			out[g] += c.Packets
		}
	}
	return out
}

// Run logs a warning every minute in which forged packets arrived.
func (f *ForgedPackets) Run(ctx context.Context) error {
	ticks := time.Tick(forgedInterval)
	// The packets since the tables were created are not news after a restart.
	var before map[dropPoint]uint64
	for wake.Wait(ctx, ticks) {
		now, err := f.countForged(ctx)
		if err != nil {
			f.Log.Warn("cannot read the counters of forged packets", "error", err)
			continue
		}
		if before == nil {
			before = now
			continue
		}
		increases := counterIncreases(before, now)
		for _, g := range slices.SortedFunc(maps.Keys(increases), func(a, b dropPoint) int { return cmp.Compare(a.String(), b.String()) }) {
			f.Log.Warn("dropped forged packets", g.kind, g.name, "reason", g.reason.String(), "packets", increases[g])
		}
		before = now
	}
	return nil
}

// counterIncreases returns by how much counters have grown. A counter that is
// lower than before was reset when its table was recreated.
func counterIncreases(before, now map[dropPoint]uint64) map[dropPoint]uint64 {
	out := map[dropPoint]uint64{}
	for g, n := range now {
		if previous := before[g]; previous <= n {
			n -= previous
		}
		if n > 0 {
			out[g] = n
		}
	}
	return out
}

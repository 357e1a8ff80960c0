package monitor

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/nft"
	"github.com/poplin-net/poplin/reconciler/object"
)

// routedMemory is how long a bridge is reported after its last routed packet.
const routedMemory = time.Hour

// RoutedBridges reports the guarded bridges whose hosts use the node as a router. The rules only count those
// connections, because a host with a bridge often routes on purpose.
type RoutedBridges struct {
	NFT *nft.Target

	mu     sync.Mutex
	counts map[string]routedCount // by link
}

type routedCount struct {
	packets uint64
	changed time.Time
}

// Problems reads the counters, if the host has a bridge that may be guarded.
func (r *RoutedBridges) Problems(snap round.Snapshot) []record.Problem {
	host := snap.Result.Host
	if !host.Underlay.IsBridge && !slices.ContainsFunc(host.HostLinks, func(l object.HostLink) bool { return l.IsBridge && l.Uplink }) {
		return nil
	}

	counters, _ := r.NFT.Counters(context.Background(), object.SetRoutedBridges) // the next round reports an unreadable table
	packets := map[string]uint64{}
	for e, c := range counters {
		packets[e.Link] += c.Packets
	}
	return r.report(packets, time.Now())
}

func (r *RoutedBridges) report(packets map[string]uint64, now time.Time) []record.Problem {
	r.mu.Lock()
	defer r.mu.Unlock()

	var out []record.Problem
	counts := map[string]routedCount{}
	for _, link := range slices.Sorted(maps.Keys(packets)) {
		c := r.counts[link]
		if c.packets != packets[link] {
			c = routedCount{packets[link], now}
		}
		counts[link] = c

		if c.packets > 0 && now.Sub(c.changed) < routedMemory {
			out = append(out, record.Problem{
				Code: "bridge-routed", Subject: "link " + link,
				What: fmt.Sprintf("hosts on the bridge %s use this node as a router to other networks (new connections: %d)", link, c.packets),
				Remedy: "if that is intended, list them in spec.clientCIDRs, or enable forwarding in /etc/sysctl.d; " +
					"otherwise drop their packets in a forward chain of your own",
			})
		}
	}

	r.counts = counts
	return out
}

package monitor

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/linux"
	"github.com/poplin-net/poplin/reconciler/nft"
	"github.com/poplin-net/poplin/schema/timescale"
	"github.com/poplin-net/poplin/schema/wake"
)

const (
	// conntrackInterval is how often the usage of connection tracking is read.
	conntrackInterval = time.Second
	// conntrackPause is the pause after a search for pods that found none. With
	// 262,144 entries it takes half a second.
	conntrackPause = 10 * time.Second
)

// ConnectionTables watches the kernel's tables of connections and clients.
type ConnectionTables struct {
	NFT       *nft.Target
	LastRound func() round.Snapshot
	Log       *slog.Logger
}

// Run limits the pods that fill the connection tracking table, which all
// pods and the host share.
func (c *ConnectionTables) Run(ctx context.Context) error {
	for wake.Wait(ctx, wake.NextTick(conntrackInterval)) {
		usage, err := linux.ReadConntrackUsage()
		if err != nil || !usage.Full() {
			continue
		}
		pods := PodNames(c.LastRound())
		limited, err := c.NFT.LimitClients(ctx, usage.Count, usage.Max, func(a netip.Addr) bool { return pods[a] != "" })
		if err != nil && ctx.Err() == nil {
			c.Log.Warn("cannot limit the pods that fill the connection tracking table", "error", err)
		}
		for a, n := range limited {
			c.Log.Warn("pod fills the connection tracking table: its new connections are dropped for a while",
				"pod", pods[a], "address", a, "connections", n, "duration", nft.LimitDuration)
		}
		if len(limited) == 0 {
			wake.Wait(ctx, time.After(conntrackPause-conntrackInterval))
		}
	}
	return nil
}

// PodNames returns the names of all pods by the addresses that they may send from.
func PodNames(s round.Snapshot) map[netip.Addr]string {
	if s.Inputs.Revision == nil {
		return nil
	}
	cluster := s.Inputs.Revision.Config.Cluster.Meta.Name.Name
	pods := slices.Clone(s.Result.View.Self.Pods)
	for _, p := range s.Result.View.Peers {
		pods = append(pods, p.Pods...)
	}
	out := map[netip.Addr]string{}
	for _, p := range pods {
		for _, a := range compile.PodSources(cluster, p.Addresses) {
			out[a] = p.Namespace + "/" + p.Name
		}
	}
	return out
}

// DescribeClient returns the address of a client, with the name of its pod if it has one.
func DescribeClient(snap round.Snapshot, a netip.Addr) string {
	if pod := PodNames(snap)[a]; pod != "" {
		return fmt.Sprintf("pod %s (%s)", pod, a)
	}
	return a.String()
}

// Problems reports full tables, and the pods that Run has limited.
func (c *ConnectionTables) Problems(snap round.Snapshot) []record.Problem {
	tracked, trackedErr := linux.ReadConntrackUsage()
	affinitySets, affinityErr := c.NFT.ReadAffinityUsage()
	limited, limitedErr := c.NFT.LimitedClients()
	if err := errors.Join(trackedErr, affinityErr, limitedErr); err != nil {
		c.Log.Debug("cannot read the usage of the tables of connections", "error", err)
	}

	out := describeFullTables(tracked, affinitySets)
	for _, a := range limited {
		out = append(out, record.Problem{
			Code: "client-limited", Subject: "address " + a.String(),
			What: fmt.Sprintf("new connections of %s are dropped for up to %s: it filled the connection tracking table",
				DescribeClient(snap, a), nft.LimitDuration),
			Remedy: fmt.Sprintf("`conntrack -L -s %s` lists its connections; if it needs them, raise net.netfilter.nf_conntrack_max", a),
		})
	}
	return out
}

func describeFullTables(tracked linux.ConntrackUsage, affinitySets []nft.AffinityUsage) []record.Problem {
	var out []record.Problem
	if tracked.Full() {
		out = append(out, record.Problem{
			Code: "conntrack-full", Subject: "host",
			What: fmt.Sprintf("the connection tracking table has %d of %d entries; new connections are dropped when it is full",
				tracked.Count, tracked.Max),
			Remedy: fmt.Sprintf("sysctl -w net.netfilter.nf_conntrack_max=%d; `conntrack -L` lists the connections", 2*tracked.Max),
		})
	}
	for _, c := range affinitySets {
		if c.Full() {
			out = append(out, record.Problem{
				Code: "affinity-full", Subject: "host",
				What: fmt.Sprintf("set affinity of table %s poplin is full (%d clients): session affinity does not work for further clients",
					c.Family.NFT(), c.Size),
				Remedy: "reduce sessionAffinityConfig.clientIP.timeoutSeconds, or use the annotation poplin/load-balancing: consistent-hash",
			})
		}
	}
	return out
}

// pressureHold is how long the table must have room until other nodes use this one again.
const pressureHold = 10 * time.Second

// conntrackPressure judges what the usage of the connection tracking table means for new connections.
type conntrackPressure struct {
	lastFull   time.Time
	hasRefused bool // since the table became full
}

// update reports whether the table is full, and whether it refuses connections. A table that is full of unanswered
// ones does not, because the kernel evicts those. Moving an address away would then only break its open connections.
func (p *conntrackPressure) update(usage linux.ConntrackUsage, refuses func() bool, now time.Time) (isFull, isRefusing bool) {
	if usage.Full() {
		p.lastFull = now
		p.hasRefused = p.hasRefused || refuses()
	}

	isFull = now.Sub(p.lastFull) < timescale.Of(pressureHold)
	p.hasRefused = p.hasRefused && isFull
	return isFull, p.hasRefused
}

// conntrackRefuses starts a few flows on the loopback link, and reports whether the kernel has dropped one.
func conntrackRefuses() bool {
	const flows = 4

	for range flows {
		conn, err := net.ListenUDP("udp4", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
		if err != nil {
			return false
		}

		_, err = conn.WriteTo(nil, conn.LocalAddr())
		_ = conn.Close()
		if errors.Is(err, syscall.EPERM) {
			return true
		}
	}
	return false
}

package policies

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/nft"
	"github.com/poplin-net/poplin/reconciler/policy"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

const (
	// dumpTimeout limits one read of the connection tracking table. 262,144 entries take half a second.
	dumpTimeout = 1500 * time.Millisecond
	// A read that has taken longer than slowDump is reused for dumpPause times as long, so that
	// frequent questions do not keep reading a large table.
	slowDump  = 100 * time.Millisecond
	dumpPause = 10
	// maxFlows limits the flows between pods, and again those with other addresses. So the clients
	// of a busy site do not hide the connections of the application.
	maxFlows = 20_000
)

// connectionSource is implemented by nft.Target.
type connectionSource interface {
	VisitOpen(ctx context.Context, visit func(nft.Flow)) error
}

// openConnections reads the connections that this node would check if they were made again.
type openConnections struct {
	mu         sync.Mutex
	counts     map[nft.Flow]int
	incomplete []string
	validUntil time.Time
}

// list returns the connections, those between pods first, and why some may be missing. Their
// Directions are those that this node checks.
func (o *openConnections) list(ctx context.Context, kernel connectionSource, snap round.Snapshot) ([]api.OpenConnection, []string) {
	o.mu.Lock()
	defer o.mu.Unlock()

	if started := time.Now(); !started.Before(o.validUntil) {
		o.counts, o.incomplete = readFlows(ctx, kernel, snap)
		if took := time.Since(started); took > slowDump && ctx.Err() == nil {
			o.validUntil = time.Now().Add(dumpPause * took)
		}
	}

	self := snap.Result.View.Self
	subnets := slices.Concat(self.Subnets, self.Lost)
	cluster := snap.Inputs.Revision.Config.Cluster
	owners := ownerHistory{newRoundOwners(cluster, snap.Result)}
	nameservers := compile.Nameservers(cluster, snap.Result.View.Self, snap.Result.Subnets)

	var out []api.OpenConnection
	for f, count := range o.counts {
		f.Destination = snap.Result.Outside.Forwards.Destination(f.Protocol, f.Destination)
		c := api.OpenConnection{
			From: owners.find(f.Source, time.Time{}), To: owners.find(f.Destination.Addr(), time.Time{}),
			Protocol: protocolText(f.Protocol), Port: f.Destination.Port(), Directions: checksOf(f, subnets), Connections: count,
		}
		if c.Port == dnsPort && slices.Contains(nameservers, c.To.Address) { // also a gateway
			c.To.Pod = resolverName
		}
		out = append(out, c)
	}

	slices.SortFunc(out, compareConnections)
	return out, slices.Concat(o.incomplete, untracked(snap))
}

const dnsPort = 53

// readFlows counts the open connections that this node would check.
func readFlows(ctx context.Context, kernel connectionSource, snap round.Snapshot) (counts map[nft.Flow]int, incomplete []string) {
	ctx, cancel := context.WithTimeout(ctx, dumpTimeout)
	defer cancel()

	v := snap.Result.View
	subnets := slices.Concat(v.Self.Subnets, v.Self.Lost)
	podRanges := v.PodRanges(snap.Inputs.Revision.Config.Cluster.PodCIDRs)

	counts = map[nft.Flow]int{}
	sizes := map[bool]int{} // by whether both ends are in the pod ranges
	isFull := false
	err := kernel.VisitOpen(ctx, func(f nft.Flow) {
		if len(checksOf(f, subnets)) == 0 {
			return
		}

		if counts[f] == 0 {
			isInternal := view.Owns(podRanges, f.Source) && view.Owns(podRanges, f.Destination.Addr())
			if sizes[isInternal] == maxFlows {
				isFull = true
				return
			}
			sizes[isInternal]++
		}
		counts[f]++
	})

	if errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, context.DeadlineExceeded) {
		incomplete = append(incomplete, fmt.Sprintf("only the open connections that could be read in %s were checked", dumpTimeout))
	} else if err != nil {
		incomplete = append(incomplete, "cannot read the open connections: "+round.FirstLines(err))
	}
	if isFull {
		incomplete = append(incomplete, fmt.Sprintf("the open connections have more than %d pairs of client and port", maxFlows))
	}
	return counts, incomplete
}

// checksOf returns the directions in which a node with some subnets checks a flow, as the rules in package
// ruleset do. The host reaches all pods, and a pod reaches itself.
func checksOf(f nft.Flow, subnets []netip.Prefix) (directions []string) {
	to := f.Destination.Addr()
	isRouted := to.IsGlobalUnicast() || to.Is4() && to.IsLinkLocalUnicast() // such as the metadata service of a cloud
	if f.FromHost || f.Source == to || !isRouted {
		return nil
	}

	if view.Owns(subnets, f.Source) {
		directions = append(directions, policy.Egress.String())
	}
	if view.Owns(subnets, to) && !f.ToHost {
		directions = append(directions, policy.Ingress.String())
	}
	return directions
}

// untracked says which connections the kernel does not track. Without br_netfilter, Docker's bridge
// passes frames between its containers unseen until policies are enforced.
func untracked(snap round.Snapshot) []string {
	c := snap.Inputs.Revision.Config
	if snap.Result.Host.BridgeNetfilter || c.PolicyMode() == schema.PolicyEnforce && len(c.Policies) > 0 {
		return nil
	}

	if lists.Count(snap.Result.View.Self.Pods, func(p record.Pod) bool { return p.Engine == schema.Docker }) < 2 {
		return nil
	}
	return []string{"without the module br_netfilter, direct connections between the containers of Docker on one host are not tracked"}
}

package monitor

import (
	"context"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/panics"
	"github.com/poplin-net/poplin/cmd/poplin/internal/health/monitor/filters"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/linux"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/wake"
)

// unservedInterval is how often Unserved looks at its sources, which have the results ready.
const unservedInterval = time.Second

// Unserved finds the load-balancer addresses which other nodes
// should announce, because this one cannot serve them, and the fault for which they should avoid its endpoints.
type Unserved struct {
	Filters   *Filters
	LastRound func() round.Snapshot
	// Held returns the documents that are held back, or nil.
	Held func() *schema.Config
	// OfDNS returns the addresses of the DNS server for the LAN, if that cannot answer.
	OfDNS func(round.Snapshot) []netip.Prefix
	// Kick requests a round.
	Kick func()
	Log  *slog.Logger

	bgp       bgpSessions
	conntrack conntrackPressure

	mu    sync.Mutex
	found []netip.Prefix
	fault record.Fault
}

// Run looks for such addresses until ctx ends.
func (u *Unserved) Run(ctx context.Context) error {
	for wake.Wait(ctx, wake.NextTick(unservedInterval)) {
		// It evaluates rules of other programs, which must not end the daemon.
		if err := panics.Catch(func() error { u.update(); return nil }); err != nil {
			u.Log.Debug("cannot find the addresses that this node cannot serve", "error", err)
		}
	}
	return nil
}

// update starts a round if the addresses have changed.
func (u *Unserved) update() {
	snap := u.LastRound()
	if snap.Inputs.Revision == nil {
		return
	}

	found := slices.Concat(u.behindFirewall(snap), ofFailedServices(snap), onlyInHeld(snap, u.Held()), u.bgp.unserved(snap), u.OfDNS(snap))

	usage, _ := linux.ReadConntrackUsage() // a table that cannot be read counts as empty
	isFull, isRefusing := u.conntrack.update(usage, conntrackRefuses, time.Now())
	if isRefusing {
		found = append(found, netip.PrefixFrom(netip.IPv4Unspecified(), 0), netip.PrefixFrom(netip.IPv6Unspecified(), 0))
	}

	var fault record.Fault
	switch {
	case isFull:
		fault = record.FaultConntrack
	case u.closesPods(snap):
		fault = record.FaultFirewall
	case lacksForwarding(snap):
		fault = record.FaultForwarding
	}

	if known, knownFault := u.List(); !slices.Equal(found, known) || fault != knownFault {
		u.mu.Lock()
		u.found = found
		u.fault = fault
		u.mu.Unlock()
		u.Kick()
	}
}

// List returns the addresses and the fault that were found last.
func (u *Unserved) List() ([]netip.Prefix, record.Fault) {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.found, u.fault
}

// closesPods reports whether a firewall drops the connections of other nodes to the pods of this one.
func (u *Unserved) closesPods(snap round.Snapshot) bool {
	isFromPeer := func(p filters.RequiredPacket) bool {
		return p.ConnectsPods() && !view.Owns(snap.Result.View.Self.Subnets, p.Source)
	}

	return slices.ContainsFunc(u.Filters.drops(snap), func(chain filters.DroppingChain) bool {
		return slices.ContainsFunc(chain.Packets, isFromPeer)
	})
}

// lacksForwarding reports whether peers send packets for pods over the underlay link itself, and that does not forward them.
func lacksForwarding(snap round.Snapshot) bool {
	overlay, host := snap.Inputs.Revision.Config.Cluster.Overlay, snap.Result.Host
	isRouted := overlay.Backend == schema.BackendHostGW || overlay.Backend == schema.BackendNone || overlay.DirectRouting

	return isRouted && slices.ContainsFunc(host.HostLinks, func(l object.HostLink) bool {
		return l.Name == host.Underlay.Link && l.NoForwarding
	})
}

// behindFirewall returns all addresses of the families in which a firewall drops what load balancers need.
func (u *Unserved) behindFirewall(snap round.Snapshot) []netip.Prefix {
	if len(snap.Result.Outside.LoadBalancerAddresses) == 0 {
		return nil
	}

	var out []netip.Prefix
	for _, chain := range u.Filters.drops(snap) {
		for _, p := range chain.Packets {
			if p.ServesLoadBalancers() {
				out = append(out, netip.PrefixFrom(schema.FamilyOf(p.Source).Wildcard(), 0))
			}

			for _, a := range snap.Inputs.Revision.Config.Cluster.LANDNS.Addresses {
				if p.ServesLANDNS() && a.Is4() == p.Source.Is4() {
					out = append(out, netip.PrefixFrom(a, a.BitLen()))
				}
			}
		}
	}
	return out
}

// ofFailedServices returns the addresses of the services that the last round could not apply.
func ofFailedServices(snap round.Snapshot) []netip.Prefix {
	failed := map[string]bool{}
	for _, op := range snap.LastRound.Pending {
		failed[op.Group] = true
	}
	if len(failed) == 0 {
		return nil
	}

	var out []netip.Prefix
	for _, a := range snap.Result.Outside.LoadBalancerAddresses {
		if slices.ContainsFunc(a.Services, func(s *schema.Service) bool { return failed["service "+s.Meta.Name.String()] }) {
			out = append(out, netip.PrefixFrom(a.Address, a.Address.BitLen()))
		}
	}
	return out
}

// onlyInHeld returns the addresses that are new in the revision that is held back, which may be nil.
func onlyInHeld(snap round.Snapshot, held *schema.Config) []netip.Prefix {
	if held == nil {
		return nil
	}

	known := map[netip.Addr]bool{}
	for _, a := range snap.Result.Outside.LoadBalancerAddresses {
		known[a.Address] = true
	}

	addresses := slices.Clone(held.Cluster.LANDNS.Addresses)
	for _, s := range held.Services {
		addresses = append(addresses, s.PoolIPs...)
	}

	var out []netip.Prefix
	for _, a := range addresses {
		if !known[a] {
			out = append(out, netip.PrefixFrom(a, a.BitLen()))
		}
	}
	return out
}

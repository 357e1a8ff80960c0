package daemon

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/internal/health/monitor"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/announce"
	"github.com/poplin-net/poplin/reconciler/linux"
	"github.com/poplin-net/poplin/reconciler/listen"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// externalAccess does what the kernel cannot do for clients that are not pods. It
// announces this node's load-balancer addresses to neighbours, finds other machines
// that have them, and manages the sockets on which the daemon itself listens.
type externalAccess struct {
	announcer        *announce.Announcer
	detector         *announce.Detector
	listeners        *listen.Listeners
	neighbourChanges int // number of rounds that added or changed proxy neighbour entries
}

func newExternalAccess(log *slog.Logger) *externalAccess {
	announcer := announce.New(announce.Options{Log: log})
	detector := announce.NewDetector(announce.DetectorOptions{Ask: announce.Ask, Ended: announcer.Repeat, Log: log})

	return &externalAccess{announcer: announcer, detector: detector, listeners: listen.New(log)}
}

// Run implements contract.Component.Run.
func (e *externalAccess) Run(ctx context.Context) error {
	watchLinks := func(ctx context.Context) error { return linux.WatchLinkMoves(ctx, e.announcer.Repeat) }
	return runAll(ctx, e.announcer.Run, e.announcer.AnswerProbes, e.detector.Run, watchLinks, e.listeners.Run)
}

// Problems implements contract.Component.Problems.
func (e *externalAccess) Problems(snap round.Snapshot) []record.Problem {
	return append(closedSocketProblems(e.listeners.Problems()), monitor.ConflictProblems(snap, e.detector.Conflicts())...)
}

// Finish implements contract.Component.Finish. It announces and listens as the result of a round says.
func (e *externalAccess) Finish(snap round.Snapshot) {
	r, in, result := snap.LastRound, snap.Inputs, snap.Result
	for _, op := range r.Done {
		if op.Object().Kind() == reconciler.KindProxyNeighbour && op.Verb != reconciler.Delete {
			e.neighbourChanges++
			break
		}
	}

	cluster := in.Revision.Config.Cluster
	set := addressesToAnnounce(in, result, e.neighbourChanges)
	set.Cluster = cluster.Meta.Name.Name
	e.announcer.SetAddresses(set)

	// Routers do not ask the link for a routed address, so its other owners there take nothing.
	set.Addresses = lists.Filter(set.Addresses, func(a netip.Addr) bool {
		return !slices.ContainsFunc(cluster.LoadBalancerRoutedCIDRs, func(r schema.AddrRange) bool { return r.Contains(a) })
	})
	e.detector.SetAddresses(set)

	e.listeners.SetSockets(daemonSockets(in, result, r))
}

// addressesToAnnounce returns the load-balancer addresses to announce. There
// are none until gossip is joined, because another node may have taken them
// over. A changed Trigger repeats the announcements: after a peer failed or
// returned, or suspected this node to have failed, another node may have
// announced the same addresses.
func addressesToAnnounce(in round.Inputs, result round.Result, neighbourChanges int) announce.AddressSet {
	if len(result.Announced) == 0 || in.Gossip && !in.Members.Joined {
		return announce.AddressSet{}
	}
	out := announce.AddressSet{Link: result.Host.Underlay.Link, Addresses: result.Announced, Links: map[netip.Addr]string{}}
	for _, a := range result.Announced {
		out.Links[a], _ = result.Host.LinkTo(a)
	}

	var failed []string
	for _, p := range result.View.Peers {
		if p.State == record.Failed {
			failed = append(failed, p.Name)
		}
	}
	out.Contested = len(failed) > 0
	out.Trigger = fmt.Sprintf("neighbour changes: %d, suspected: %d, failed peers: %s", neighbourChanges, in.Members.Suspected, strings.Join(failed, " "))
	return out
}

// daemonSockets returns the sockets on which the daemon itself listens for
// services. A health check reports whether the round has applied its own service.
func daemonSockets(in round.Inputs, result round.Result, r reconciler.Round) []listen.Socket {
	var out []listen.Socket
	for _, h := range result.Outside.HealthChecks {
		healthy := applied(r, func(op reconciler.Op) bool { return op.Group == "service "+h.Service.Meta.Name.String() })
		out = append(out, healthSockets(in, h, healthy)...)
	}
	for _, p := range result.Outside.LocalPorts {
		out = append(out, listen.Socket{At: p.At, Service: p.Service.Meta.Name.String(), Target: p.Target})
	}
	return out
}

// healthSockets returns the sockets of a health check, on the same addresses as
// node ports. If these are CIDRs, the socket listens on all addresses and
// answers only within the CIDRs, because the host's addresses may change at any
// time.
func healthSockets(in round.Inputs, h services.HealthCheck, healthy bool) []listen.Socket {
	name := h.Service.Meta.Name
	socket := listen.Socket{Service: name.String(), HealthCheck: &listen.HealthCheck{
		Namespace: name.Namespace, Name: name.Name, Ready: h.Ready, Healthy: healthy,
	}}
	choice := in.Revision.Config.Cluster.NodePortAddresses
	addresses := in.Underlay.Addresses
	if choice.All || len(choice.CIDRs) > 0 {
		addresses = []netip.Addr{netip.IPv4Unspecified(), netip.IPv6Unspecified()}
		socket.Within = choice.CIDRs
		if choice.Primary {
			socket.Within = slices.Clone(choice.CIDRs)
			for _, a := range in.Underlay.Addresses {
				socket.Within = append(socket.Within, netip.PrefixFrom(a, a.BitLen()))
			}
		}
		if choice.All {
			socket.Within = nil
		}
	}
	var out []listen.Socket
	for _, a := range addresses {
		if slices.Contains(h.Service.Families, schema.FamilyOf(a)) {
			socket.At = netip.AddrPortFrom(a, h.Port)
			out = append(out, socket)
		}
	}
	return out
}

// closedSocketProblems reports the sockets that cannot be opened.
func closedSocketProblems(problems []listen.Problem) []record.Problem {
	var out []record.Problem
	for _, p := range problems {
		what := "node port"
		if p.Socket.HealthCheck != nil {
			what = "health check"
		}
		out = append(out, record.Problem{
			Code: "socket-taken", Subject: "service " + p.Socket.Service,
			What:   fmt.Sprintf("the %s of service %s does not answer on %s: %v", what, p.Socket.Service, p.Socket.At, p.Err),
			Remedy: fmt.Sprintf("stop the process that uses the port (ss -ltnp sport = :%d)", p.Socket.At.Port()),
		})
	}
	return out
}

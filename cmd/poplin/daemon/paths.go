package daemon

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/planner"
	"github.com/poplin-net/poplin/cmd/poplin/report"
	"github.com/poplin-net/poplin/overlay/membership"
	"github.com/poplin-net/poplin/overlay/probe"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// largeReplyTimeout is how long each of the three tries of a full-size ping takes. The search
// for the MTU of a black hole loses about eight pings.
const largeReplyTimeout = 250 * time.Millisecond

// paths is the component that tests whether the overlay works.
type paths struct {
	prober *probe.Prober
	gossip *gossipAgent
}

func newPaths(gossip *gossipAgent, log *slog.Logger, changed func()) *paths {
	return &paths{probe.New(probe.Options{ReplyTimeout: largeReplyTimeout, Changed: changed, Log: log}), gossip}
}

// Run implements component.
func (ps *paths) Run(ctx context.Context) error { return ps.prober.Run(ctx) }

// Problems implements component.
func (ps *paths) Problems(snap report.Snapshot) []view.Problem {
	return append(ps.silentProblems(snap), ps.blackHoleProblems()...)
}

// Prepare implements preparer.
func (ps *paths) Prepare(in inputs, result planner.Result) {
	ps.prober.SetTargets(probeTargets(in.Inputs, result))
}

func (ps *paths) addPeers(in *planner.Inputs) {
	in.Members = ps.members(in.Revision.Config)
	in.Broken = ps.prober.Broken()
}

// members returns what this node knows about the others. One that gossip has lost
// is alive as long as it answers through the overlay, because then its pods are
// reachable, too.
func (ps *paths) members(c *schema.Config) membership.Snapshot {
	s := ps.gossip.snapshot()
	var failed, reachable []string
	for _, p := range s.Peers {
		if p.State == view.Failed {
			failed = append(failed, p.Name)
		}
	}
	ps.prober.SetSuspects(failed)
	for i := range s.Peers {
		p := &s.Peers[i]
		if p.State == view.Failed || p.Stopping {
			p.Health = record.Health{} // it is out of date, even if the node counts as alive
		}

		if p.State == view.Failed && ps.prober.Reachable(p.Name) {
			p.State = view.Alive
			if !p.OtherKey { // which is a problem of its own
				reachable = append(reachable, p.Name)
			}
		}
	}
	if len(reachable) > 0 {
		s.Problems = append(slices.Clip(s.Problems), view.Problem{
			Code: "gossip-lost", Subject: "peers",
			What:   fmt.Sprintf("gossip with %s is lost, but pods there are reachable", view.JoinNames(reachable)),
			Remedy: fmt.Sprintf("start the daemon there, or let port %d (TCP and UDP) through the firewalls on and between the nodes", c.Cluster.Gossip.Port),
		})
	}
	return s
}

// Describe implements describer. It adds the results of probes to the peers.
func (ps *paths) Describe(s *api.Status, _ report.Snapshot) {
	silent, sizes := ps.prober.Silent(), ps.prober.PathMTUs()
	members := ps.gossip.snapshot()
	for i, p := range s.Peers {
		s.Peers[i].Silent, s.Peers[i].PathMTU = slices.Contains(silent, p.Name), sizes[p.Name]
		if m := members.Peer(p.Name); m != nil && p.State == string(view.Alive) && !p.External {
			s.Peers[i].Stopped = m.Stopping || m.State == view.Failed
		}
	}
	s.InSync = s.InSync && len(silent) == 0
}

// silentProblems reports nodes that gossip finds alive and that do not answer
// through the overlay, by backend.
func (ps *paths) silentProblems(snap report.Snapshot) []view.Problem {
	nodes := map[string][]string{}
	remedies := map[string]string{}
	for _, name := range ps.prober.Silent() {
		p := snap.Result.View.Peer(name)
		if p == nil || slices.ContainsFunc(snap.LastRound.Pending, func(op reconciler.Op) bool { return op.Group == "peer "+name }) {
			continue // the round reports the cause
		}
		what := "the " + p.Backend.Kind + " routes"
		remedies[what] = "let packets from and to the pod ranges, also pings, through the firewalls on and between the nodes"
		if p.Backend.Port != 0 {
			what = fmt.Sprintf("the %s tunnel (port %d)", p.Backend.Kind, p.Backend.Port)
			remedies[what] = fmt.Sprintf("let UDP port %d, and pings from the pod ranges, through the firewalls on and between the nodes", p.Backend.Port)
		}
		nodes[what] = append(nodes[what], name)
	}
	var out []view.Problem
	for _, what := range slices.Sorted(maps.Keys(nodes)) {
		out = append(out, view.Problem{
			Code: codeOverlaySilent, Subject: "peers", Critical: true,
			What:   fmt.Sprintf("packets to %s through %s get no answer", view.JoinNames(nodes[what]), what),
			Remedy: remedies[what],
		})
	}
	return out
}

// probeTargets returns a path to probe for each peer that runs Poplin. It leads
// to the gateway address of the peer's subnet, which the peer itself has. Its
// size is the MTU of the first route there.
func probeTargets(in planner.Inputs, result planner.Result) []probe.Target {
	gateways := map[netip.Prefix]netip.Addr{}
	for _, s := range in.Revision.Config.Subnets {
		for i, p := range s.CIDRs {
			gateways[p] = s.Gateways[i]
		}
	}
	var out []probe.Target
	for _, p := range result.View.Peers {
		group := result.State.Group("peer " + p.Name)
		if planner.IsExternal(in.Revision.Config, p.Name) || group == nil {
			continue
		}
		for _, o := range group.Objects {
			r, ok := o.(object.Route)
			if !ok || r.MTU == 0 {
				continue
			}
			gateway, ok := gateways[r.Destination]
			if !ok {
				gateway = r.Destination.Addr().Next()
			}
			out = append(out, probe.Target{Node: p.Name, Address: gateway, Size: r.MTU})
			break
		}
	}
	return out
}

// blackHoleProblems reports path MTU black holes.
func (ps *paths) blackHoleProblems() []view.Problem {
	var out []view.Problem
	for _, l := range ps.prober.BlackHoles() {
		out = append(out, view.Problem{
			Code: "mtu-black-hole", Subject: "peer " + l.Node, Critical: true,
			What:   fmt.Sprintf("packets of %d bytes to %s are lost without an ICMP error; %d bytes arrive", l.Size, l.Node, l.PathMTU),
			Remedy: fmt.Sprintf("correct the MTU between the nodes, or set spec.overlay.mtu: %d in the Cluster", l.PathMTU),
		})
	}
	return out
}

package monitor

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/probe"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// largeReplyTimeout is how long each of the three tries of a full-size ping takes. The search
// for the MTU of a black hole waits for about seven lost pings.
const largeReplyTimeout = 250 * time.Millisecond

// Paths tests whether the overlay works.
type Paths struct {
	prober *probe.Prober
	gossip func() peerlist.Snapshot
	pauses *pauses
}

// PathOptions configure Paths.
type PathOptions struct {
	Node      string
	Gossip    func() peerlist.Snapshot
	LastRound func() round.Snapshot
	// Changed is called when a peer starts or stops answering, or its path has another MTU.
	Changed func()
	Log     *slog.Logger
}

// NewPaths returns Paths without peers.
func NewPaths(o PathOptions) *Paths {
	pods := func(t probe.Target) []netip.AddrPort { return probedPods(o.LastRound(), t) }
	prober := probe.New(probe.Options{Node: o.Node, ReplyTimeout: largeReplyTimeout, Changed: o.Changed, Pods: pods, Log: o.Log})
	return &Paths{prober, o.Gossip, &pauses{lastAnswer: prober.LastAnswer, expired: o.Changed}}
}

// SetIdle says whether the overlay carries no traffic.
func (ps *Paths) SetIdle(isIdle bool) { ps.prober.SetIdle(isIdle) }

// Run probes until ctx ends.
func (ps *Paths) Run(ctx context.Context) error { return ps.prober.Run(ctx) }

// Problems reports peers that do not answer, or no pings, and path MTU black holes.
func (ps *Paths) Problems(snap round.Snapshot) []record.Problem {
	out := append(ps.silentProblems(snap), blackHoleProblems(ps.prober.BlackHoles(), snap)...)

	if names := ps.prober.IgnoringPings(); len(names) > 0 {
		out = append(out, record.Problem{
			Code: "pings-ignored", Subject: "peers",
			What: fmt.Sprintf("the overlay to %s carries TCP, but pings get no answer, so the MTU of the path is not tested",
				record.JoinNames(names)),
			Remedy: "let pings from the pod ranges through the firewalls on and between the nodes, and set net.ipv4.icmp_echo_ignore_all=0",
		})
	}
	return out
}

// Prepare probes the peers of a round from now on.
func (ps *Paths) Prepare(in round.Inputs, result round.Result) {
	ps.prober.SetTargets(probeTargets(in, result))
}

// Ping reports whether a peer answers through the overlay of a round, to a small or to a full-size packet.
func (ps *Paths) Ping(ctx context.Context, snap round.Snapshot, peer string, fullSize bool) bool {
	for _, t := range probeTargets(snap.Inputs, snap.Result) {
		if !fullSize {
			t.Size = 0
		}
		if t.Node == peer && ps.prober.Ping(ctx, t.Address, t.Size) {
			return true
		}
	}
	return false
}

// AddPeers adds what gossip and the probes know about the other nodes.
func (ps *Paths) AddPeers(in *round.Inputs) {
	in.Members = ps.Members(in.Revision.Config)

	var reporting []string
	for i := range in.Members.Peers {
		if p := &in.Members.Peers[i]; p.State == record.Alive && !p.Reaches(in.Node) {
			reporting = append(reporting, p.Name)
		}
	}
	ps.prober.SetReported(reporting)

	in.Broken = ps.prober.Broken()
	in.Paused = ps.pauses.update(in.Members.Peers, in.Broken)
	in.PathMTUs = pathMTUs(ps.prober.BlackHoles())
}

// Members returns what this node knows about the others. One that gossip has lost
// is alive as long as it answers through the overlay, because then its pods are
// reachable, too. One whose daemon is stopped has failed if it does not: it cannot give its addresses up by itself.
func (ps *Paths) Members(c *schema.Config) peerlist.Snapshot {
	s := ps.gossip()
	var failed []string
	for _, p := range s.Peers {
		if p.State == record.Failed {
			failed = append(failed, p.Name)
		}
	}
	ps.prober.SetSuspects(failed)

	silent := ps.prober.Silent()
	s.Problems = slices.Clip(s.Problems)
	for i := range s.Peers {
		p := &s.Peers[i]
		if p.State == record.Failed || p.Stopping {
			p.Health = record.Health{} // it is out of date, even if the node counts as alive
		}

		if p.State == record.Failed && ps.prober.Reachable(p.Name) {
			p.State = record.Alive
			s.Problems = append(s.Problems, record.Problem{
				Code: "gossip-lost", Subject: "node " + p.Name, Unsure: p.OtherKey, // which is a problem of its own
				What: fmt.Sprintf("the daemon on %s does not answer, but pods there are reachable", p.Name),
				Remedy: fmt.Sprintf("start the daemon there, or let port %d (TCP and UDP) %s",
					c.Cluster.Gossip.Port, gossipWay(c.Cluster, p.Name)),
			})
		}

		if p.Stopping && slices.Contains(silent, p.Name) {
			p.State = record.Failed
			p.Stopping = false
		}
	}
	return s
}

// gossipWay says which firewalls must let gossip pass.
func gossipWay(c *schema.Cluster, peer string) string {
	if c.InnerGossip(peer).IsValid() {
		return fmt.Sprintf("from %s through the firewalls and routing rules of both hosts", schema.MeshRange())
	}
	return "through the firewalls on and between the nodes"
}

// Describe adds the results of probes to the peers.
func (ps *Paths) Describe(s *api.Status, _ round.Snapshot) {
	silent, sizes := ps.prober.Silent(), ps.prober.PathMTUs()
	members := ps.gossip()
	for i, p := range s.Peers {
		s.Peers[i].Silent = p.State == string(record.Alive) && slices.Contains(silent, p.Name)
		s.Peers[i].PathMTU = sizes[p.Name]
		s.InSync = s.InSync && !s.Peers[i].Silent

		if m := members.Peer(p.Name); m != nil && p.State == string(record.Alive) && !p.External {
			s.Peers[i].Stopped = m.Stopping || m.State == record.Failed
		}
	}
}

// silentProblems reports nodes that gossip finds alive and that do not answer
// through the overlay, by backend.
func (ps *Paths) silentProblems(snap round.Snapshot) []record.Problem {
	nodes := map[string][]string{}
	remedies := map[string]string{}
	for _, name := range ps.prober.Silent() {
		p := snap.Result.View.Peer(name)
		isPending := slices.ContainsFunc(snap.LastRound.Pending, func(op reconciler.Op) bool { return op.Group == "peer "+name })
		_, hasRoute := firstRoute(snap.Result, name)
		if p == nil || p.State == record.Failed || isPending || !hasRoute {
			continue // peer-failed or the round reports the cause
		}
		what := "the " + p.Backend.Kind + " routes"
		remedies[what] = "let packets from and to the pod ranges, also pings, through the firewalls on and between the nodes"
		if p.Backend.Port != 0 {
			what = fmt.Sprintf("the %s tunnel (port %d)", p.Backend.Kind, p.Backend.Port)
			remedies[what] = fmt.Sprintf("let UDP port %d through the firewalls on and between the nodes, "+
				"and the packets of the pod ranges through those on the nodes", p.Backend.Port)
		}
		if snap.Inputs.Revision.Config.Cluster.InnerGossip(name).IsValid() { // the tunnel has carried gossip, so its port is open
			remedies[what] = "if `poplin status peers` shows a path, let packets from the pod ranges, also pings, through the firewalls " +
				"of both hosts; otherwise check the line and the router at both ends"
		}
		if slices.Contains(snap.Result.View.Self.Relayed, name) {
			remedies["a relay"] = remedies[what]
			what = "a relay"
		}
		nodes[what] = append(nodes[what], name)
	}
	var out []record.Problem
	for _, what := range slices.Sorted(maps.Keys(nodes)) {
		out = append(out, record.Problem{
			Code: "overlay-silent", Subject: "peers",
			What:   fmt.Sprintf("packets to %s through %s get no answer", record.JoinNames(nodes[what]), what),
			Remedy: remedies[what],
		})
	}
	return out
}

// probeTargets returns a path to probe for each peer that runs Poplin. It leads
// to the gateway address of the peer's subnet, which the peer itself has. Its
// size is the MTU of the first route there, before that was lowered to fit a black hole.
func probeTargets(in round.Inputs, result round.Result) []probe.Target {
	gateways := map[netip.Prefix]netip.Addr{}
	for _, s := range in.Revision.Config.Subnets {
		for i, p := range s.CIDRs {
			gateways[p] = s.Gateways[i]
		}
	}
	var out []probe.Target
	for _, p := range result.View.Peers {
		if round.IsExternal(in.Revision.Config, p.Name) {
			continue
		}

		r, hasRoute := firstRoute(result, p.Name)
		if !hasRoute && (len(p.Subnets) == 0 || !hasPeerProblem(result, p.Name)) {
			continue
		}
		if !hasRoute { // its pods are out of reach, unless a route of another program leads there
			r = object.Route{Destination: p.Subnets[0], MTU: result.MTU}
		}

		gateway, ok := gateways[r.Destination]
		if !ok {
			gateway = r.Destination.Addr().Next()
		}
		out = append(out, probe.Target{
			Node: p.Name, Address: gateway, Size: max(r.MTU, result.FullMTUs[p.Name]),
			RefusedPort: in.Revision.Config.Cluster.Gossip.Port,
		})
	}
	return out
}

// firstRoute returns the first route of the overlay to a peer.
func firstRoute(result round.Result, peer string) (object.Route, bool) {
	if group := result.State.Group("peer " + peer); group != nil {
		for _, o := range group.Objects {
			if r, ok := o.(object.Route); ok && r.MTU != 0 {
				return r, true
			}
		}
	}
	return object.Route{}, false
}

// hasPeerProblem reports whether the desired state has a problem with a peer, such as the reason for a missing route.
func hasPeerProblem(result round.Result, peer string) bool {
	return slices.ContainsFunc(result.Problems, func(p record.Problem) bool { return p.Subject == "peer "+peer })
}

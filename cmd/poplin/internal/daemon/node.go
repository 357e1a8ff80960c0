package daemon

import (
	"context"
	"fmt"

	"github.com/poplin-net/poplin/cmd/poplin/internal/health/alerts"
	"github.com/poplin-net/poplin/cmd/poplin/internal/health/monitor"
	"github.com/poplin-net/poplin/cmd/poplin/internal/health/problems"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout/runner"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/containers"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/contract"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/lan"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/members/revocation"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/reconciler/wireguard"
	"github.com/poplin-net/poplin/schema"
)

// node has the parts that exist once there is a revision.
type node struct {
	*process
	targets targets
	docker  *containers.Docker
	engines *containers.Engines
	gaps    *monitor.RuleGaps

	// connect sets the fields below, so they are zero for --once.
	loop        *reconciler.Loop
	gossip      *gossipAgent
	backend     *overlayBackend
	live        liveCluster
	filters     *monitor.Filters
	dockerRules *containers.LostRules
	absences    *containers.Absences
	peerReasons *containers.PeerReasons
	subjects    connectedParts
	resolver    *resolver
	lan         *lan.Server
	alerts      *alerts.Alerts
	revocations *revocation.Enforcer
	components  []contract.Component
	problems    problems.List

	// The fields below belong to rounds. Others use them in loop.BetweenRounds.
	gatherer gatherer
	caches   caches
}

// caches keep the cost of a round in proportion to the change. They are all that a round remembers of its
// computations, so replacing them undoes the damage of a panic. The zero value is empty.
type caches struct {
	deferral runner.Deferral
	pods     containers.Pods
	compiler compile.Compiler
}

// openNode opens the targets for the current revision.
func openNode(p *process) (*node, error) {
	with := targetOptionsFor(p.documents.Current().Config.Cluster)
	with.store, with.spool = p.descriptors, p.saved.spool
	t, err := openTargets(p.o, with)
	if err != nil {
		return nil, err
	}
	t.wireguard = wireguard.New(wireguard.Options{
		Device: compile.WireGuardDevice, RelayDevice: object.RelayDevice, MeshRange: schema.MeshRange(), Keys: p.saved.keys, Log: p.o.Log,
	})

	if err := p.status.endpoints.load(p.saved.spool); err != nil {
		p.o.Log.Warn("it is not known which services have had endpoints", "error", err)
	}

	n := &node{process: p, targets: t}
	n.docker = containers.NewDocker(containers.DockerSocket, p.o.Log, n.kick)
	n.engines = newEngines(p.o, p.saved, t, n.docker)
	n.gatherer = gatherer{saved: p.saved, machine: thisHost{p.o, t, n.engines}, noDaemon: true}

	isFirstStart := p.saved.backends.Announced == nil && len(p.saved.addresses) == 0 // --once announces nothing
	n.gaps = monitor.NewRuleGaps(monitor.GapOptions{Kernel: t.nft, NextHop: t.linux.NextHop, RunDir: p.o.RunDir, Log: p.o.Log}, isFirstStart)

	n.engines.Refresh()
	n.engines.Bind()
	return n, nil
}

// run runs the rounds and the components until ctx ends.
func (n *node) run(ctx context.Context) error {
	defer n.gossip.Close()
	defer n.withdrawDNS(context.WithoutCancel(ctx))

	tasks := []task{n.runRounds}
	for _, c := range n.components {
		if c.Run != nil {
			tasks = append(tasks, c.Run)
		}
	}
	return runAll(ctx, tasks...)
}

// withdrawDNS ends the announcements for the DNS server for the LAN, after the last round. Unlike the addresses
// of Services, its own do not work without the daemon, and other nodes take them over.
func (n *node) withdrawDNS(ctx context.Context) {
	if err := n.targets.linux.Delete(ctx, lan.Announcements(n.status.snapshot())); err != nil {
		n.o.Log.Warn("the host still answers for the address of the DNS server for the LAN", "error", err)
	}
}

// applyOnce runs two rounds. The second adds the endpoints of pods that the first one created.
func (n *node) applyOnce(ctx context.Context) error {
	engine := reconciler.NewEngine(n.targets.inKernel()...)

	var round reconciler.Round
	for range 2 {
		round = engine.Converge(ctx, func(o reconciler.Observation) (reconciler.Desired, error) { return n.computeDesired(ctx, o) })
		n.finishRound(round)
		n.gaps.Finish(n.status.snapshot())
	}
	_ = n.gaps.Repair(ctx) // Problems has the error

	snap := n.status.snapshot()
	for _, p := range append(n.gaps.Problems(snap), snap.Result.Problems...) { // no status will show them
		n.o.Log.Warn("the node has a problem", "code", p.Code, "problem", p.What, "remedy", p.Remedy)
	}

	switch waiting := n.status.snapshot().Waiting; {
	case round.Err != nil:
		return round.Err
	case len(round.Conflicts) > 0:
		return fmt.Errorf("conflict: %s: %s", round.Conflicts[0].What, round.Conflicts[0].Remedy)
	case waiting != "":
		return fmt.Errorf("waiting for %s", waiting)
	}
	return nil
}

// kick requests a round.
func (n *node) kick() {
	if n.loop != nil {
		n.loop.Kick()
	}
}

func (n *node) close() {
	if err := n.targets.close(); err != nil {
		n.o.Log.Error("cannot close the connections to the kernel", "error", err)
	}
}

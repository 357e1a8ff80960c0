package daemon

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/containers"
	"github.com/poplin-net/poplin/cmd/poplin/internal/rollout"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/announce"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/health"
	"github.com/poplin-net/poplin/reconciler/listen"
	"github.com/poplin-net/poplin/reconciler/wireguard"
)

// node has the parts that exist once there is a revision.
type node struct {
	*process
	targets    targets
	engines    *engines
	docker     *dockerNetwork
	loop       *reconciler.Loop // nil for --once, like the next four
	gossip     *gossipAgent
	live       liveCluster
	components []component
	denials    *denialWatcher
	problems   problemCache

	// The fields below belong to rounds. Others use them in loop.BetweenRounds.
	gatherer gatherer
	compiler *compile.Compiler
}

// openNode opens the targets for the current revision.
func openNode(p *process) (*node, error) {
	with := targetOptionsFor(p.documents.Current().Config.Cluster)
	with.store = p.descriptors
	t, err := openTargets(p.o, with)
	if err != nil {
		return nil, err
	}
	t.wireguard = wireguard.New(wireguard.Options{Device: compile.WireGuardDevice, Keys: p.saved.keys, Log: p.o.Log})

	n := &node{process: p, targets: t, compiler: compile.New()}
	docker := containers.NewDocker(dockerSocket, p.o.Log, n.kick)
	n.engines = newEngines(p.o, p.saved, t, docker)
	n.docker = &dockerNetwork{source: docker, engines: n.engines, nft: t.nft, log: p.o.Log, kick: n.kick}
	n.gatherer = gatherer{o: p.o, targets: t, saved: p.saved, engines: n.engines, noDaemon: true}

	n.setContainerNamespaces(n.engines.Refresh())
	return n, nil
}

// connect adds the loop and the components of a running daemon.
func (n *node) connect(engine *reconciler.Engine) {
	n.loop = reconciler.NewLoop(engine, n.computeDesired, func(r reconciler.Round) {
		n.loop.BetweenRounds(func(*reconciler.Engine) { n.finishRound(r) })
	})

	o, t := n.o, n.targets
	backend := &overlayBackend{o: o, history: n.saved.backends, publicKey: n.saved.keys.Public(), kick: n.kick}
	n.gossip = &gossipAgent{o: o, kick: n.kick, restored: n.status.restoreOutcome}
	paths := newPaths(n.gossip, o.Log, n.kick)

	prober := health.New(health.Options{Enter: n.engines.enterOr(t.linux.Enter), Commands: o.ExecProbes, Log: o.Log})
	ready := openReadiness(o.StateDir, prober, o.Log)

	filters := &firewall{targets: t, log: o.Log}
	unserved := &unservedAddresses{process: n.process, firewall: filters, kick: n.kick}

	resolver := newResolver(o, n.descriptors)
	resolver.server.SetIdentifier(n.docker.source)

	checks := &checkRunner{
		status: &n.status, prober: paths.prober, gossip: n.gossip, dns: resolver.server,
		tick: cmp.Or(o.RolloutTick, time.Second), running: map[rollout.Check]*runningCheck{},
	}

	n.denials = newDenialWatcher(t.nft, o.Log)
	n.live = liveCluster{paths, ready, unserved}
	n.gatherer = gatherer{o: o, targets: t, saved: n.saved, engines: n.engines, cluster: n.live}

	// Status lists problems of one severity in this order, so causes come first.
	n.components = []component{
		n.host,
		filters,
		t,
		backend,
		&publisher{process: n.process, gossip: n.gossip, backend: backend},
		paths,
		&connectionTables{nft: t.nft, status: &n.status, log: o.Log},
		newAddressOwners(t.nft, o.Log),
		&forgedPackets{nft: t.nft, status: &n.status, log: o.Log},
		n.denials,
		&externalAccess{announcer: announce.New(announce.Options{Log: o.Log}), listeners: listen.New(o.Log)},
		unserved,
		resolver,
		&probes{readiness: ready, o: o, kick: n.kick},
		n.engines,
		n.docker,
		&pluginContainers{engines: n.engines, linux: t.linux, kick: n.kick, netns: map[string]bool{}},
		&rolloutDriver{process: n.process, gossip: n.gossip, checks: checks, kick: n.kick},
		&syncRelay{process: n.process, gossip: n.gossip, kick: n.kick, wake: make(chan struct{}, 1)},
	}
}

// run runs the rounds and the components until ctx ends.
func (n *node) run(ctx context.Context) error {
	defer n.gossip.Close()

	tasks := []task{n.runRounds}
	for _, c := range n.components {
		tasks = append(tasks, c.Run)
	}
	return runAll(ctx, tasks...)
}

// applyOnce runs two rounds. The second adds the endpoints of pods that the first one created.
func (n *node) applyOnce(ctx context.Context) error {
	engine := reconciler.NewEngine(n.targets.inKernel()...)

	var round reconciler.Round
	for range 2 {
		round = engine.Converge(ctx, func(o reconciler.Observation) (reconciler.Desired, error) { return n.computeDesired(ctx, o) })
		n.finishRound(round)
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

package daemon

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/health/alerts"
	"github.com/poplin-net/poplin/cmd/poplin/internal/health/monitor"
	"github.com/poplin-net/poplin/cmd/poplin/internal/health/monitor/traffic"
	"github.com/poplin-net/poplin/cmd/poplin/internal/health/problems"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/delivery"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfacts"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout/runner"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/containers"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/contract"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/lan"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/members/revocation"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/mesh"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/mesh/names"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/timescale"
)

// connect adds the loop and the components of a running daemon.
func (n *node) connect(wrap func(reconciler.Target) reconciler.Target, status func() api.Status) {
	all := lists.Map(n.targets.all(), wrap)

	n.loop = reconciler.NewLoop(reconciler.NewEngine(all...), n.computeDesired, func(r reconciler.Round) {
		n.loop.BetweenRounds(func(*reconciler.Engine) {
			n.revocations.AfterRound(r)
			n.finishRound(r)
		})
	})

	o, t := n.o, n.targets
	n.gossip = &gossipAgent{o: o, kick: n.kick, keys: n.saved.keys, restored: n.restore}
	n.backend = &overlayBackend{o: o, history: n.saved.backends, publicKey: n.saved.keys.Public(), kick: n.kick}
	n.filters = &monitor.Filters{NFT: t.nft, Linux: t.linux, Log: o.Log}
	n.dockerRules = containers.NewLostRules(t.forward, o.RunDir, o.Log)
	n.absences = &containers.Absences{Node: o.Node, Docker: n.docker}
	n.peerReasons = &containers.PeerReasons{Ask: n.gossip.ask, Current: n.currentRound}
	n.lan = lan.NewServer(n.descriptors, o.DNSRate, o.Log)
	n.gossip.answer = n.answerPeer
	n.alerts = alerts.New(alerts.Options{RunDir: o.RunDir, ConfigDir: o.ConfigDir, Status: status, Members: n.gossip.snapshot, Log: o.Log})

	n.revocations = revocation.New(revocation.Options{
		Node: o.Node, Documents: n.documents.Follower, Changes: n.documents.revocations, Saved: n.revoked,
		Targets: []reconciler.Target{wrap(t.wireguard), wrap(t.tunnel), wrap(t.nft)}, Spool: n.saved.spool, Log: o.Log,
		Gossip:         func() peerlist.Snapshot { return n.gossip.lastKnown(n.documents.Current()) },
		RestrictGossip: func() { n.gossip.restrict(n.documents.Current) },
	})

	n.live = liveCluster{
		paths: monitor.NewPaths(monitor.PathOptions{
			Node: o.Node, Gossip: n.gossip.snapshot, LastRound: n.status.snapshot, Changed: n.kick, Log: o.Log,
		}),
		mesh: mesh.New(t.wireguard, o.Log, n.kick),
		readiness: containers.OpenReadiness(containers.ReadinessOptions{
			Node: o.Node, StateDir: o.StateDir, ExecProbes: o.ExecProbes, Enter: n.engines.Enter, Kick: n.kick, Log: o.Log,
		}),
		unserved: &monitor.Unserved{
			Filters: n.filters, LastRound: n.status.snapshot, Held: n.documents.HeldConfig, OfDNS: n.lan.Unserved, Kick: n.kick, Log: o.Log,
		},
		departure: &monitor.Departure{LastRound: n.status.snapshot, Kick: n.kick, Log: o.Log},
	}
	n.subjects = n.parts.connect(n.forSubjects())
	n.live.subjects = n.subjects
	n.gatherer.cluster = n.live
	n.gatherer.noDaemon = false

	n.components = n.newComponents()
	for _, c := range n.components {
		if c.Problems != nil {
			n.problems.Sources = append(n.problems.Sources, problems.Source{Problems: c.Problems, Costly: c.Costly})
		}
	}
}

// forSubjects returns what the subjects of the list get from the node.
func (n *node) forSubjects() contract.Node {
	return contract.Node{
		LastRound: n.status.snapshot, Kick: n.kick, NFT: n.targets.nft, Metrics: n.metrics,
		Members: n.gossip.snapshot, Ask: n.gossip.ask, AnnounceDeployer: n.gossip.announceDeployer, HasHostFault: n.hasHostFault,
		Containers: contract.Containers{
			DockerSocket: containers.DockerSocket, Last: n.engines.Last, Enter: n.engines.Enter, Probed: n.live.readiness.Probed,
			Reprobe: n.live.readiness.Reprobe, Absent: n.absences.Of, Obstacle: n.dockerRules.Obstacle,
		},
		ServedView: func() view.View { return n.subjects.servedView() },
	}
}

func (n *node) newPublisher() *publisher {
	return &publisher{
		o: n.o, gossip: n.gossip, backend: n.backend, subjects: n.subjects, mesh: n.live.mesh,
		applied: n.status.appliedRevision, documents: n.documents.State, verdict: n.rollouts.Verdict, members: n.revocations.Published,
	}
}

func (n *node) newDifferences() *monitor.Differences {
	return &monitor.Differences{
		ConfigDir: n.o.ConfigDir, Release: n.o.Version, Documents: n.documents.State, Verdict: n.rollouts.Verdict, Members: n.gossip.snapshot,
	}
}

func (n *node) resolveNames(ctx context.Context) error {
	return n.saved.nodeNames.Run(ctx, names.Peers{Answers: n.live.mesh.AnswersDirectly, Sessions: n.targets.wireguard.Sessions}, n.kick)
}

func (n *node) runProbations(ctx context.Context) error {
	return n.rollouts.Run(ctx, runner.Node{
		Tick: timescale.Of(time.Second), Kick: n.kick, LastRound: n.roundForProbation, Applied: n.status.appliedRevision,
		Members: n.gossip.snapshot, PingGossip: n.gossip.ping, Upstreams: n.resolver.upstreams,
		PingOverlay: func(ctx context.Context, peer string, fullSize bool) bool {
			return n.live.paths.Ping(ctx, n.status.snapshot(), peer, fullSize)
		},
	})
}

// roundForProbation implements runner.Node.LastRound.
func (n *node) roundForProbation() runner.Round {
	snap := n.status.snapshot()
	last := runner.Round{Revision: snap.Inputs.Revision, View: snap.Result.View}

	switch {
	case snap.Waiting != "":
		last.Failure = "waiting for " + snap.Waiting
	case !snap.LastRound.Verified && snap.LastRound.Err != nil:
		last.Failure = round.FirstLines(snap.LastRound.Err)
	}
	return last
}

// restore passes on what the previous daemon has published.
func (n *node) restore(published record.Info) {
	n.status.restoreOutcome(published)
	n.subjects.restore(published)
}

// newComponents returns all components. Status lists problems of one severity in this order, so causes come first.
func (n *node) newComponents() []contract.Component {
	o, t := n.o, n.targets
	paths, readiness := n.live.paths, n.live.readiness

	publisher := n.newPublisher()
	disk := monitor.Disk{Spool: n.saved.spool, StateDir: o.StateDir}
	tables := &monitor.ConnectionTables{NFT: t.nft, LastRound: n.status.snapshot, Log: o.Log}
	owners := monitor.NewAddressOwners(t.nft, o.Log)
	twins := &mesh.Twins{Solicit: hostfacts.SolicitNeighbour, LastRound: n.status.snapshot}

	outside := newExternalAccess(o.Log)
	resolver := newResolver(o, n.descriptors)
	resolver.server.SetIdentifier(n.docker)
	n.resolver, resolver.kick = resolver, n.kick

	relay := delivery.NewRelay(delivery.Options{
		ConfigDir: o.ConfigDir, Documents: n.documents.Follower, Members: n.gossip.snapshot, Kick: n.kick, Log: o.Log,
	})

	host := []contract.Component{
		{Prepare: n.host.Prepare, Problems: n.host.Problems, Costly: true},
		{Run: disk.Run, Problems: disk.Problems},
		{Problems: n.filters.Problems, Describe: n.filters.Describe},
		{Problems: n.dockerRules.Problems},
		{Run: t.Run, Prepare: prepareForTunnels, Problems: t.Problems, Describe: t.Describe},
		{Finish: n.backend.Finish},
		{Run: n.resolveNames, Prepare: n.saved.nodeNames.Prepare, Problems: n.saved.nodeNames.Problems},
		{Prepare: publisher.Prepare, Finish: publisher.Finish, Problems: publisher.Problems},
	}
	network := []contract.Component{
		{Run: paths.Run, Prepare: paths.Prepare, Problems: paths.Problems, Describe: paths.Describe},
		n.trafficComponent(),
		{Run: tables.Run, Problems: tables.Problems, Costly: true},
		{Run: owners.Run, Finish: owners.Finish, Problems: owners.Problems},
	}
	services := []contract.Component{
		{Run: outside.Run, Finish: outside.Finish, Problems: outside.Problems},
		{Run: n.live.unserved.Run, Problems: n.live.unserved.Problems},
		{Problems: n.live.departure.Problems},
		{Run: resolver.Run, Prepare: resolver.Prepare, Finish: resolver.Finish, Problems: resolver.Problems, Describe: resolver.Describe},
		n.lan.Component(), // it adds to the resolver's status
		{Run: readiness.Run, Problems: readiness.Problems, Costly: true, Answer: n.peerReasons.Answer},
	}
	cluster := []contract.Component{
		{Run: n.runProbations, Finish: func(round.Snapshot) { n.rollouts.Finish() }},
		{Prepare: n.metricsPort.Prepare, Problems: n.metricsPort.Problems}, // it runs before there is a revision
		{Run: n.revocations.Run}, // status asks it also before the first round
		{Run: relay.Run, Prepare: func(round.Inputs, round.Result) { relay.Wake() }},
		{Problems: n.newDifferences().Problems},
	}

	return slices.Concat(
		host,
		n.subjects.components(contract.Host),
		n.live.mesh.Components(twins, mesh.ClientSessions{Devices: t.wireguard}),
		network,
		n.ruleComponents(),
		n.subjects.components(contract.Rules),
		services,
		n.subjects.components(contract.Workloads),
		[]contract.Component{n.alertsComponent()},
		n.engines.Components(containers.NewDockerNetwork(n.engines, t.nft, n.kick), n.absences, n.kick),
		cluster,
	)
}

// ruleComponents keep the node's rules in force through reloads and boots, and report what the rules count.
func (n *node) ruleComponents() []contract.Component {
	tables, log := n.targets.nft, n.o.Log

	saved := monitor.NewSavedTables(tables, monitor.NFTablesFiles(), log)
	guard := &guardSaver{spool: n.saved.spool, log: log}
	routed := &monitor.RoutedBridges{NFT: tables}
	forged := &monitor.ForgedPackets{NFT: tables, LastRound: n.status.snapshot, Log: log}

	return []contract.Component{
		{Run: n.gaps.Run, Finish: n.gaps.Finish, Problems: n.gaps.Problems},
		{Run: saved.Run, Problems: saved.Problems},
		{Finish: guard.Finish},
		{Problems: routed.Problems, Costly: true},
		{Run: forged.Run, Describe: forged.Describe},
	}
}

func (n *node) trafficComponent() contract.Component {
	watcher := traffic.New(n.live.setIdle, n.o.Log)
	return contract.Component{Run: watcher.Run, Prepare: watcher.Prepare}
}

func (n *node) alertsComponent() contract.Component {
	list := func(context.Context, round.Snapshot) any { return n.alerts.List() }
	return contract.Component{Run: n.alerts.Run, Problems: n.alerts.Problems, Reports: map[string]contract.Report{"alerts": list}}
}

// task runs until the context ends.
type task func(context.Context) error

// runAll runs tasks until ctx ends or one of them fails, and returns the error of that task.
func runAll(ctx context.Context, tasks ...task) error {
	g, ctx := errgroup.WithContext(ctx)
	for _, run := range tasks {
		g.Go(func() error {
			if err := run(ctx); ctx.Err() == nil {
				return err
			}
			return nil
		})
	}
	return g.Wait()
}

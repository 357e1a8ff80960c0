package daemon

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/user"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/kernel"
	"github.com/poplin-net/poplin/cmd/internal/panics"
	"github.com/poplin-net/poplin/cmd/internal/supervisor"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/health/metrics"
	"github.com/poplin-net/poplin/cmd/poplin/internal/health/monitor"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout/runner"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/containers"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/contract"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/members/nodekeys"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/members/revocation"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/scraping"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/schema/wake"
)

var (
	errNoRevision    = errors.New("the node has no valid revision yet")
	errNoGossip      = errors.New("gossip has not started yet")
	errNotConfigured = errors.New("the node is not configured yet")
)

// Daemon runs Poplin on one node.
type Daemon struct {
	*process
	started  time.Time
	release  kernel.Release
	attacher *containers.Attacher
	planning sync.Mutex // one plan at a time, because each takes as much memory as a start
	summary  atomic.Pointer[roundSummary]
	// node is nil until there is a revision: the targets need the name of its cluster.
	node atomic.Pointer[node]
	// wrapTarget returns its argument, except in tests that make operations fail.
	wrapTarget func(reconciler.Target) reconciler.Target
}

// process has the parts that exist from the start, also without documents.
type process struct {
	o           Options
	documents   *documents
	saved       *savedState
	host        *hostCheck
	parts       parts
	rollouts    *runner.Runner
	revoked     revocation.Saved
	nodeKey     nodekeys.Keeper
	status      statusRecorder
	notifier    supervisor.Notifier
	descriptors *supervisor.Descriptors
	metrics     *metrics.Metrics
	metricsPort *scraping.Port
}

// New returns a Daemon that continues from the state directory. Run starts it.
func New(o Options) (*Daemon, error) {
	if err := os.MkdirAll(o.StateDir, 0o700); err != nil {
		return nil, fmt.Errorf("state directory: %w", err)
	}
	saved, err := loadState(o)
	if err != nil {
		return nil, err
	}

	d := &Daemon{
		process: &process{o: o, saved: saved, host: &hostCheck{o: o}, descriptors: supervisor.OpenDescriptors(o.Log)},
		started: time.Now(), wrapTarget: func(t reconciler.Target) reconciler.Target { return t },
		release: kernel.Running(),
	}
	d.documents = newDocuments(o, d.kick, d.notifier.Ready)
	d.rollouts = runner.New(runner.Options{
		Node: o.Node, StateDir: o.StateDir, ConfigDir: o.ConfigDir, Documents: d.documents.Follower, Wake: d.documents.changes, Log: o.Log,
	})
	d.nodeKey = nodekeys.Keeper{
		Node: o.Node, StateDir: o.StateDir, Keys: saved.keys, Kick: d.kick, Log: o.Log,
		Revoked: func() rollout.Revocations { return d.documents.Progress().Revoked },
	}
	d.parts = openParts(contract.Process{
		Node: o.Node, StateDir: o.StateDir, RunDir: o.RunDir, ConfigDir: o.ConfigDir, IsFounder: o.Bootstrap,
		Spool: saved.spool, Documents: d.documents.Follower, Log: o.Log,
		Servers: func() []hostfit.Server { return d.rollouts.Protected() }, Verdict: d.rollouts.Verdict,
	})
	d.documents.SetHostCheck(d.newHostCheck().Check)
	d.attacher = d.newAttacher()
	d.metrics = metrics.New(d.readMetrics)
	d.metricsPort = scraping.NewPort(scraping.Options{Address: o.MetricsAddress, Metrics: d.metrics, Discovery: d.Discovery(), Log: o.Log})
	return d, nil
}

// Run runs the daemon until ctx ends. It leaves the kernel's links, routes and
// rules in place.
func (d *Daemon) Run(ctx context.Context) error {
	listener, err := api.Listen(d.o.RunDir, groupID("poplin"))
	if err != nil {
		return err
	}

	// Only now is it certain that no other daemon uses the state directory.
	if err := migrateState(d.o); err != nil {
		return errors.Join(err, listener.Close())
	}
	d.documents.deferCollection()
	d.documents.Restore()
	if err := d.rollouts.Restore(); err != nil {
		return errors.Join(err, listener.Close())
	}
	if d.revoked, err = revocation.Restore(d.o.Node, d.documents.Follower, d.saved.spool); err != nil {
		d.o.Log.Warn("the list of recent revocations is lost", "error", err)
	}
	defer d.documents.Save()

	return runAll(ctx, append(d.parts.tasks(), d.documents.Run, d.runNode, d.metricsPort.Run,
		func(ctx context.Context) error { return api.Serve(ctx, listener, d) },
		func(ctx context.Context) error { return d.notifier.Run(ctx, d.checkAlive) })...)
}

// runNode waits for a revision, and then runs the node.
func (d *Daemon) runNode(ctx context.Context) error {
	for d.documents.Current() == nil {
		if !wake.Wait(ctx, d.documents.changes) {
			return nil
		}
	}

	n, err := openNode(d.process)
	if err != nil {
		return d.release.Explain(err)
	}
	defer n.close()

	n.connect(d.wrapTarget, func() api.Status { return d.readStatus(statusBrief) })
	d.node.Store(n)

	health := monitor.Health{
		Status: d.pollProblems, Rounds: func() int { return d.status.snapshot().Rounds },
		Alerting: n.alerts.Publish, Announce: n.gossip.announceHealth, Log: d.o.Log,
	}
	return d.release.Explain(runAll(ctx, n.run, health.Run))
}

// Once applies the documents without gossip and returns. It needs pinned subnets
// and a roster.
func (d *Daemon) Once(ctx context.Context) error {
	next, err := readRevision(d.o.ConfigDir)
	if err != nil {
		return err
	}
	if err := migrateState(d.o); err != nil {
		return err
	}
	d.documents.SetCurrent(next)

	for _, p := range d.host.check(next.Config) {
		d.o.Log.Warn("the documents do not fit this host", "problem", p.What, "remedy", p.Remedy)
	}

	n, err := openNode(d.process)
	if err != nil {
		return d.release.Explain(err)
	}
	defer n.close()
	defer d.parts.close()

	return errors.Join(d.parts.once(ctx), d.release.Explain(n.applyOnce(ctx)), d.saved.spool.Flush())
}

// checkAlive returns unless a round hangs, or a part of the daemon whose status it reads.
func (d *Daemon) checkAlive() {
	if n := d.node.Load(); n != nil {
		n.loop.BetweenRounds(func(*reconciler.Engine) {})
	}
	if err := panics.Catch(func() error { d.Status(); return nil }); err != nil {
		d.o.Log.Error("cannot read the status", "error", err)
	}
}

// kick requests a round.
func (d *Daemon) kick() {
	if n := d.node.Load(); n != nil {
		n.kick()
	}
}

// migrateState migrates the state directory. It fails only for the state of a newer
// release: older files can be read as they are, for example on a full disk.
func migrateState(o Options) error {
	err := durable.Migrate(o.StateDir)
	if err != nil && !errors.Is(err, durable.ErrNewer) {
		o.Log.Warn("the state directory keeps its old layout for now", "error", err)
		return nil
	}
	return err
}

// groupID returns the ID of a group, or -1 if it does not exist.
func groupID(name string) int {
	g, err := user.LookupGroup(name)
	if err != nil {
		return -1
	}
	id, err := strconv.Atoi(g.Gid)
	if err != nil {
		return -1
	}
	return id
}

package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"os/signal"
	"os/user"
	"runtime"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/panics"
	"github.com/poplin-net/poplin/cmd/poplin/metrics"
	"github.com/poplin-net/poplin/cmd/poplin/planner"
	"github.com/poplin-net/poplin/cmd/poplin/revision"
	"github.com/poplin-net/poplin/cmd/poplin/supervisor"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/overlay/probe"
	"github.com/poplin-net/poplin/overlay/udp"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/announce"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/health"
	"github.com/poplin-net/poplin/reconciler/linux"
	"github.com/poplin-net/poplin/reconciler/listen"
	"github.com/poplin-net/poplin/reconciler/nft"
	"github.com/poplin-net/poplin/reconciler/tunnel"
	"github.com/poplin-net/poplin/reconciler/wake"
	"github.com/poplin-net/poplin/reconciler/wireguard"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/source"
)

var (
	errNoGossip      = errors.New("gossip has not started yet")
	errNotConfigured = errors.New("the node is not configured yet")
	errNoSubnet      = errors.New("the node has no subnet yet; `poplin status` says why")
)

// Daemon runs Poplin on one node.
type Daemon struct {
	o       Options
	log     *slog.Logger
	started time.Time

	documents       *revision.Follower
	watcher         *source.Watcher
	membership      *gossipAgent
	addresses       map[schema.Name][]netip.Addr // of this node's pods, as saved in the state directory
	pathProber      *probe.Prober
	keys            *wireguard.Keys
	devicePublicKey string          // WireGuard public key that the device uses; for the loop's goroutine only
	backends        *backendHistory // for the loop's goroutine only, like expiryTimer
	expiryTimer     *time.Timer     // fires when the next former backend expires
	dnsHistory      dnsHistory      // for the loop's goroutine only
	readiness       *readiness
	external        externalAccess
	resolver        *resolver
	containers      *containers
	attached        *attached
	runtimePods     planner.RuntimePods // for the loop's goroutine only
	status          statusRecorder
	notifier        supervisor.Notifier
	descriptors     *supervisor.Descriptors
	firewall        firewallCache
	metrics         *metrics.Metrics

	// accepted is closed once the node has a revision. The targets need its
	// cluster name.
	accepted     chan struct{}
	acceptedOnce sync.Once

	// targets is set before the loop runs.
	targets      targets
	loop         atomic.Pointer[reconciler.Loop]
	compiler     *compile.Compiler // for the loop's goroutine; Plan forks it between rounds
	podsUp       map[string]bool   // namespaces of pods that were up after the last round
	links        *reconciler.Share // links of the observed state
	deferredWork chan struct{}     // signals that a round left work for tidy
}

// targets are the reconciler's targets, which observe and change objects.
type targets struct {
	linux     *linux.Target
	nft       *nft.Target
	tunnel    *tunnel.Target
	wireguard *wireguard.Target
}

// names returns the names of the targets in metrics.
func (t targets) names() map[reconciler.Target]string {
	return map[reconciler.Target]string{t.linux: "linux", t.nft: "nftables", t.tunnel: "tunnel", t.wireguard: "wireguard"}
}

// New returns a Daemon that continues from the state directory. Run starts it.
func New(o Options) (*Daemon, error) {
	if err := os.MkdirAll(o.StateDir, 0o700); err != nil {
		return nil, fmt.Errorf("state directory: %w", err)
	}
	docs := revision.NewFollower(o.Log, o.StateDir)
	// An unreadable file is an error: without it, pods would get new addresses.
	var addresses map[schema.Name][]netip.Addr
	if err := durable.Load(o.StateDir, durable.Addresses, &addresses); err != nil {
		return nil, err
	}
	backends, err := openBackendHistory(o.StateDir)
	if err != nil {
		return nil, err
	}
	keys, err := wireguard.OpenKeys(o.StateDir)
	if err != nil {
		return nil, err
	}
	dnsHistory, err := loadDNSHistory(o.StateDir)
	if err != nil {
		o.Log.Warn("former addresses of the DNS server are unknown", "error", err)
	}
	d := &Daemon{
		keys:            keys,
		devicePublicKey: keys.Public(),
		backends:        backends,
		dnsHistory:      dnsHistory,
		o:               o, log: o.Log, started: time.Now(), documents: docs, addresses: addresses,
		watcher:  source.New(source.Options{Root: o.ConfigDir, Quiet: o.SourceQuiet, Mode: o.SourceMode, Log: o.Log}),
		accepted: make(chan struct{}), compiler: compile.New(), deferredWork: make(chan struct{}, 1),
		links: reconciler.NewShare(reconciler.KindLink),
	}
	if d.attached, err = openAttached(o.StateDir); err != nil {
		return nil, err
	}
	d.membership = &gossipAgent{o: o, kick: d.kick}
	d.pathProber = probe.New(probe.Options{Changed: d.kick, Log: o.Log})
	prober := health.New(health.Options{
		Enter: d.enter, Commands: o.ExecProbes, Log: o.Log,
	})
	d.external = externalAccess{announcer: announce.New(announce.Options{Log: o.Log}), listeners: listen.New(o.Log)}
	d.descriptors = supervisor.OpenDescriptors(o.Log)
	d.resolver = newResolver(o, d.descriptors)
	d.metrics = metrics.New(d.readMetrics)
	d.containers = newContainers(o, d.kick)
	d.readiness = openReadiness(o.StateDir, prober, o.Log)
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
	d.documents.Restore()
	d.signalAccepted()
	if os.Getenv("GOMAXPROCS") == "" { // the operator's setting takes precedence
		runtime.GOMAXPROCS(runtime.NumCPU() + udp.Threads + 1)
	}
	err = runAll(ctx, map[string]task{
		"socket":          func(ctx context.Context) error { return api.Serve(ctx, listener, d) },
		"source":          d.watcher.Run,
		"documents":       d.watchDocuments,
		"tidying":         d.tidy,
		"reconciler":      d.reconcile,
		"service manager": func(ctx context.Context) error { return d.notifier.Run(ctx, d.checkAlive) },
		"metrics":         d.serveMetrics,
		"hangup":          d.reloadOnHangup,
		"forged packets":  d.watchForged,
	})
	d.membership.Close()
	d.documents.Save()
	return err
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

// checkAlive returns unless a round hangs, or a part of the daemon whose status it reads.
func (d *Daemon) checkAlive() {
	if loop := d.loop.Load(); loop != nil {
		loop.BetweenRounds(func(*reconciler.Engine) {})
	}
	if err := panics.Catch(func() error { d.Status(); return nil }); err != nil {
		d.log.Error("cannot read the status", "error", err)
	}
}

// task runs until the context ends.
type task func(context.Context) error

// runAll runs tasks until the context ends or one of them fails. It returns the
// error of that task, prefixed with the task's name.
func runAll(ctx context.Context, tasks map[string]task) error {
	g, ctx := errgroup.WithContext(ctx)
	for name, run := range tasks {
		g.Go(func() error {
			if err := run(ctx); err != nil && ctx.Err() == nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			return nil
		})
	}
	return g.Wait()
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

// watchDocuments offers each snapshot of the synced directory to the follower,
// and starts a round if that changes anything.
func (d *Daemon) watchDocuments(ctx context.Context) error {
	for wake.Wait(ctx, d.watcher.Changes()) {
		s := d.watcher.Latest()
		changed := d.documents.Offer(s)
		d.signalAccepted()
		if changed {
			d.kick()
		}
		if d.documents.Current() == nil {
			d.notifier.Ready("waiting for " + d.documents.State().Waiting())
		}
	}
	return nil
}

// reloadOnHangup calls Reload on SIGHUP.
func (d *Daemon) reloadOnHangup(ctx context.Context) error {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGHUP)
	defer signal.Stop(signals)
	for wake.Wait(ctx, signals) {
		if err := d.Reload(ctx); err != nil {
			return err
		}
	}
	return nil
}

// signalAccepted lets the reconciler start once there is a revision.
func (d *Daemon) signalAccepted() {
	if d.documents.Current() != nil {
		d.acceptedOnce.Do(func() { close(d.accepted) })
	}
}

func (d *Daemon) kick() {
	if loop := d.loop.Load(); loop != nil {
		loop.Kick()
	}
}

// kickOnChange returns a task that requests a round for every value from changes.
func (d *Daemon) kickOnChange(changes <-chan struct{}) func(context.Context) error {
	return func(ctx context.Context) error {
		for wake.Wait(ctx, changes) {
			d.kick()
		}
		return nil
	}
}

// reconcile runs the reconciler's loop once the node has a revision.
func (d *Daemon) reconcile(ctx context.Context) error {
	if !wake.Wait(ctx, d.accepted) {
		return nil
	}
	if err := d.open(); err != nil {
		return err
	}
	defer d.close()
	engine := reconciler.NewEngine(d.targets.linux, d.targets.tunnel, d.targets.wireguard, d.targets.nft)
	loop := reconciler.NewLoop(engine, d.computeDesired, d.finishRound)
	d.loop.Store(loop)
	prober := d.readiness.prober
	return runAll(ctx, map[string]task{
		"loop": d.runRounds, "linux": d.targets.linux.Run, "nftables": d.targets.nft.Run, "paths": d.pathProber.Run,
		"readiness": prober.Run, "changes of readiness": d.kickOnChange(prober.Changes()),
		"announcements": d.external.announcer.Run, "listeners": d.external.listeners.Run, "DNS": d.resolver.run,
		"connection tracking": d.watchConntrack, "Docker": d.containers.docker.Run, "Docker's policy": d.watchDockerPolicy,
	})
}

func (d *Daemon) open() error {
	var err error
	d.targets, err = openTargets(d.o, d.documents.Current().Config.Cluster.Meta.Name.Name, d.descriptors, false)
	if err == nil {
		d.targets.wireguard = wireguard.New(wireguard.Options{Device: compile.WireGuardDevice, Keys: d.keys, Log: d.log})
	}
	return err
}

// openTargets opens the targets of a cluster's node. store may be nil if no tunnel is started.
func openTargets(o Options, cluster string, store listen.Store, readOnly bool) (targets, error) {
	var t targets
	var err error
	t.linux, err = linux.New(linux.Options{
		Cluster: cluster, StateDir: o.StateDir, MountNS: o.MountNS, ReadOnly: readOnly, Log: o.Log,
	})
	if err != nil {
		return t, err
	}
	t.nft, err = nft.New(nft.Options{Log: o.Log})
	if err != nil {
		return t, errors.Join(err, t.linux.Close())
	}
	t.tunnel = tunnel.New(tunnel.Options{
		OpenDevice: udp.OpenDevice, Listen: udp.Listen, Offloads: o.Offloads, Store: store, Log: o.Log,
	})
	return t, nil
}

func (d *Daemon) close() {
	if err := d.targets.close(); err != nil {
		d.log.Error("cannot close the connections to the kernel", "error", err)
	}
}

func (t targets) close() error {
	err := errors.Join(t.tunnel.Close(), t.nft.Close(), t.linux.Close())
	if t.wireguard != nil {
		err = errors.Join(err, t.wireguard.Close())
	}
	return err
}

// Package firewall is the daemon's part of spec.firewall: it keeps the table of the host up to date, and says what is open.
//
//	subject.go          all that the daemon knows of this package
//	firewall.go         the loop that follows the documents and the host
//	saved.go            the rules for the next boot, and what a restart must not forget
//	kernel.go           the state of the table
//	connections.go      who is connected now
//	cut.go              connections that began while the table was missing, or whose client has lost its access
//	restore.go          the commands that work without a daemon
//	newcomer.go         what the Node of a new host needs, and its mode until it has one
//	problems.go         what status reports
//	ports.go, survey.go what is open on this node, and on all
//	denials.go          who was denied, or would have been
//	plan.go, explain.go who loses access by a revision, and the verdict on one packet
//	access/             the pure evaluation that all of these share
//	host/, table/       read the host, and write the kernel's table
//	rules/, view/       see package subjects
//
// The table is no target of the reconciler. It must exist before the host has an address, and a revert or the switch file
// must reach it while rounds fail.
package firewall

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfacts"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/contract"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/access"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/host"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/wake"
)

const (
	// switchFile in the state directory switches the firewall off, whatever the documents say.
	switchFile = "firewall.off"

	// pollInterval is how often the host is read while the firewall is on. The kernel has no events for listeners.
	pollInterval = 5 * time.Second
	// sourceInterval is how often the name of the documents' source is resolved.
	sourceInterval = 5 * time.Minute
)

// Firewall follows spec.firewall on one host. It is safe for concurrent use.
type Firewall struct {
	o      contract.Process
	reader host.Reader
	wake   chan struct{}
	// isDamaged says that another program has changed the table.
	isDamaged atomic.Bool

	mu    sync.Mutex
	state saved
	// compiled has the inputs of the last compilation, and its result.
	compiled compilation
	kernel   kernel
	err      error // of the last Sync
	reopened rollback
	// isPolling says that Run calls Sync again without a signal.
	isPolling bool

	// written is the content of the state file, or nil if that is unknown. loginsRead is the time of state.Logins.
	written    *saved
	loginsRead time.Time

	// containerPorts are those that the last round has published for containers. They have no socket.
	containerPorts []schema.Ports
}

// compilation has the rules of the running revision, and those of the confirmed one.
type compilation struct {
	revision           *revision.Revision
	host               hostfit.Access
	running, confirmed access.Ruleset
}

// New returns a Firewall that continues from the state directory. It changes nothing.
func New(o contract.Process) *Firewall {
	f := &Firewall{o: o, wake: make(chan struct{}, 1)}

	var err error
	if f.state, err = loadSaved(o.Spool); err != nil {
		o.Log.Warn("saved rules of the firewall are lost", "error", err)
	} else {
		f.written = new(f.state)
	}

	f.kernel.rules = f.state.Rules
	return f
}

// Notice is told the netlink port of each change of the table.
func (f *Firewall) Notice(port uint32) {
	if !f.kernel.IsOwn(port) {
		f.isDamaged.Store(true)
		wake.Signal(f.wake)
	}
}

// Run keeps the table up to date until ctx ends, also without a revision. The table stays after that.
func (f *Firewall) Run(ctx context.Context) error {
	defer f.Close()

	var resolved time.Time
	watch := sync.OnceFunc(func() { go f.watchBridges(ctx) })

	for {
		_ = f.Sync(ctx) // Problems has the error
		isOn := f.decidePolls()

		var poll <-chan time.Time
		if isOn {
			poll = wake.NextTick(pollInterval)
			watch()
		}
		if isOn && time.Since(resolved) >= sourceInterval {
			resolved = time.Now()
			go f.learnSource() // a slow nameserver must not delay a repair
		}

		select {
		case <-ctx.Done():
			return nil
		case <-f.wake:
		case <-poll:
		}
	}
}

// watchBridges updates the table before the first container of a new bridge has started. If events are lost, the polls catch up.
func (f *Firewall) watchBridges(ctx context.Context) {
	for {
		err := hostfacts.WatchBridges(ctx, func() { wake.Signal(f.wake) })
		if !wake.Wait(ctx, time.After(pollInterval)) {
			return
		}
		f.o.Log.Debug("watching the bridges again", "error", err)
	}
}

// Close releases the table, so that another process can own it.
func (f *Firewall) Close() {
	f.mu.Lock()
	defer f.mu.Unlock()

	_ = f.kernel.Close() // nothing is left to send
}

// decidePolls tells Run whether to poll, and notes that.
func (f *Firewall) decidePolls() bool {
	f.mu.Lock()
	defer f.mu.Unlock()

	f.isPolling = f.needsPolls()
	return f.isPolling
}

// beginPolls wakes Run if it does not poll, but should. The caller holds f.mu.
func (f *Firewall) beginPolls() {
	if !f.isPolling && f.needsPolls() {
		wake.Signal(f.wake)
	}
}

// needsPolls reports whether the firewall is on, or has work left. The caller holds f.mu.
func (f *Firewall) needsPolls() bool {
	return f.compiled.running.IsOn() || f.state.Rules.IsOn() || len(f.state.Logins) > 0 || f.err != nil
}

// Prepare implements contract.Component.Prepare. It updates the table before the round, so that a node which is in sync has its rules.
func (f *Firewall) Prepare(in round.Inputs, result round.Result) {
	f.mu.Lock()
	learned := learnedFrom(in, result, f.state.Learned)
	subnets := peerSubnets(result)
	isChanged := !reflect.DeepEqual(learned, f.state.Learned) || !slices.Equal(subnets, f.state.pods.PeerSubnets)

	f.state.Learned = learned
	f.state.pods.PeerSubnets = subnets
	f.containerPorts = lists.Map(containerUses(in), func(u use) schema.Ports { return u.port })
	f.mu.Unlock()

	f.follow(isChanged)
}

// Finish implements contract.Component.Finish. It follows a revision also if its round has failed before Prepare.
func (f *Firewall) Finish(round.Snapshot) { f.follow(false) }

func (f *Firewall) follow(isHostChanged bool) {
	running := f.o.Documents.Current()

	f.mu.Lock()
	isChanged := isHostChanged || running != f.compiled.revision
	f.mu.Unlock()

	if isChanged {
		_ = f.Sync(context.Background()) // Problems has the error
	}
}

// Sync makes the table match the running revision or, without one, the saved rules.
func (f *Firewall) Sync(ctx context.Context) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	defer f.beginPolls()

	running := f.o.Documents.Current()
	readErr := f.compile(ctx, running)

	wanted := f.compiled.running
	switch {
	case f.isSwitchedOff():
		wanted = access.Ruleset{}
	case running == nil && !wanted.IsOn(): // the state may be lost, and only documents can say that a table must go
		return nil
	}

	err := errors.Join(readErr, f.apply(ctx, wanted), f.save())
	if err != nil && f.err == nil {
		f.o.Log.Error("cannot update the firewall", "error", err)
	}

	f.err = err
	return err
}

// compile updates f.compiled. With the mode off it does not read the host.
func (f *Firewall) compile(ctx context.Context, r *revision.Revision) error {
	if r == nil {
		f.compiled = compilation{running: f.state.Rules, confirmed: f.state.Rules}
		return nil
	}

	confirmed := cmp.Or(r.Fallback, r.Config)
	if !IsUsed(f.o.Node, r.Config, confirmed) {
		f.compiled = compilation{revision: r}
		return nil
	}

	h, err := f.readHost()
	if err != nil && f.compiled.host.Node != "" { // a part of the host would close ports that are in use
		h = f.compiled.host
	}
	if r == f.compiled.revision && reflect.DeepEqual(h, f.compiled.host) {
		return err
	}

	f.keepLogins(ctx, confirmed, h)
	h.KeptLogins = f.state.pods.KeptLogins

	f.compiled = compilation{revision: r, host: h, running: f.rulesOf(r.Config, r.Fallback, h)}
	f.compiled.confirmed = f.compiled.running
	if r.Fallback != nil {
		f.compiled.confirmed = f.rulesOf(confirmed, nil, h)
	}
	return err
}

// IsUsed reports whether one of some revisions gives a node a firewall. They may be nil.
func IsUsed(node string, revisions ...*schema.Config) bool {
	return slices.ContainsFunc(revisions, func(c *schema.Config) bool { return access.ModeOf(c, node) != schema.FirewallOff })
}

// switchPath returns the path of the file that switches the firewall off.
func (f *Firewall) switchPath() string { return filepath.Join(f.o.StateDir, switchFile) }

func (f *Firewall) isSwitchedOff() bool {
	return durable.HasEntry(f.switchPath())
}

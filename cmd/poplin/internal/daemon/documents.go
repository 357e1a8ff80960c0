package daemon

import (
	"context"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/schema/source"
	"github.com/poplin-net/poplin/schema/wake"
)

// recheckInterval is how often the host is checked again for a revision that is held back. The
// kernel has no events for listening sockets and for most settings. A slow check runs less often,
// so that it takes at most 5 % of the time.
const recheckInterval = 2 * time.Second

// documents follows the synced directory.
type documents struct {
	*revision.Follower
	watcher      *source.Watcher
	changes      chan struct{}      // receives when the follower's state has changed; once there is a node, its rollout reads it
	revocations  chan struct{}      // is like changes, for the revocation.Enforcer
	deferredWork chan struct{}      // receives when a round left work for tidy
	offers       chan chan struct{} // follow closes each one that it receives, once it has offered the latest snapshot
	ballast      []byte             // see deferCollection
	kick         func()
	setStatus    func(string) // of the systemd unit
}

func newDocuments(o Options, kick func(), setStatus func(string)) *documents {
	d := &documents{
		Follower: revision.NewFollower(o.Log, o.StateDir, subjects.Guards),
		watcher:  newWatcher(o),
		changes:  make(chan struct{}, 1), deferredWork: make(chan struct{}, 1), kick: kick, setStatus: setStatus,
		revocations: make(chan struct{}, 1), offers: make(chan chan struct{}),
	}

	d.SetRevocationSignal(d.signalChange)
	return d
}

// newWatcher returns a watcher that remembers an interrupted rsync across restarts.
func newWatcher(o Options) *source.Watcher {
	var incoming source.Incoming
	if err := durable.Load(o.StateDir, durable.Incoming, &incoming); err != nil {
		o.Log.Warn("cannot load the state of rsync transfers", "error", err)
	}

	save := func(incoming source.Incoming) {
		if err := durable.Save(o.StateDir, durable.Incoming, incoming); err != nil {
			o.Log.Warn("cannot save the state of rsync transfers", "error", err)
		}
	}
	return source.New(source.Options{Root: o.ConfigDir, Quiet: o.SourceQuiet, Mode: o.SourceMode, Log: o.Log, Save: save, Incoming: incoming})
}

// Run follows the directory until ctx ends.
func (d *documents) Run(ctx context.Context) error {
	if restored := d.Current(); restored != nil {
		d.watcher.Share(restored.Files)
	}
	return runAll(ctx, d.watcher.Run, d.follow, d.tidy)
}

// follow offers each snapshot of the directory to the follower. It reloads on SIGHUP.
func (d *documents) follow(ctx context.Context) error {
	hangup := make(chan os.Signal, 1)
	signal.Notify(hangup, syscall.SIGHUP)
	defer signal.Stop(hangup)

	var nextRecheck time.Time // earliest time of the next check
	for {
		var recheck <-chan time.Time
		if d.State().Held != nil {
			recheck = time.After(max(recheckInterval, time.Until(nextRecheck)))
		}

		changed := false
		select {
		case <-ctx.Done():
			return nil
		case <-hangup:
			d.watcher.Reload() // unlike `poplin reload`, a signal does not say that the tree is complete
			d.kick()
		case <-recheck:
			start := time.Now()
			changed = d.Recheck()
			nextRecheck = wake.NextRun(start)
		case <-d.watcher.Changes():
			changed = d.Offer(d.watcher.Latest())
		case offered := <-d.offers:
			select {
			case <-d.watcher.Changes():
				changed = d.Offer(d.watcher.Latest())
			default:
			}
			close(offered)
		}

		if changed {
			d.signalChange()
		}
		if state := d.State(); state.Current == nil {
			d.setStatus("waiting for " + state.Waiting())
		}
	}
}

// reload reads the directory now, and returns when the follower has decided on it. From then on, status shows
// that a new revision is not applied yet, so `poplin wait` cannot take the old one for the result.
func (d *documents) reload(ctx context.Context) error {
	defer d.kick()
	if !wake.Wait(ctx, d.watcher.ReadNow()) {
		return ctx.Err()
	}

	offered := make(chan struct{})
	select {
	case d.offers <- offered:
		wake.Wait(ctx, offered)
	case <-ctx.Done():
	}
	return ctx.Err()
}

// signalChange starts the node or a round.
func (d *documents) signalChange() {
	wake.Signal(d.changes)
	wake.Signal(d.revocations)
	d.kick()
}

// Package gitsync is `poplin sync`: an agent that fetches the documents from git or from an OCI registry,
// validates them, and points a symbolic link to them. It runs without privileges, and reports
// to the daemon through package syncstate. Setup installs it on a host.
package gitsync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/poplin-net/poplin/cmd/internal/syncstate"
	"github.com/poplin-net/poplin/schema/parser"
	"github.com/poplin-net/poplin/schema/wake"
)

const (
	// DefaultInterval is the time between fetches.
	DefaultInterval = 10 * time.Second
	// repairInterval is the time between checks of the clone while fetches keep failing.
	repairInterval = 10 * time.Minute
	// endpointsInterval is the time after which a change of the configuration of git or ssh is noticed.
	endpointsInterval = time.Minute
)

// fetcher is a kind of source.
type fetcher interface {
	// fetch returns the newest revision, or a *RefusedError. It returns the same pointer for as long as that is installed.
	// It gives up when it has made no progress for the time of patience.
	fetch(ctx context.Context, from position, patience time.Duration) (*revision, error)
	// fetchedEarlier returns the revisions that earlier agents may have installed, as far as this host still knows them.
	// names are those of the checkouts.
	fetchedEarlier(ctx context.Context, names []string) []*revision
	// lastCommit describes the commit that fetch has seen last, even if it was refused. It is zero if there is none.
	lastCommit() syncstate.Commit
	// warnings returns the flaws of the connection to the source. Their code is syncstate.Unencrypted.
	warnings() []syncstate.Warning
	// endpoints returns the host:port that fetch connects to.
	endpoints(ctx context.Context) ([]string, error)
	// hasMoved reports whether a fetch has found the source at other endpoints than were last returned.
	hasMoved() bool
	// repair looks for local damage that can make fetch fail, and reports whether it has removed any.
	repair(ctx context.Context) bool
	// tidy frees disk space after a revision was installed.
	tidy(ctx context.Context) error
}

// position is the revision from which a fetch moves on.
type position struct {
	name      string // of the directory behind the link, or ""
	rewrite   string // Request.AcceptRewrite
	requested bool   // an operator waits for the fetch
	hinted    bool   // a peer has another revision
}

// Options configure an Agent.
type Options struct {
	Settings
	Dir      string
	Interval time.Duration // default DefaultInterval
	Log      *slog.Logger

	patience time.Duration // default defaultPatience
	grace    time.Duration // before a fetch gives way to a call; default defaultPatience
}

// Agent keeps the link in its directory on the newest acceptable revision of a source.
type Agent struct {
	source   fetcher
	store    store
	reporter *reporter
	interval time.Duration
	grace    time.Duration
	log      *slog.Logger

	lock    dirLock
	sockets *sockets

	limiter   hintLimiter
	backoff   backoff
	patience  patience
	installed *revision // set if the last fetch has succeeded
	checked   time.Time // when repair last ran; zero after a success
	resolved  time.Time // when the endpoints were last looked up
}

// Open locks the directory and creates the sockets. The caller must call Run, which releases them.
func Open(o Options) (*Agent, error) {
	if err := o.Check(); err != nil {
		return nil, err
	}
	r, _ := parseRemote(o.URL) // Check has parsed it

	dir, err := filepath.Abs(o.Dir)
	if err != nil {
		return nil, err
	}
	a := &Agent{store: store{dir: dir, parser: parser.New()}, interval: cmp.Or(o.Interval, DefaultInterval), log: o.Log}

	a.grace = cmp.Or(o.grace, defaultPatience)
	a.patience = newPatience(cmp.Or(o.patience, defaultPatience))
	if r.scheme == "oci" {
		a.source = newFluxSource(o.Settings, r, dir)
	} else {
		a.source = &gitSource{settings: o.Settings, remote: r, dir: filepath.Join(dir, cloneDir)}
	}

	if a.lock, err = lockDir(dir); err != nil {
		return nil, err
	}
	if a.sockets, err = listen(dir); err != nil {
		return nil, errors.Join(err, a.lock.Close())
	}

	// An agent that does not start would close nothing either, and would also keep revocations from arriving.
	if err := closeToOthers(dir); err != nil {
		a.log.Warn("cannot close the documents to other users", "error", err)
	}

	a.reporter = newReporter(dir, o, r)
	return a, nil
}

// dirLock is a lock on a directory.
type dirLock struct{ file *os.File }

// lockDir creates a directory, and locks it until the lock is closed.
func lockDir(dir string) (dirLock, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return dirLock{}, err
	}
	f, err := os.Open(dir)
	if err != nil {
		return dirLock{}, err
	}

	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		f.Close()
		return dirLock{}, fmt.Errorf("another `poplin sync` uses %s: %w", dir, err)
	}
	return dirLock{f}, nil
}

// Close releases the lock. Closing the file is not enough: a child process shares it between fork and exec.
func (l dirLock) Close() error {
	return errors.Join(syscall.Flock(int(l.file.Fd()), syscall.LOCK_UN), l.file.Close())
}

// Run fetches until ctx is done, and then returns nil. A fetch that fails does not end it.
func (a *Agent) Run(ctx context.Context) error {
	defer a.lock.Close()

	calls := make(chan call)
	hints := make(chan string, 256)
	group, running := errgroup.WithContext(ctx)
	group.Go(func() error { return a.sockets.acceptCalls(running, calls) })
	group.Go(func() error { return a.sockets.receiveHints(hints) })

	a.loop(running, calls, hints)
	a.sockets.close()
	if err := group.Wait(); ctx.Err() == nil {
		return err
	}
	return nil
}

func (a *Agent) loop(ctx context.Context, calls <-chan call, hints <-chan string) {
	if err := removeScratch(a.store.dir); err != nil {
		a.log.Warn("cannot tidy the directory", "error", err)
	}
	a.store.recall(ctx, a.source)
	a.lookUpEndpoints(ctx)
	a.reporter.update(func(s *syncstate.Status) { s.Revision = a.store.linkedID() })

	var outcome Outcome
	var hinted <-chan time.Time // nil unless a hint is waiting
	var fresh <-chan time.Time  // nil unless a back-off is longer than the interval
	for due := time.After(0); ctx.Err() == nil; {
		var caller call
		select {
		case <-ctx.Done():
			return
		case <-fresh:
			a.reporter.update(func(*syncstate.Status) {})
			continue
		case hint := <-hints:
			if now := time.Now(); a.limiter.admit(hint, now) && hinted == nil {
				hinted = time.After(max(a.limiter.delay(now), a.backoff.hintDelay(now)))
			}
			continue
		case caller = <-calls:
			a.sockets.noteCall()
			if caller.UnlessRefused && a.backoff.refusing {
				caller.answer(outcome)
				continue
			}
			a.checked = time.Time{} // an operator should not wait for the next repair
		case <-hinted:
		case <-due:
		}

		before := a.reporter.newest()
		result, finished := a.sync(ctx, caller, hinted != nil)
		if !finished {
			due = time.After(a.interval)
			hinted = nil
			continue
		}

		outcome = result
		if caller.conn != nil {
			caller.answer(outcome)
		}
		a.recordFetch(outcome, before, hinted != nil)

		wait := max(a.interval, a.backoff.pause())
		due = time.After(wait)
		hinted = nil
		fresh = nil
		if wait > a.interval {
			fresh = time.Tick(a.interval)
		}
		a.maintain(ctx, outcome)
	}
}

// recordFetch updates the limits on later fetches. before is the newest revision before this fetch.
func (a *Agent) recordFetch(outcome Outcome, before string, hinted bool) {
	now := time.Now()
	newest := a.reporter.newest()
	a.limiter.remember(outcome.Revision, now)
	a.limiter.remember(newest, now)
	if hinted && newest == before {
		a.limiter.charge(now)
	}

	if outcome.Error == "" {
		a.backoff = backoff{}
	} else {
		a.backoff.record(outcome.Cause, hinted, now)
	}
}

// sync fetches and installs the newest revision, and reports the outcome. caller is zero unless an operator waits.
// It reports false if the fetch has given way to a call.
func (a *Agent) sync(ctx context.Context, caller call, hinted bool) (Outcome, bool) {
	defer a.keepFresh()()
	began := time.Now()
	before := a.reporter.newest()
	from := position{name: a.store.linked(), rewrite: caller.AcceptRewrite, requested: caller.conn != nil, hinted: hinted}

	// Damage to the clone can look like a refused revision, and like any error but the refusal of a server.
	switched, err := a.attempt(ctx, from)
	if err == nil {
		a.checked = time.Time{}
	} else if !errors.Is(err, errGaveWay) && !causeOf(err).isRefusal() && time.Since(a.checked) >= repairInterval {
		a.checked = time.Now()
		if a.source.repair(ctx) {
			a.log.Warn("repaired the clone", "cause", a.reporter.clean(err.Error()))
			switched, err = a.attempt(ctx, from)
		}
	}

	if ctx.Err() != nil {
		return Outcome{Status: syncstate.Status{Source: a.reporter.current().Source, Error: "`poplin sync run` was stopped"}}, true
	}
	if errors.Is(err, errGaveWay) {
		return Outcome{}, false
	}

	if a.source.hasMoved() {
		a.lookUpEndpoints(ctx)
	}

	a.reporter.strays = a.store.reportStrays(err == nil)
	outcome := a.reporter.record(a.store.linkedID(), a.source, a.installed, switched, err)
	if outcome.Error == "" {
		a.patience.succeed(time.Since(began), a.reporter.newest() != before)
	} else if outcome.Cause == stalled {
		outcome.MorePatience = a.extendPatience(ctx)
	}
	return outcome, true
}

func (a *Agent) attempt(ctx context.Context, from position) (switched bool, err error) {
	a.installed = nil
	r, err := a.fetch(ctx, from)
	if err != nil {
		return false, err
	}

	if switched, err = a.store.install(ctx, r); err != nil {
		return false, err
	}
	a.installed = r
	return switched, nil
}

// fetch gives way to a call if the patience has grown, because a dead connection could then block an operator for minutes.
func (a *Agent) fetch(ctx context.Context, from position) (*revision, error) {
	if !from.requested && a.patience.limit > defaultPatience {
		var stop func()
		ctx, stop = a.sockets.untilCall(ctx, a.grace)
		defer stop()
	}
	return a.source.fetch(ctx, from, a.patience.limit)
}

// keepFresh keeps the status from becoming stale during a long fetch, until the returned function is called.
func (a *Agent) keepFresh() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var refresher sync.WaitGroup
	refresher.Go(func() {
		for ticks := time.Tick(staleMargin / 2); wake.Wait(ctx, ticks); {
			a.reporter.update(func(*syncstate.Status) {})
		}
	})

	return func() {
		cancel()
		refresher.Wait()
	}
}

// maintain does the work for which no revision should wait.
func (a *Agent) maintain(ctx context.Context, outcome Outcome) {
	defer a.keepFresh()()

	var err error
	if a.installed != nil {
		err = a.store.writeManifest(a.installed)
	} else {
		err = a.store.restoreManifest(ctx, a.source)
	}

	err = errors.Join(err, a.store.tidy(ctx, a.installed))
	if outcome.Switched {
		err = errors.Join(err, a.source.tidy(ctx))
	}
	if err != nil && ctx.Err() == nil {
		a.log.Warn("cannot tidy the directory", "error", a.reporter.clean(err.Error()))
	}

	if time.Since(a.resolved) >= endpointsInterval {
		a.lookUpEndpoints(ctx)
	}
}

// lookUpEndpoints keeps the former endpoints if it fails.
func (a *Agent) lookUpEndpoints(ctx context.Context) {
	a.resolved = time.Now()
	endpoints, err := a.source.endpoints(ctx)
	if err == nil {
		a.reporter.update(func(s *syncstate.Status) { s.Endpoints = endpoints })
	} else if ctx.Err() == nil {
		a.log.Warn("cannot find the address of the source", "error", a.reporter.clean(err.Error()))
	}
}

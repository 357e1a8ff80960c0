// Package agent is the loop of poplin-deploy. It takes the commits that the daemon has accepted, gives each project a worker,
// and reports their states.
package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/files"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/hold"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/project"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/wake"
)

// busyInterval is the time between two exchanges while a worker waits for the daemon.
const busyInterval = 200 * time.Millisecond

// Project is a project.Project.
type Project interface {
	Outcome() state.Outcome
	Prepare(ctx context.Context, t *state.Target, r state.Request, copyTo func(dir string) error) (*state.Plan, error)
	Begin(context.Context, *state.Plan) error
	Deploy(context.Context)
	Watch(context.Context) project.Condition
	Remove(context.Context) error
	Stop(context.Context) error
	Yield(context.Context) error

	CheckRename(ctx context.Context, t *state.Target, formers []project.Former, copyTo func(dir string) error) error
	Measure(context.Context)
	Copy() deploy.Copy
}

// Options connect an Agent with the host.
type Options struct {
	Log      *slog.Logger
	Commit   func() (*files.Commit, error)
	Exchange func(context.Context, deploy.Report) (*deploy.Feed, error)
	Open     func(name string, b project.Balancer) (Project, error)
	// Identity is that of the deploy.Report.
	Identity string
	// Saved are the projects that have a state.
	Saved []string
	// HasData reports whether a removed project has left data on the host.
	HasData func(name string) bool

	Holds hold.Dir
	// GiveBack resumes a project whose command has died while it had borrowed it.
	GiveBack func(ctx context.Context, name string) error
}

// Agent runs the projects of a host.
type Agent struct {
	o          Options
	hurry      chan struct{} // asks for an early exchange
	running    sync.WaitGroup
	lastFeed   atomic.Pointer[deploy.Feed] // nil if the last exchange has failed
	obstructed atomic.Bool                 // the last feed that has arrived has an obstacle

	// mu also guards the shared fields of the workers.
	mu        sync.Mutex
	workers   map[string]*worker // by the name in Docker
	commit    *files.Commit      // the last one that was taken
	settings  deploy.Feed        // with which it was taken
	failure   deploy.Error
	next      *exchange // the one that has not begun yet
	lastEvent time.Time // when a commit was taken, or a turn or removal has ended
}

// exchange is one call of the daemon.
type exchange struct {
	done chan struct{}
	feed *deploy.Feed // nil if it has failed
}

// New returns an agent.
func New(o Options) *Agent {
	return &Agent{
		o: o, hurry: make(chan struct{}, 1),
		workers: map[string]*worker{}, next: &exchange{done: make(chan struct{})},
	}
}

// Run works until ctx ends.
func (a *Agent) Run(ctx context.Context) {
	defer a.running.Wait()

	a.mu.Lock()
	for _, name := range a.o.Saved {
		a.worker(ctx, name)
	}
	a.mu.Unlock()

	// An exchange can hang, and a project must not stay paused for that.
	a.running.Go(func() {
		for a.noteHolds(ctx); wake.Wait(ctx, time.After(deploy.Interval)); {
			a.noteHolds(ctx)
		}
	})

	for answered := true; ; {
		err := a.exchange(ctx)
		if err != nil && answered && ctx.Err() == nil {
			a.o.Log.Warn("waiting for the daemon", "error", err)
		}
		answered = err == nil

		if !wake.Wait(ctx, time.After(busyInterval)) {
			return
		}
		select {
		case <-a.hurry:
		case <-time.After(deploy.Interval - busyInterval):
		}
	}
}

func (a *Agent) exchange(ctx context.Context) (err error) {
	a.mu.Lock()
	current := a.next
	a.next = &exchange{done: make(chan struct{})}
	a.mu.Unlock()
	defer close(current.done)

	limited, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()

	current.feed, err = a.o.Exchange(limited, a.Report())
	a.lastFeed.Store(current.feed)
	if err != nil {
		return err
	}
	a.obstructed.Store(current.feed.Obstacle != "")
	a.take(ctx, current.feed)
	return nil
}

// feed returns the daemon's answer to a report that is made after this call.
func (a *Agent) feed(ctx context.Context) (*deploy.Feed, error) {
	for {
		a.mu.Lock()
		next := a.next
		a.mu.Unlock()

		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-next.done:
			if next.feed != nil {
				return next.feed, nil
			}
		}
	}
}

func (a *Agent) exchangeSoon() { wake.Signal(a.hurry) }

// take gives the workers the delivered commit if the daemon runs its documents. Sync also delivers commits that it holds back.
func (a *Agent) take(ctx context.Context, feed *deploy.Feed) {
	commit, err := a.o.Commit()

	a.mu.Lock()
	defer a.mu.Unlock()

	if err != nil {
		if failure := project.Explain(err); failure != a.failure {
			a.failure = failure
			a.o.Log.Error("cannot take commits", "error", failure.What, "remedy", failure.Remedy)
		}
		return
	}
	a.failure = deploy.Error{}

	settings := deploy.Feed{Documents: feed.Documents, Projects: feed.Projects, Secrets: feed.Secrets, Network: feed.Network, DNS: feed.DNS}
	if feed.Documents != commit.Documents || (commit == a.commit && reflect.DeepEqual(settings, a.settings)) {
		return
	}

	goals := map[string]goal{}
	for _, spec := range feed.Projects {
		target := &state.Target{Project: spec, Secrets: feed.Secrets[spec.ComposeName], Network: feed.Network}
		if len(spec.Pods) > 0 {
			target.DNS = feed.DNS
		}

		if target.Files, err = commit.List(spec.Path); errors.Is(err, files.ErrSuperseded) {
			return
		}
		goals[spec.ComposeName] = goal{target: target, digest: target.Digest(), invalid: err}
	}

	a.assign(ctx, goals)
	a.commit = commit
	a.settings = settings
	a.lastEvent = time.Now()
	a.exchangeSoon()
}

// hasTaken reports whether the workers have the goals of a feed.
func (a *Agent) hasTaken(feed deploy.Feed) bool {
	a.mu.Lock()
	defer a.mu.Unlock()

	return feed.Documents == a.settings.Documents && reflect.DeepEqual(feed.Projects, a.settings.Projects)
}

// assign gives the workers the goals of a new commit. The caller holds the lock.
func (a *Agent) assign(ctx context.Context, goals map[string]goal) {
	var changed []string
	for name, g := range goals {
		a.worker(ctx, name)
		if g.digest != a.workers[name].goal.digest {
			changed = append(changed, name)
		}
	}

	for name, w := range a.workers {
		g := goals[name]
		if g.target == nil && (w.goal.target != nil || a.commit == nil) {
			w.successors = changed
		} else if g.target == nil && w.status.Phase == deploy.Moving { // a later commit may rename it
			w.successors = lists.AppendNew(slices.Clone(w.successors), changed...)
		}

		if g.digest != w.goal.digest {
			w.request = w.requestFor(g)
			w.setGoal(g)
		} else if g.target != nil && !reflect.DeepEqual(g.target.Secrets, w.goal.target.Secrets) { // this may end a refusal
			w.setGoal(g)
		}
	}
}

// worker starts the worker of a project, unless it runs. The caller holds the lock.
func (a *Agent) worker(ctx context.Context, name string) {
	if a.workers[name] == nil {
		w := newWorker(a, name)
		a.workers[name] = w
		a.running.Go(func() { w.run(ctx) })
	}
}

// Report returns the state of all projects.
func (a *Agent) Report() (r deploy.Report) {
	holds := a.o.Holds.List()

	a.mu.Lock()
	defer a.mu.Unlock()

	for _, h := range holds {
		if w := a.workers[h.ComposeName]; w != nil && w.goal.target != nil {
			h.Name = w.goal.target.Project.Name // the Project may have been renamed
		}
		if h.Reason != "" {
			r.Holds = append(r.Holds, h.Hold)
		}
	}

	r.Identity = a.o.Identity
	r.Error = a.failure
	if a.commit != nil {
		r.Commit = a.commit.ID
	}

	// After a change of composeName, a Project has two workers. The new one waits for the removal, unless the old one waits for it.
	byName := map[schema.Name]deploy.Status{}
	for _, w := range slices.SortedFunc(maps.Values(a.workers), compareShown) {
		if w.copy.Use != deploy.NoCopy {
			r.Copies = append(r.Copies, w.copy)
		}
		if w.status.Phase != "" {
			status := w.status
			if w.isPaused {
				status.Phase = deploy.Paused
			}
			byName[status.Name] = status
		}
		if w.status.Phase == "" && a.o.HasData(w.name) {
			r.Removed = append(r.Removed, w.name)
		}
		if drained := w.drained.Load(); drained != nil {
			r.Drain = append(r.Drain, *drained...)
		}
	}

	slices.Sort(r.Drain)
	slices.Sort(r.Removed)
	r.Projects = slices.SortedFunc(maps.Values(byName), func(a, b deploy.Status) int { return a.Name.Compare(b.Name) })
	return r
}

// compareShown orders workers so that the last one of a Project has the status that people should see.
func compareShown(a, b *worker) int {
	rank := func(w *worker) int {
		switch {
		case w.goal.target != nil:
			return 1
		case w.status.Phase == deploy.Moving:
			return 0
		}
		return 2
	}
	return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.name, b.name))
}

// Apply has a project deployed again. Report shows it as unfinished from then on.
func (a *Agent) Apply(name schema.Name, r state.Request) error {
	a.mu.Lock()
	defer a.mu.Unlock()

	for _, w := range a.workers {
		if g := w.goal; g.target != nil && g.target.Project.Name == name {
			w.request = &r
			w.setGoal(g)
			return nil
		}
	}
	return fmt.Errorf("this host has no Project %s", name)
}

// find returns the sorted names of the workers for whose shared fields a condition holds.
func (a *Agent) find(holds func(*worker) bool) (names []string) {
	a.mu.Lock()
	defer a.mu.Unlock()

	for name, w := range a.workers {
		if holds(w) {
			names = append(names, name)
		}
	}

	slices.Sort(names)
	return names
}

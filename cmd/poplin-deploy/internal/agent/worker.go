package agent

import (
	"cmp"
	"context"
	"io"
	"log/slog"
	"slices"
	"sync/atomic"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/project"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
)

// goal is what the last commit wants of a project.
type goal struct {
	target  *state.Target // nil if the project should not run here
	digest  string
	invalid error // why the commit has no files for it
}

// worker leads one project to its goal.
type worker struct {
	agent   *Agent
	name    string
	log     *slog.Logger
	drained atomic.Pointer[[]string]

	// These belong to the worker's goroutine.
	claim     io.Closer // see hold.Dir.Claim
	project   Project   // nil while its state cannot be read
	condition project.Condition
	isDirty   bool // the files may be those of a turn that could not begin

	// These are shared, under the agent's lock.
	goal       goal
	request    *state.Request // that has not had its turn yet
	abandon    func()         // ends the pursuit of the former goal
	status     deploy.Status  // without a phase if there is nothing to report
	inConflict bool
	// isStopped and isPaused follow the project's hold.
	isStopped, isPaused bool
	// After the removal of the goal, path is its Project's path, and successors are the projects that the same commit has changed.
	path       string
	successors []string
	awaitsHeir bool // the phase Moving is that of a rename
	// released are the leaving projects that the goal has passed checkRename with.
	released []string
	copy     deploy.Copy
}

// newWorker returns a worker whose goal and status are those of the project's last turn. So peers learn of a failed or
// interrupted turn with the first report.
func newWorker(a *Agent, name string) *worker {
	w := &worker{agent: a, name: name, log: a.o.Log.With("project", name), abandon: func() {}}
	if w.open() != nil {
		return w
	}

	outcome := w.project.Outcome()
	if w.copy = withHold(w.project.Copy(), a.o.Holds.Read(name)); outcome.Plan == nil {
		return w
	}
	w.goal = goalOf(outcome.Plan)
	w.status = deploy.Status{Name: w.goal.target.Project.Name, Digest: w.goal.digest, Phase: deploy.Preparing}
	w.status.Broken, w.status.Error = outcome.Failure()

	switch {
	case outcome.Unfinished:
		w.status.Phase = deploy.Deploying
	case outcome.Removing:
		w.setGoal(goal{})
	case w.status.Broken != "":
		w.status.Phase = deploy.Failed
	}
	return w
}

func goalOf(plan *state.Plan) goal { return goal{target: plan.Target, digest: plan.Target.Digest()} }

func (w *worker) open() error {
	if w.project != nil {
		return nil
	}

	p, err := w.agent.o.Open(w.name, w)
	if err == nil {
		w.project = p
	}
	return err
}

// Drain implements project.Balancer.
func (w *worker) Drain(ids []string) {
	ids = slices.Compact(slices.Sorted(slices.Values(ids)))
	w.drained.Store(&ids)
}

// Pods implements project.Balancer.
func (w *worker) Pods(ctx context.Context) (map[string]deploy.Pod, error) {
	w.agent.exchangeSoon()

	feed, err := w.agent.feed(ctx)
	if err != nil {
		return nil, err
	}
	return feed.Pods, nil
}

// WaitFor implements project.Balancer.
func (w *worker) WaitFor(what string) {
	w.agent.mu.Lock()
	defer w.agent.mu.Unlock()

	if what != "" && w.status.Phase == deploy.Deploying && w.status.Digest != w.goal.digest {
		what = "the turn of an earlier commit, and that for " + what
	}
	w.status.WaitsFor = what
}

// LastFeed implements project.Balancer.
func (w *worker) LastFeed() deploy.Feed { return *cmp.Or(w.agent.lastFeed.Load(), new(deploy.Feed)) }

// IsObstructed implements project.Balancer.
func (w *worker) IsObstructed() bool { return w.agent.obstructed.Load() }

// requestFor returns what remains of a request when a commit brings another goal. Its command still waits, and would take the
// success of that goal for its own. The consent to adopt or to keep files was for the former commit.
// A refused request ends, so that it cannot hold up a repair. The caller holds the lock.
func (w *worker) requestFor(g goal) *state.Request {
	if w.request == nil || g.target == nil || w.status.Phase == deploy.Refused || w.status.Phase == deploy.Failed {
		return nil
	}
	return &state.Request{Pull: w.request.Pull, Restart: w.request.Restart, Service: w.request.Service}
}

// setGoal ends a preparation, but no turn. The caller holds the lock.
func (w *worker) setGoal(g goal) {
	if w.goal.target != nil {
		w.path = w.goal.target.Project.Path
	}

	w.goal = g
	w.released = nil
	w.awaitsHeir = false
	w.inConflict = false
	w.status.Blocked = false
	w.abandon()

	if w.status.Phase != deploy.Deploying {
		w.announceGoal()
	}
}

// announceGoal shows the goal as pending.
func (w *worker) announceGoal() {
	if w.status.Broken == "" {
		w.status.Error = deploy.Error{}
	}

	if w.goal.target != nil {
		w.status.Name = w.goal.target.Project.Name
		w.status.Digest = w.goal.digest
		w.status.Phase = deploy.Preparing
	} else if w.status.Phase != "" {
		w.status.Phase = deploy.Removing
	}

	if w.isStopped && w.goal.target != nil {
		w.status.Phase = deploy.Stopped
	} else if w.isStopped {
		w.status.Phase = ""
	}
}

func (w *worker) run(ctx context.Context) {
	defer w.dropClaim()

	for w.awaitProject(ctx); ctx.Err() == nil; w.awaitProject(ctx) {
		current, abandon := context.WithCancel(ctx)

		w.agent.mu.Lock()
		w.abandon = abandon
		p := &pursuit{worker: w, goal: w.goal, request: w.request, process: ctx}
		w.agent.mu.Unlock()

		p.run(current)
		abandon()
	}
}

// Package queue shares a host among the preparations of its projects. It limits how many checks, pulls and builds run at once,
// and lets repairs go first.
package queue

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/wake"
)

// Workload is a kind of work of which a small host can do only a little at once.
type Workload struct {
	name  string
	limit int
	// patience is how long a task counts towards the limit. After that it may hang, and others begin beside it.
	patience time.Duration
}

// The workloads.
var (
	Checking = Workload{"check", 4, 10 * time.Second}
	Pulling  = Workload{"pull", 4, time.Minute}
	Building = Workload{"build", 2, 5 * time.Minute}
)

// retryInterval is the time between two attempts of a task to begin.
const retryInterval = 250 * time.Millisecond

// Queue has the running tasks of a host. The zero value is ready for use.
type Queue struct {
	mu    sync.Mutex
	tasks []*task
}

// Client is a Queue as one preparation uses it.
type Client struct {
	Queue   *Queue
	Project string
	// IsRepair says that the project has failed, or that the commit is a revert.
	IsRepair bool
	// WaitFor sets deploy.Status.WaitsFor.
	WaitFor func(what string)
}

// task is a step of a preparation.
type task struct {
	Workload
	project string
	// tags are the names of the images that it builds. Another project's build would take such an image for its own.
	tags []string
	// isRepair lets it pass the limit, and interrupt the ordinary builds that have its tags.
	isRepair bool

	began     time.Time
	interrupt context.CancelCauseFunc
}

var errInterrupted = errors.New("the repair of another project goes first")

// Perform does some work when the host has room for it. Status says meanwhile for which projects it waits.
func (c Client) Perform(ctx context.Context, w Workload, tags []string, work func(context.Context) error) error {
	defer c.WaitFor("")

	for {
		running, interrupt := context.WithCancelCause(ctx)
		t := &task{Workload: w, project: c.Project, tags: tags, isRepair: c.IsRepair, interrupt: interrupt}

		if others := c.Queue.begin(t); len(others) > 0 {
			interrupt(nil)
			c.WaitFor("the " + w.name + " of the project " + strings.Join(others, " or "))
		} else {
			c.WaitFor("")
			err := work(running)
			c.Queue.end(t)

			if err == nil || !errors.Is(context.Cause(running), errInterrupted) {
				return err
			}
		}

		if !wake.Wait(ctx, time.After(retryInterval)) {
			return ctx.Err()
		}
	}
}

// begin adds a task, or returns the projects that are in its way.
func (q *Queue) begin(t *task) (others []string) {
	q.mu.Lock()
	defer q.mu.Unlock()

	inTheWay := lists.Filter(q.tasks, func(other *task) bool { return slices.ContainsFunc(t.tags, other.builds) })
	counted := lists.Filter(q.tasks, func(other *task) bool {
		return other.Workload == t.Workload && time.Since(other.began) < t.patience
	})
	if len(inTheWay) == 0 && !t.isRepair && len(counted) >= t.limit {
		inTheWay = counted
	}

	for _, other := range inTheWay {
		if t.isRepair && !other.isRepair {
			other.interrupt(errInterrupted)
		} else {
			others = append(others, other.project)
		}
	}

	if len(others) == 0 {
		t.began = time.Now()
		q.tasks = append(q.tasks, t)
	}
	return others
}

func (q *Queue) end(t *task) {
	q.mu.Lock()
	defer q.mu.Unlock()

	t.interrupt(nil)
	q.tasks = lists.Filter(q.tasks, func(other *task) bool { return other != t })
}

func (t *task) builds(reference string) bool {
	return slices.ContainsFunc(t.tags, func(tag string) bool { return docker.ShortReference(tag) == docker.ShortReference(reference) })
}

// IsBuiltByOthers reports whether another project is building an image with a reference.
func (c Client) IsBuiltByOthers(reference string) bool {
	c.Queue.mu.Lock()
	defer c.Queue.mu.Unlock()

	return slices.ContainsFunc(c.Queue.tasks, func(t *task) bool { return t.project != c.Project && t.builds(reference) })
}

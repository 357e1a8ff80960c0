package project

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/poplin-net/poplin/schema/lists"
)

// workload is a kind of work of which a small host can do only a little at once.
type workload struct {
	name  string
	limit int
	// patience is how long a task counts towards the limit. After that it may hang, and others begin beside it.
	patience time.Duration
}

var (
	checking = workload{"check", 4, 10 * time.Second}
	pulling  = workload{"pull", 4, time.Minute}
	building = workload{"build", 2, 5 * time.Minute}
)

// task is a step of a preparation.
type task struct {
	workload
	project string
	// tags are the names of the images that it builds. Another project's build would take such an image for its own.
	tags []string
	// isRepair lets it pass the limit, and interrupt the ordinary builds that have its tags.
	isRepair bool

	began     time.Time
	interrupt context.CancelCauseFunc
}

var errInterrupted = errors.New("the repair of another project goes first")

// perform does some work when the host has room for it. Status says meanwhile for which projects it waits.
func (p *preparation) perform(ctx context.Context, w workload, tags []string, work func(context.Context) error) error {
	defer p.balancer.WaitFor("")
	broken, _ := p.state.Failure()

	for {
		running, interrupt := context.WithCancelCause(ctx)
		t := &task{workload: w, project: p.name, tags: tags, isRepair: broken != "" || p.isRevert(), interrupt: interrupt}

		if others := p.host.begin(t); len(others) > 0 {
			interrupt(nil)
			p.balancer.WaitFor("the " + w.name + " of the project " + strings.Join(others, " or "))
		} else {
			p.balancer.WaitFor("")
			err := work(running)
			p.host.end(t)

			if err == nil || !errors.Is(context.Cause(running), errInterrupted) {
				return err
			}
		}

		if err := pause(ctx); err != nil {
			return err
		}
	}
}

// begin adds a task, or returns the projects that are in its way.
func (h *Host) begin(t *task) (others []string) {
	h.mu.Lock()
	defer h.mu.Unlock()

	inTheWay := lists.Filter(h.tasks, func(other *task) bool { return slices.ContainsFunc(t.tags, other.builds) })
	counted := lists.Filter(h.tasks, func(other *task) bool { return other.workload == t.workload && time.Since(other.began) < t.patience })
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
		h.tasks = append(h.tasks, t)
	}
	return others
}

func (h *Host) end(t *task) {
	h.mu.Lock()
	defer h.mu.Unlock()

	t.interrupt(nil)
	h.tasks = lists.Filter(h.tasks, func(other *task) bool { return other != t })
}

func (t *task) builds(reference string) bool {
	return slices.ContainsFunc(t.tags, func(tag string) bool { return shortReference(tag) == shortReference(reference) })
}

// isBuiltByOthers reports whether another project is building an image with a reference.
func (p *Project) isBuiltByOthers(reference string) bool {
	p.host.mu.Lock()
	defer p.host.mu.Unlock()

	return slices.ContainsFunc(p.host.tasks, func(t *task) bool { return t.project != p.name && t.builds(reference) })
}

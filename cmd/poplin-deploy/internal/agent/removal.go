package agent

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/project"
	"github.com/poplin-net/poplin/reconciler/wake"
)

// remove begins no removal before the first commit. Until then, a worker also lacks a target if its state was unreadable at the start.
func (p *pursuit) remove(ctx context.Context) error {
	for o := p.project.Outcome(); o.Plan != nil && !o.Removing && p.agent.Report().Commit == ""; {
		if !wake.Wait(ctx, time.After(deploy.Interval)) {
			return ctx.Err()
		}
	}
	if err := p.awaitRelease(ctx); err != nil {
		return err
	}

	defer p.noteEvent()
	if err := p.project.Remove(p.process); err != nil {
		return err
	}

	p.condition = project.Condition{}
	return nil
}

// awaitRelease keeps the project running until it may be removed. It saves nothing, so a revert finds the project as it was.
func (p *pursuit) awaitRelease(ctx context.Context) error {
	o := p.project.Outcome()
	if o.Plan == nil {
		return nil
	}
	defer p.WaitFor("")

	name := o.Plan.Target.Project.Name
	p.agent.mu.Lock()
	if p.status.Phase == "" { // the state was unreadable at the start
		p.status.Name = name
	}
	p.agent.mu.Unlock()

	phase := deploy.Removing
	for watched := (time.Time{}); ctx.Err() == nil; wake.Wait(ctx, time.After(busyInterval)) {
		feed := p.LastFeed()
		isSelected := slices.ContainsFunc(feed.Projects, func(d deploy.Project) bool { return d.ComposeName == p.name })

		awaited := ""
		switch {
		case o.Removing:
		case feed.Moving[name] != "":
			phase = deploy.Moving
			awaited = feed.Moving[name]
		case feed.Documents == "" || isSelected: // the daemon is starting, or has a revert that the agent has not taken yet
			awaited = "a commit that the daemon has accepted"
		default:
			phase = deploy.Removing
		}

		if p.refusal.What == "" {
			p.publish(ctx, phase)
		}
		if awaited == "" && !p.IsObstructed() {
			break
		}

		p.WaitFor(awaited)
		if !o.Removing && time.Since(watched) >= p.watchInterval() {
			p.condition = p.project.Watch(p.process)
			watched = time.Now()
		}
	}
	return ctx.Err()
}

// succeeds reports whether w is a predecessor: a project that leaves the host, and whose data and ports this one may take over,
// as after a rename. The caller holds the lock.
func (p *pursuit) succeeds(w *worker) bool {
	spec := p.goal.target.Project
	isLeaving := w.goal.target == nil && w.status.Phase != "" && w.status.Phase != deploy.Failed

	return isLeaving && (w.status.Name == spec.Name || w.path == spec.Path || slices.Contains(w.successors, p.name))
}

// awaitPredecessors keeps two servers from using the same data. So only a project that is new, or whose plan adds a service, waits.
// It does not wait for a project that moves, which may take forever. plan is nil before the preparation.
func (p *pursuit) awaitPredecessors(ctx context.Context, plan *project.Plan) error {
	if last := p.project.Outcome().Plan; last != nil && (plan == nil || !addsService(last, plan)) {
		return nil
	}
	defer p.WaitFor("")

	for {
		names := p.agent.find(func(w *worker) bool { return p.succeeds(w) && w.status.Phase != deploy.Moving })
		if len(names) == 0 {
			return nil
		}

		p.WaitFor("the removal of " + strings.Join(names, ", ") + ", whose data it may take over")
		if !wake.Wait(ctx, time.After(busyInterval)) {
			return ctx.Err()
		}
	}
}

func addsService(last, next *project.Plan) bool {
	return slices.ContainsFunc(next.Services, func(s project.Service) bool {
		return !slices.ContainsFunc(last.Services, func(old project.Service) bool { return old.Name == s.Name })
	})
}

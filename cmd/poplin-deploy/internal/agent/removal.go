package agent

import (
	"context"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/hold"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/project"
	"github.com/poplin-net/poplin/schema/wake"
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

	p.project.Measure(p.process)
	p.noteCopy(hold.Record{})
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

	// Whether the project has data decides whether others may take its place.
	p.measure(ctx)

	phase := deploy.Removing
	for watched := (time.Time{}); ctx.Err() == nil; wake.Wait(ctx, time.After(busyInterval)) {
		feed := p.LastFeed()
		isSelected := slices.ContainsFunc(feed.Projects, func(d deploy.Project) bool { return d.ComposeName == p.name })
		isTaken := p.agent.hasTaken(feed) // until then, the workers of its heirs may be missing

		awaited := ""
		switch heirs := p.awaitedHeirs(); {
		case o.Removing:
		case feed.Moving[name] != "":
			phase = deploy.Moving
			awaited = feed.Moving[name]
		case feed.Documents == "" || isSelected || !isTaken: // the daemon is starting, or has a revert or a rename that is not taken yet
			awaited = "a commit that the daemon has accepted"
		case heirs != "":
			p.noteHeir()
			phase = deploy.Moving
			awaited = heirs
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
			p.noteCopy(hold.Record{})
			watched = time.Now()
		}
	}
	return ctx.Err()
}

func (w *worker) noteHeir() {
	w.agent.mu.Lock()
	defer w.agent.mu.Unlock()

	w.awaitsHeir = true
}

package agent

import (
	"context"
	"crypto/rand"
	"slices"
	"strings"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/hold"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/project"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/wake"
)

// A project arrives when it is about to start on a host that does not run it, or has lost its containers.
// Its data may then be on another host, which the daemon knows, or under a former name on this one.
// In both cases the former copy runs until the new one has passed these checks.

// checkArrival returns a refusal if the project would start without its data, and the daemon's deploy.Search.Doubt.
func (p *pursuit) checkArrival(ctx context.Context) (doubt deploy.Error, err error) {
	o := p.project.Outcome()
	isImported := o.Imported || p.agent.o.Holds.Read(p.name).Reason == deploy.Imported
	isDecided := isImported || (p.request != nil && (p.request.Empty || p.request.Resume))

	if err := p.checkRename(ctx, isDecided); err != nil {
		return doubt, err
	}
	if isDecided || (o.Plan != nil && !o.Stopped && !o.Lost) {
		return doubt, nil
	}

	found, err := p.search(ctx)
	if err == nil && found.Refusal.What != "" {
		err = found.Refusal
	}
	return found.Doubt, err
}

// search asks the daemon where the data is.
func (p *pursuit) search(ctx context.Context) (deploy.Search, error) {
	id := rand.Text()
	p.setSearch(id)
	defer p.setSearch("")
	defer p.WaitFor("")

	for began := time.Now(); ; {
		p.agent.exchangeSoon()
		feed, err := p.agent.feed(ctx)
		if err != nil {
			return deploy.Search{}, err
		}

		if found := feed.Searches[p.goal.target.Project.Name]; found.ID == id && found.WaitsFor == "" {
			return found, nil
		} else if found.ID == id && time.Since(began) > deploy.Interval {
			p.WaitFor(found.WaitsFor)
		}
	}
}

func (w *worker) setSearch(id string) {
	w.agent.mu.Lock()
	defer w.agent.mu.Unlock()

	w.status.Search = id
}

// checkRename compares the project with those whose place it may take. After that, they may be removed.
func (p *pursuit) checkRename(ctx context.Context, isDecided bool) error {
	moving := p.LastFeed().Moving

	var formers []project.Former
	names := p.agent.find(func(w *worker) bool {
		mayBeFormer := p.mayRename(w)
		if mayBeFormer && moving[w.copy.Name] == "" {
			formers = append(formers, project.Former{Name: w.name, IsRenamed: p.hasDocumentOf(w)})
		}
		return mayBeFormer
	})

	if len(formers) > 0 && !isDecided {
		slices.SortFunc(formers, func(a, b project.Former) int { return strings.Compare(a.Name, b.Name) })
		if err := p.project.CheckRename(ctx, p.goal.target, formers, p.copyFiles); err != nil {
			return err
		}
	}

	p.agent.mu.Lock()
	defer p.agent.mu.Unlock()

	if ctx.Err() == nil {
		p.released = lists.AppendNew(p.released, names...)
	}
	return ctx.Err()
}

// mayRename reports whether w may be the new name of former, and has not checked that yet. A stopped w makes no checks, so it counts
// only if it has the document of former. The caller holds the lock.
func (w *worker) mayRename(former *worker) bool {
	arrives := w.goal.target != nil && w.copy.Use < deploy.Suspended
	leaves := former.goal.target == nil && former.copy.Use >= deploy.Suspended

	return arrives && leaves && !slices.Contains(w.released, former.name) &&
		(w.hasDocumentOf(former) || (!w.isStopped && slices.Contains(former.successors, w.name)))
}

// hasDocumentOf reports whether the goal has the name or the path that another project had. The caller holds the lock.
func (w *worker) hasDocumentOf(former *worker) bool {
	spec := w.goal.target.Project
	return spec.Name == former.status.Name || spec.Name == former.copy.Name || spec.Path == former.path || spec.Path == former.copy.Path
}

// awaitedHeirs describes the projects for whose checkRename a leaving one with data waits, or returns "".
func (p *pursuit) awaitedHeirs() string {
	heirs := p.agent.find(func(w *worker) bool { return p.copy.HasData && w.mayRename(p.worker) })
	if len(heirs) == 0 {
		return ""
	}
	return strings.Join(heirs, ", ") + ", which may be its new name, and keeps it running until then"
}

// measure brings the worker's copy up to date, and returns when the daemon has answered a report with it.
func (p *pursuit) measure(ctx context.Context) {
	p.project.Measure(p.process)
	p.noteCopy(hold.Record{})

	p.agent.exchangeSoon()
	limited, cancel := context.WithTimeout(ctx, project.WatchInterval)
	defer cancel()
	_, _ = p.agent.feed(limited) // without an answer, LastFeed is empty
}

// noteCopy shares the project's deploy.Copy.
func (w *worker) noteCopy(h hold.Record) {
	if w.project == nil {
		return
	}
	c := withHold(w.project.Copy(), h)

	w.agent.mu.Lock()
	defer w.agent.mu.Unlock()

	w.copy = c
}

// withHold returns a copy as a hold changes it.
func withHold(c deploy.Copy, h hold.Record) deploy.Copy {
	switch {
	case h.Reason.IsIncomplete():
		c.Use = deploy.NoCopy
	case h.Reason == deploy.MovedAway:
		c.Use = min(c.Use, deploy.Spare)
	case h.Reason.Stops() && c.Use != deploy.NoCopy:
		c.Use = deploy.Suspended
	}
	return c
}

// succeeds reports whether w is a predecessor: a project that leaves the host, and whose data and ports this one may take over,
// as after a rename. The caller holds the lock.
func (p *pursuit) succeeds(w *worker) bool {
	spec := p.goal.target.Project
	isLeaving := w.goal.target == nil && w.status.Phase != "" && w.status.Phase != deploy.Failed

	return isLeaving && (w.status.Name == spec.Name || w.path == spec.Path || slices.Contains(w.successors, p.name))
}

// awaitPredecessors keeps two servers from using the same data. So only a project that is new, or whose plan adds a service, waits.
// It does not wait for a project that moves to another host, or that waits for another heir, because that may take forever.
// plan is nil before the preparation.
func (p *pursuit) awaitPredecessors(ctx context.Context, plan *state.Plan) error {
	if last := p.project.Outcome().Plan; last != nil && (plan == nil || !addsService(last, plan)) {
		return nil
	}
	defer p.WaitFor("")

	for {
		names := p.agent.find(func(w *worker) bool {
			return p.succeeds(w) && (w.status.Phase != deploy.Moving || (w.awaitsHeir && !p.agent.hasHeir(w)))
		})
		if len(names) == 0 {
			return nil
		}

		p.WaitFor("the removal of " + strings.Join(names, ", ") + ", whose data it may take over")
		if !wake.Wait(ctx, time.After(busyInterval)) {
			return ctx.Err()
		}
	}
}

// hasHeir reports whether a project has still to check if it is the new name of another. The caller holds the lock.
func (a *Agent) hasHeir(former *worker) bool {
	for _, w := range a.workers {
		if w.mayRename(former) {
			return true
		}
	}
	return false
}

func addsService(last, next *state.Plan) bool {
	return slices.ContainsFunc(next.Services, func(s state.Service) bool {
		return !slices.ContainsFunc(last.Services, func(old state.Service) bool { return old.Name == s.Name })
	})
}

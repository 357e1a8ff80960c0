package agent

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/checks"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/files"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/hold"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/project"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
	"github.com/poplin-net/poplin/schema/wake"
)

// The pauses between attempts that fail.
const (
	firstPause = 10 * time.Second
	maxPause   = 5 * time.Minute
)

// conflictGrace is how long after a commit or a turn a conflict may still resolve by itself.
const conflictGrace = 10 * time.Second

// pursuit is the work for one goal. The context of its methods ends when the worker gets another.
type pursuit struct {
	*worker
	goal    goal
	request *state.Request
	process context.Context // ends with the program

	refusal  deploy.Error // of the last attempt
	prepared time.Time    // when the last preparation began
	overlaps bool         // the last turn began while a predecessor still ran
}

func (p *pursuit) run(ctx context.Context) {
	if p.project != nil && p.project.Outcome().Unfinished {
		p.log.Info("resuming the interrupted turn")
		p.deploy(ctx)
	}

	var nextAttempt time.Time
	for pause := firstPause; ctx.Err() == nil; wake.Wait(ctx, time.After(p.watchInterval())) {
		if (!p.isReached() && !time.Now().Before(nextAttempt)) || p.mayBeUnblocked() {
			p.noteRefusal(ctx, p.attempt(ctx))
			nextAttempt = time.Now().Add(pause)
			pause = min(2*pause, maxPause)
		}

		p.watch()
		p.publish(ctx, p.restingPhase())

		if p.goal.target == nil && p.refusal.What == "" {
			<-ctx.Done()
		}
	}
}

// isReached reports whether another turn would be in vain.
func (p *pursuit) isReached() bool {
	if p.project == nil || p.request != nil || p.isDirty {
		return false
	}

	o := p.project.Outcome()
	return o.Plan != nil && !o.Removing && !o.Stopped && !o.Lost &&
		o.Plan.Target.Digest() == p.goal.digest && (o.Broken == "" || o.Culprit != "")
}

// mayBeUnblocked reports whether another project may have freed what the last attempt lacked.
func (p *pursuit) mayBeUnblocked() bool {
	// No preparation knows the ports of a server in the host's network, so that fails only in its turn.
	if p.overlaps && len(p.agent.find(p.succeeds)) == 0 {
		o := p.project.Outcome()
		return slices.ContainsFunc(o.Plan.Services, func(s state.Service) bool { return s.Name == o.Culprit && s.Kind != state.Job })
	}

	p.agent.mu.Lock()
	defer p.agent.mu.Unlock()

	return p.inConflict && p.agent.lastEvent.After(p.prepared)
}

func (p *pursuit) noteRefusal(ctx context.Context, err error) {
	if err == nil || ctx.Err() != nil {
		p.refusal = deploy.Error{}
		return
	}

	if refusal := project.Explain(err); refusal != p.refusal {
		p.refusal = refusal
		p.log.Error("refused", "error", refusal.What, "remedy", refusal.Remedy)
	}
}

// attempt returns the errors that no turn has recorded.
func (p *pursuit) attempt(ctx context.Context) error {
	if err := cmp.Or(p.open(), p.goal.invalid); err != nil {
		return err
	}

	if p.goal.target == nil {
		return p.remove(ctx)
	}
	p.overlaps = false

	// A build would be refused for a fault that is not the commit's. The daemon names the obstacle in the status.
	for p.IsObstructed() {
		p.watch()
		if !wake.Wait(ctx, time.After(project.WatchInterval)) {
			return ctx.Err()
		}
	}

	p.watch() // after a boot, the former version should not wait for a pull
	doubt, err := p.checkArrival(ctx)
	if err != nil {
		return err
	}
	if err := p.awaitPredecessors(ctx, nil); err != nil {
		return err
	}

	plan, err := p.prepare(ctx)
	if err != nil {
		return err
	}

	if doubt.What != "" && plan.HasEmptyMount {
		return doubt
	}

	p.refusal = deploy.Error{}
	if err := p.awaitPredecessors(ctx, plan); err != nil {
		return err
	}
	if err := p.useImport(ctx); err != nil {
		return err
	}
	if err := p.awaitTurn(ctx); err != nil {
		return err
	}

	err = p.project.Begin(p.process, plan)
	p.isDirty = err != nil
	if err != nil {
		return err
	}

	p.agent.mu.Lock()
	if p.worker.request == p.request {
		p.worker.request = nil
	}
	p.request = nil
	p.agent.mu.Unlock()

	p.overlaps = len(p.agent.find(p.succeeds)) > 0
	p.log.Info("deploying")
	p.deploy(ctx)
	return nil
}

// prepare does not give up while the obstacle may be only the order of events.
func (p *pursuit) prepare(ctx context.Context) (*state.Plan, error) {
	defer p.WaitFor("")

	for began := time.Now(); ; {
		p.WaitFor("")
		p.prepared = time.Now()
		plan, err := p.project.Prepare(ctx, p.goal.target, *cmp.Or(p.request, new(state.Request)), p.copyFiles)

		awaited := p.noteConflict(ctx, err, p.prepared.Sub(began))
		if errors.Is(err, files.ErrSuperseded) {
			awaited = "the daemon to accept the commit that `poplin sync` has delivered"
		}

		p.WaitFor(awaited)
		if awaited == "" || !wake.Wait(ctx, time.After(project.WatchInterval)) {
			return plan, err
		}
		p.watch()
		p.publish(ctx, p.phaseWhilePreparing())
	}
}

// noteConflict takes the result of a preparation. If that is a conflict that may still resolve, it returns what to wait for.
func (p *pursuit) noteConflict(ctx context.Context, err error, waited time.Duration) (awaited string) {
	others := p.agent.find(func(w *worker) bool { return w != p.worker && (w.isBusy() || p.succeeds(w)) })

	p.agent.mu.Lock()
	defer p.agent.mu.Unlock()

	p.inConflict = errors.Is(err, checks.ErrConflict) && ctx.Err() == nil
	switch {
	case !p.inConflict, waited >= maxPause:
	case len(others) > 0:
		awaited = strings.Join(others, ", ") + ", which may end a conflict: " + project.Explain(err).What
	case p.prepared.Sub(p.agent.lastEvent) < conflictGrace:
		awaited = "the end of a conflict: " + project.Explain(err).What
	}

	p.status.Blocked = p.inConflict && (p.status.Blocked || awaited == "" || waited >= conflictGrace)
	return awaited
}

func (p *pursuit) phaseWhilePreparing() deploy.Phase {
	if p.refusal.What != "" {
		return p.restingPhase()
	}
	return deploy.Preparing
}

func (w *worker) isBusy() bool {
	busy := []deploy.Phase{deploy.Preparing, deploy.Waiting, deploy.Deploying, deploy.Removing}
	return !w.inConflict && slices.Contains(busy, w.status.Phase)
}

// copyFiles takes the files from the newest commit that has the goal.
func (p *pursuit) copyFiles(dir string) error {
	p.agent.mu.Lock()
	commit := p.agent.commit
	isCurrent := p.worker.goal.digest == p.goal.digest
	p.agent.mu.Unlock()

	if commit == nil || !isCurrent {
		return files.ErrSuperseded
	}
	return commit.Copy(p.goal.target.Project.Path, dir)
}

// awaitTurn returns when the daemon has granted the turn, and the status says that it runs.
func (p *pursuit) awaitTurn(ctx context.Context) error {
	for watched := time.Now(); ; {
		if time.Since(watched) >= project.WatchInterval {
			p.watch()
			watched = time.Now()
		}
		p.publish(ctx, deploy.Waiting)

		feed, err := p.agent.feed(ctx)
		if err != nil {
			return err
		}
		if feed.Turns[p.goal.target.Project.Name] == p.goal.digest && p.publish(ctx, deploy.Deploying) {
			return nil
		}
	}
}

func (p *pursuit) deploy(ctx context.Context) {
	p.noteCopy(hold.Record{})
	p.project.Deploy(p.process)
	p.noteCopy(hold.Record{})
	p.noteEvent()

	outcome := p.project.Outcome()
	switch {
	case outcome.Unfinished:
	case outcome.Broken != "":
		p.log.Error("failed", "error", outcome.Error.What, "remedy", outcome.Error.Remedy)
	default:
		p.log.Info("deployed")
	}

	if outcome.Plan.Target.Digest() != p.goal.digest {
		p.publish(ctx, deploy.Preparing)
	}
}

func (w *worker) noteEvent() {
	w.agent.mu.Lock()
	defer w.agent.mu.Unlock()

	w.agent.lastEvent = time.Now()
}

func (p *pursuit) watch() {
	if p.project != nil && p.goal.target != nil && p.process.Err() == nil {
		p.condition = p.project.Watch(p.process)
		p.noteCopy(hold.Record{})
	}
}

func (p *pursuit) watchInterval() time.Duration {
	if p.condition.IsFresh {
		return deploy.Interval
	}
	return project.WatchInterval
}

// broken returns the digest that does not work on this host, and why.
func (p *pursuit) broken() (string, deploy.Error) {
	if p.project == nil {
		return "", deploy.Error{}
	}
	return p.project.Outcome().Failure()
}

// restingPhase returns the phase between attempts.
func (p *pursuit) restingPhase() deploy.Phase {
	switch digest, _ := p.broken(); {
	case p.goal.target == nil && (p.refusal.What == "" || p.project == nil):
		return ""
	case p.goal.target != nil && p.refusal.What != "" && digest != p.goal.digest:
		return deploy.Refused
	case p.goal.target == nil || digest != "":
		return deploy.Failed
	case !p.isReached():
		return deploy.Preparing
	}
	return deploy.OK
}

// publish sets the status. If the worker has a newer goal, the status shows that as pending, and the result is false.
func (p *pursuit) publish(ctx context.Context, phase deploy.Phase) bool {
	digest, failure := p.broken()

	p.agent.mu.Lock()
	defer p.agent.mu.Unlock()

	if p.process.Err() != nil {
		return false
	}
	if phase != p.status.Phase {
		p.agent.exchangeSoon()
	}

	p.status.Broken = digest
	p.status.Error = failure
	p.status.Images = p.condition.Images
	p.status.Ports = p.condition.Ports
	p.status.Deployed = p.condition.Deployed
	p.status.Kept = p.condition.Kept
	p.status.Warnings = p.condition.Warnings
	p.announceGoal()

	if ctx.Err() != nil {
		return false
	}

	p.status.Error = cmp.Or(p.refusal, failure)
	if phase != deploy.Preparing {
		p.status.Phase = phase
	}
	return true
}

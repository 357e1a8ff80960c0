package daemon

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/admission/changes"
	"github.com/poplin-net/poplin/cmd/poplin/internal/admission/history"
	"github.com/poplin-net/poplin/cmd/poplin/internal/rollout"
	"github.com/poplin-net/poplin/cmd/poplin/report"
	"github.com/poplin-net/poplin/cmd/poplin/revision"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/reconciler/wake"
	"github.com/poplin-net/poplin/schema"
)

// savedRollout is what a rollout keeps across restarts.
type savedRollout struct {
	State rollout.State `json:"state,omitzero"`
	// Since is the first revision that had the change.
	Since   string              `json:"since,omitempty"`
	Revoked rollout.Revocations `json:"revoked,omitempty"`
}

// rollouts connects the state machine of package rollout to the documents and the state directory.
// It is safe for concurrent use.
type rollouts struct {
	o         Options
	documents *documents
	wake      chan struct{}

	mu        sync.Mutex
	current   savedRollout
	written   savedRollout
	published record.Verdict
	// network is the network digest of confirmed.
	confirmed *schema.Config
	network   string
}

// restore continues from the state directory, after the documents were restored. An unreadable file
// is an error, because it may have revocations.
func (r *rollouts) restore() error {
	r.mu.Lock()
	defer r.mu.Unlock()

	if err := durable.Load(r.o.StateDir, durable.Rollout, &r.written); err != nil {
		return err
	}
	r.current = r.written
	r.current.State = rollout.Restart(r.written.State, r.o.Node)
	r.documents.EnableProbation(r.o.Node, r.current.Revoked)
	return nil
}

// step advances the rollout with what is known about the cluster, and carries out the result. It returns
// the new state, and whether a round is necessary.
func (r *rollouts) step(in rollout.Input) (_ rollout.State, changed bool) {
	r.mu.Lock()
	defer r.mu.Unlock()

	progress := r.documents.Progress()
	in.Confirmed = r.networkOf(progress.Confirmed.Config)
	if !progress.Known { // the saved state waits for the revision that it is about
		return rollout.State{}, r.publish(rollout.Step(r.current.State, in).Verdict)
	}

	pending := cmp.Or(progress.Pending, &revision.Pending{})
	in.Candidate, in.Refusal, in.Forced = pending.Network, pending.Refusal, pending.Forced

	before := r.current.State
	next := savedRollout{rollout.Step(before, in), r.current.Since, progress.Revoked}
	if next.State.Network != before.Network || next.Since == "" || pending.Network == "" {
		next.Since = pending.Revision
	}

	if next.State.Phase.Settled() && pending.Network != "" {
		r.confirm(next.State.Network, before.Phase.Applied())
	}
	if err := r.save(next); err != nil && next.State.Phase.Applied() && !before.Phase.Applied() {
		next.State = next.State.Fail(fmt.Sprintf("%s cannot save its state: %v", r.o.Node, err))
	}
	r.current = next

	trying := ""
	if next.State.Phase.Applied() {
		trying = next.State.Network
	}
	changed = r.documents.Try(trying)
	r.recordOutcome(next.State.Verdict)

	if v := next.State.Verdict; v != r.published && pending.Network != "" {
		r.o.Log.Info("rollout", "revision", pending.Revision, "phase", v.Phase, "attempt", v.Attempt, "reason", v.Reason)
	}
	return next.State, r.publish(next.State.Verdict) || changed
}

func (r *rollouts) confirm(network string, wasTried bool) {
	if !wasTried {
		const reason = "poplin/force skipped the probation"
		r.documents.AmendHistory(func(log history.Log) history.Log { return log.Conclude(network, history.Applied, reason) })
	}
	r.documents.Confirm(network)
}

func (r *rollouts) networkOf(confirmed *schema.Config) string {
	if r.confirmed == nil || !rollout.SameNetwork(r.confirmed, confirmed) {
		r.network = rollout.Digest(confirmed)
	}
	r.confirmed = confirmed
	return r.network
}

func (r *rollouts) publish(v record.Verdict) (changed bool) {
	changed = v != r.published
	r.published = v
	return changed
}

// save writes the state if it has changed. A cluster without spec.rollout never needs the file.
func (r *rollouts) save(next savedRollout) error {
	if next.State.Phase == record.PhaseAdopted {
		next.State = rollout.State{}
	}
	if next.State.Verdict == r.written.State.Verdict && maps.Equal(next.Revoked, r.written.Revoked) {
		return nil
	}

	// A revocation may go only once the confirmed revision that replaces it is saved.
	if r.documents.Save(); r.documents.State().Problem != "" {
		revoked := rollout.Revocations{}
		maps.Copy(revoked, r.written.Revoked)
		maps.Copy(revoked, next.Revoked)
		next.Revoked = revoked
	}

	if err := durable.Save(r.o.StateDir, durable.Rollout, next); err != nil {
		r.o.Log.Error("cannot save the state of the rollout", "error", err)
		return err
	}
	r.written = next
	return nil
}

// recordOutcome keeps the history in step with a rollout that has failed, or is tried again.
func (r *rollouts) recordOutcome(v record.Verdict) {
	outcome, reason := history.Probation, ""
	if v.Phase == record.PhaseFailed {
		outcome, reason = history.RolledBack, v.Reason
	}
	r.documents.AmendHistory(func(log history.Log) history.Log { return log.Conclude(v.Network, outcome, reason) })
}

// retry begins another attempt if the named revision was rolled back, and reports whether it was.
func (r *rollouts) retry(id string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()

	p, s := r.documents.Progress().Pending, r.current.State
	if p == nil || s.Network != p.Network || s.Phase != record.PhaseFailed {
		return false
	}
	if id != p.Revision && id != p.Digest && id != r.current.Since {
		return false
	}

	r.current.State = s.Retry()
	wake.Signal(r.wake)
	return true
}

// verdict returns what this node tells the others.
func (r *rollouts) verdict() record.Verdict {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.published.Phase == "" { // before the first step
		return record.Verdict{Network: r.networkOf(r.documents.Progress().Confirmed.Config), Phase: record.PhaseAdopted}
	}
	return r.published
}

// describe returns the status of the rollout, or nil without spec.rollout.
func (r *rollouts) describe() *api.Rollout {
	r.mu.Lock()
	defer r.mu.Unlock()

	progress := r.documents.Progress()
	if progress.Confirmed == nil || !progress.Confirmed.Config.Cluster.Rollout.Probation && progress.Pending == nil {
		return nil
	}

	out := &api.Rollout{Confirmed: r.networkOf(progress.Confirmed.Config), Revoked: slices.Sorted(maps.Keys(progress.Revoked))}
	out.Verdict = record.Verdict{Network: out.Confirmed, Phase: record.PhaseAdopted}
	if p := progress.Pending; p != nil {
		out.Revision, out.Since = p.Revision, p.Revision
		out.PolicyChanges = changes.Policies(progress.Confirmed.Config, p.Config)
		out.Verdict = record.Verdict{Network: p.Network, Phase: record.PhasePreparing, Attempt: 1}
	}

	if s := r.current.State; s.Network == out.Network && s.Phase.Settled() == out.Phase.Settled() {
		out.Verdict = s.Verdict
		out.Since = r.current.Since
	}
	return out
}

// rolloutDriver is the component that gives a rollout its ticks, its peers and the results of its checks.
type rolloutDriver struct {
	*process
	gossip *gossipAgent
	checks *checkRunner
	kick   func()
}

// Run implements component. It has no timer while no change is pending.
func (d *rolloutDriver) Run(ctx context.Context) error {
	defer d.checks.stop()

	var ticks <-chan time.Time
	for isTick := false; ; {
		in := d.input(isTick)
		state, changed := d.rollouts.step(in)
		d.checks.run(ctx, state.Checks(in), state.Phase.Applied())
		if changed {
			d.kick()
		}

		if !state.NeedsTicks() {
			ticks = nil
		} else if ticks == nil {
			ticks = time.Tick(d.checks.tick)
		}

		select {
		case <-ctx.Done():
			return nil
		case <-d.rollouts.wake:
			isTick = false
		case <-ticks:
			isTick = true
		}
	}
}

func (d *rolloutDriver) input(isTick bool) rollout.Input {
	in := rollout.Input{Self: d.o.Node, Tick: isTick}
	progress := d.documents.Progress()
	if progress.Pending == nil {
		return in
	}

	members := d.gossip.snapshot()
	in.Joined = members.Joined
	in.Protected = d.sync.protected(progress.Confirmed.Config, progress.Pending.Config).names()
	in.Results = d.checks.results()

	for _, p := range members.Peers {
		if p.External || progress.Revoked[p.Name].Excludes(p.PublicKey) {
			continue
		}

		// A stopped daemon gives no verdict, although its pods may work.
		in.Peers = append(in.Peers, rollout.Peer{Name: p.Name, Alive: p.State == view.Alive && !p.Stopping, Verdict: p.Rollout})
	}
	return in
}

// Finish implements finisher. Each change of the documents or of a peer causes a round.
func (d *rolloutDriver) Finish(report.Snapshot) { wake.Signal(d.rollouts.wake) }

// Problems implements component. Daemon.Status reports on rollouts, also before the first round.
func (*rolloutDriver) Problems(report.Snapshot) []view.Problem { return nil }

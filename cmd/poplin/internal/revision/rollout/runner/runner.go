// Package runner carries out the probation that package rollout decides on: it steps the state machine,
// runs its checks, tells the follower which revision to run, and saves the state.
//
//	runner.go    the state of a rollout, between the follower and the state directory
//	driver.go    the loop that steps it
//	checks.go    the probes, which use reach.go for servers outside of the cluster
//	servers.go   the servers that a node must keep reaching
//	allowed.go   the part of a revision that a node follows on probation
package runner

import (
	"cmp"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/changes"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/history"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout/progress"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/wake"
)

// savedRollout is what a rollout keeps across restarts.
type savedRollout struct {
	State rollout.State `json:"state,omitzero"`
	// Since is the first revision that had the change.
	Since   string              `json:"since,omitempty"`
	Revoked rollout.Revocations `json:"revoked,omitempty"`
}

// Options configure a Runner.
type Options struct {
	Node, StateDir, ConfigDir string
	Documents                 *revision.Follower
	// Wake receives when the state of Documents has changed. The Runner sends to it, too.
	Wake chan struct{}
	Log  *slog.Logger
}

// Runner connects the state machine of package rollout to the documents and the state directory.
// It is safe for concurrent use.
type Runner struct {
	o       Options
	servers Servers

	mu        sync.Mutex
	current   savedRollout
	written   savedRollout
	published record.Verdict
	// excluded has the peers that the pending change refuses, by the keys that they publish.
	excluded []string
	// network is the network digest of confirmed, and extended is rollout.Input.Extended.
	confirmed         *schema.Config
	network, extended string
}

// New returns a Runner. Restore must be called before the follower is offered a revision.
func New(o Options) *Runner { return &Runner{o: o, servers: Servers{ConfigDir: o.ConfigDir}} }

// Restore continues from the state directory, after the documents were restored. An unreadable file
// is an error, because it may have revocations.
func (r *Runner) Restore() error {
	r.mu.Lock()
	defer r.mu.Unlock()

	if err := durable.Load(r.o.StateDir, durable.Rollout, &r.written); err != nil {
		return err
	}
	r.current = r.written
	r.current.State = rollout.Restart(r.written.State, r.o.Node)
	r.o.Documents.EnableProbation(r.o.Node, r.current.Revoked)
	return nil
}

// step advances the rollout with what is known about the cluster, and carries out the result. It returns
// the new state, and whether a round is necessary.
func (r *Runner) step(in rollout.Input) (_ rollout.State, changed bool) {
	r.mu.Lock()
	defer r.mu.Unlock()

	progress := r.o.Documents.Progress()
	in.Confirmed = r.networkOf(progress.Confirmed.Config)
	in.Extended = r.extended
	if !progress.Known { // the saved state waits for the revision that it is about
		return rollout.State{}, r.publish(rollout.Step(r.current.State, in).Verdict)
	}

	pending := cmp.Or(progress.Pending, &revision.Pending{})
	in.Candidate, in.Refusal, in.Forced = pending.Network, pending.Refusal, pending.Forced
	in.Together = progress.Pending != nil && rollout.Together(progress.Confirmed.Config, pending.Config)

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
	changed = r.o.Documents.Try(trying)
	r.recordOutcome(next.State.Verdict)

	if v := next.State.Verdict; v != r.published && pending.Network != "" {
		r.o.Log.Info("rollout", "revision", pending.Revision, "phase", v.Phase, "attempt", v.Attempt, "reason", v.Reason)
	}
	return next.State, r.publish(next.State.Verdict) || changed
}

func (r *Runner) confirm(network string, wasTried bool) {
	if !wasTried {
		const reason = "poplin/force skipped the probation"
		r.o.Documents.AmendHistory(func(log history.Log) history.Log { return log.Conclude(network, api.OutcomeApplied, reason) })
	}
	r.o.Documents.Confirm(network)
}

func (r *Runner) networkOf(confirmed *schema.Config) string {
	if r.confirmed == nil || !rollout.SameNetwork(r.confirmed, confirmed) {
		r.extended = ""
		if r.current.State.Phase == record.PhaseConfirmed && r.confirmed != nil && rollout.Harmless(r.confirmed, confirmed) {
			r.extended = r.network
		}
		r.network = rollout.Digest(confirmed)
	}
	r.confirmed = confirmed
	return r.network
}

func (r *Runner) publish(v record.Verdict) (changed bool) {
	changed = v != r.published
	r.published = v
	return changed
}

// save writes the state if it has changed. A cluster without spec.rollout needs the file only for revocations.
func (r *Runner) save(next savedRollout) error {
	if next.State.Phase == record.PhaseAdopted {
		next.State = rollout.State{}
	}
	if next.State.Verdict == r.written.State.Verdict && maps.Equal(next.Revoked, r.written.Revoked) {
		return nil
	}

	// A revocation may go only once the confirmed revision that replaces it is saved.
	if r.o.Documents.Save(); r.o.Documents.State().Problem != "" {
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
func (r *Runner) recordOutcome(v record.Verdict) {
	outcome, reason := api.OutcomeProbation, ""
	if v.Phase == record.PhaseFailed {
		outcome, reason = api.OutcomeRolledBack, v.Reason
	}
	r.o.Documents.AmendHistory(func(log history.Log) history.Log { return log.Conclude(v.Network, outcome, reason) })
}

// Retry begins another attempt if the named revision was rolled back, and reports whether it was.
func (r *Runner) Retry(id string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()

	p, s := r.o.Documents.Progress().Pending, r.current.State
	if p == nil || s.Network != p.Network || s.Phase != record.PhaseFailed {
		return false
	}
	if !progress.WantedRevision(id).Identifies(p.Revision, p.Digest, r.current.Since) {
		return false
	}

	r.current.State = s.Retry()
	wake.Signal(r.o.Wake)
	return true
}

// Verdict returns what this node tells the others.
func (r *Runner) Verdict() record.Verdict {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.published.Phase == "" { // before the first step
		return record.Verdict{Network: r.networkOf(r.o.Documents.Progress().Confirmed.Config), Phase: record.PhaseAdopted}
	}
	return r.published
}

// Describe returns the status of the rollout, or nil without spec.rollout.
func (r *Runner) Describe() *api.Rollout {
	r.mu.Lock()
	defer r.mu.Unlock()

	progress := r.o.Documents.Progress()
	if progress.Confirmed == nil || !progress.Confirmed.Config.Cluster.Rollout.Probation && progress.Pending == nil {
		return nil
	}

	out := &api.Rollout{Confirmed: r.networkOf(progress.Confirmed.Config), Revoked: r.revokedNames(progress)}
	out.Protected = r.servers.protected(configsOf(progress)...).names()
	out.Verdict = record.Verdict{Network: out.Confirmed, Phase: record.PhaseAdopted}
	if p := progress.Pending; p != nil {
		out.Revision, out.Since = p.Revision, p.Revision
		out.PolicyChanges = changes.Policies(progress.Confirmed.Config, p.Config)
		out.Verdict = record.Verdict{Network: p.Network, Phase: record.PhasePreparing, Attempt: 1}
	}

	if s := r.current.State; s.Network == out.Network && s.Phase.Settled() == out.Phase.Settled() {
		out.Verdict = s.Verdict
		out.Since = r.current.Since
		out.Awaited = s.Overdue()
	}
	return out
}

// revokedNames returns the members that lose their membership or a key. A Node's first key takes nothing from the host that has it.
func (r *Runner) revokedNames(progress revision.Progress) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(progress.Revoked)), func(name string) bool {
		before := progress.Confirmed.Config.Node(name)
		isFirstKey := !progress.Revoked[name].Removed && before != nil && before.PublicKey == ""
		return isFirstKey && !slices.Contains(r.excluded, name)
	})
}

package daemon

import (
	"cmp"
	"sync"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/health/report"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
)

// statusRecorder records what the daemon did. It is safe for concurrent use.
type statusRecorder struct {
	mu sync.Mutex
	round.Snapshot
	outcome   revisionOutcome
	endpoints endpointHistory
	relapses  relapses
	// lastSynced is the latest SyncedDigest that was not empty.
	lastSynced string
}

// snapshot returns a copy.
func (s *statusRecorder) snapshot() round.Snapshot {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.Snapshot
}

// appliedRevision returns the revision of the last round or nil, and why it is not applied or "".
func (s *statusRecorder) appliedRevision() (_ *revision.Revision, unapplied string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.outcome.revision, s.outcome.unapplied
}

// restoreOutcome takes over what the previous daemon has published about its revision.
func (s *statusRecorder) restoreOutcome(published record.Info) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.outcome.revision == nil && published.Unapplied == "" {
		s.outcome.appliedEarlier = published.Digest
	}
}

// setWaiting records what the daemon needs before it can compute a desired state.
func (s *statusRecorder) setWaiting(what string) {
	s.mu.Lock()
	s.Waiting = what
	s.mu.Unlock()
}

// recordResult records the inputs and the result of a round.
func (s *statusRecorder) recordResult(in round.Inputs, result round.Result) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.Inputs, s.Result, s.Waiting, s.Updating = in, result, result.Waiting, true
	s.recordOutages()
}

// recordOutages updates what is known about the endpoints of the result. A snapshot must have both from the same
// round, or an outage would seem to end while that round is applied. The caller holds the lock.
func (s *statusRecorder) recordOutages() {
	if s.Inputs.Revision != nil {
		s.LostEndpoints = s.endpoints.record(s.Inputs.Revision.Config.Services, s.Result.Services)
		s.Unsteady = s.relapses.record(s.Snapshot, time.Now())
	}
}

// recordRound records the outcome of a round, and returns the new snapshot.
func (s *statusRecorder) recordRound(r reconciler.Round) round.Snapshot {
	s.mu.Lock()
	defer s.mu.Unlock()

	if !s.Updating { // the round has no result, but time has passed
		s.recordOutages()
	}

	s.Rounds++
	s.LastRound, s.Updating = r, false
	s.SyncedDigest = ""
	if r.Settled() && s.Waiting == "" {
		s.SyncedDigest = s.Inputs.Revision.Digest
	}
	for _, op := range r.Done {
		if op.Cause == reconciler.CauseDrift {
			s.Drift++
			s.LastDrift = &api.Drift{What: op.Object().String(), At: r.Started}
		}
	}
	if len(r.Plan) > 0 || r.Err != nil {
		s.LastApply = report.SummarizeApply(r, s.Inputs)
		if took := s.reactionTime(r); took > 0 {
			s.LastApply.Reaction = took.String()
		}
	}

	// A new revision may need no operation of the round, for example if it changes only the firewall.
	isNew := s.SyncedDigest != "" && s.SyncedDigest != s.lastSynced
	s.lastSynced = cmp.Or(s.SyncedDigest, s.lastSynced)
	if (r.Err == nil || len(r.Done) > 0) && (s.Applied == nil || len(r.Plan) > 0 || isNew) {
		s.Applied = new(r.Started.Add(r.Took))
	}

	s.outcome.record(s.Snapshot)
	return s.Snapshot
}

// reactionTime returns the time from the snapshot of a revision until its first
// plan was applied, or 0 for other plans.
func (s *statusRecorder) reactionTime(r reconciler.Round) time.Duration {
	revision := s.Inputs.Revision
	if revision == nil || revision.Offered.IsZero() || r.Applied.IsZero() || revision.Digest == s.AppliedDigest {
		return 0
	}
	if cause := r.Plan[0].Cause; cause != reconciler.CauseConfig && cause != reconciler.CauseStart {
		return 0
	}
	s.AppliedDigest = revision.Digest
	return r.Applied.Sub(revision.Offered)
}

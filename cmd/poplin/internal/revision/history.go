package revision

import (
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/changes"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/history"
	"github.com/poplin-net/poplin/overlay/durable"
)

// savedHistory is the history, with whether the state directory has it.
type savedHistory struct {
	log     history.Log
	unsaved bool
}

func (h *savedHistory) set(log history.Log) { *h = savedHistory{log, true} }

// History returns the last revisions, the newest first.
func (f *Follower) History() history.Log {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.history.log
}

// AmendHistory adds what only the daemon knows: the verdict on a probation, or a refusal of `poplin sync`.
func (f *Follower) AmendHistory(amend func(history.Log) history.Log) {
	f.mu.Lock()
	defer f.mu.Unlock()

	sameOutcome := func(a, b api.HistoryEntry) bool {
		return a.Revision == b.Revision && a.Outcome == b.Outcome && a.Reason == b.Reason
	}
	if log := amend(f.history.log); !slices.EqualFunc(log, f.history.log, sameOutcome) {
		f.history.set(log)
	}
}

// describe returns the entry of a valid revision, with what it changes for this node.
func (f *Follower) describe(next *Revision) api.HistoryEntry {
	e := api.HistoryEntry{Time: time.Now(), Revision: next.ID, Digest: next.Digest}
	if bases := f.accepted(); len(bases) > 0 {
		return history.Describe(e, bases[0].Digest, changes.Between(bases[0].Config, next.Config))
	}
	return history.Describe(e, "", changes.Between(nil, next.Config))
}

func (f *Follower) record(e api.HistoryEntry, outcome api.Outcome, reason string) {
	e.Outcome = outcome
	e.Reason = reason
	f.history.set(f.history.log.Add(e))
}

func (f *Follower) restoreHistory() {
	if err := durable.Load(f.stateDir, durable.History, &f.history.log); err != nil {
		f.history.log = nil
		f.log.Warn("the history of revisions is lost", "error", err)
	}
}

// saveHistory writes the history if it has changed. The caller must hold f.writeMu.
func (f *Follower) saveHistory() {
	f.mu.Lock()
	h := f.history
	f.history.unsaved = false
	f.mu.Unlock()

	if !h.unsaved {
		return
	}
	if err := durable.Save(f.stateDir, durable.History, h.log); err != nil {
		f.log.Warn("cannot save the history of revisions", "error", err)

		f.mu.Lock()
		defer f.mu.Unlock()
		f.history.unsaved = true
	}
}

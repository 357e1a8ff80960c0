package revision

import (
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/source"
)

// version is a revision with the tree that Save writes for it.
type version struct {
	revision *Revision
	tree     source.Tree
}

// fallback remembers to which revision the node returns if a new one makes a round panic.
type fallback struct {
	tree    source.Tree // of the current revision
	running version     // of the round in progress
	last    version     // of the last round that did not panic, or the saved copy

	onProbation bool // running is not confirmed
}

// BeginRound returns the current revision, and notes that a round uses it.
func (f *Follower) BeginRound() *Revision {
	f.mu.Lock()
	defer f.mu.Unlock()

	f.fallback.running = version{f.current, f.fallback.tree}
	if f.fallback.onProbation = f.probation.trying; f.probation.trying {
		f.fallback.running = f.probation.candidate
	}
	return f.running()
}

// EndRound notes that the round has ended. defect is the error of its panic, or nil. If the
// first round of a revision panics, EndRound rejects that revision, returns to the one
// before it, and reports true. Otherwise the node would have no DNS after its next start.
// The revocations of the rejected revision stay.
func (f *Follower) EndRound(defect error) (rejected bool) {
	f.mu.Lock()
	defer f.mu.Unlock()

	tried, last := f.fallback.running, f.fallback.last
	f.fallback.running = version{}
	switch {
	case tried.revision == nil:
		return false
	case f.fallback.onProbation:
		if candidate := f.probation.candidate.revision; defect == nil || candidate == nil || candidate.Digest != tried.revision.Digest {
			return false
		}
		f.withdrawUnless("")
		return f.reject(tried.tree, diagnosticsOf(defect))
	case defect == nil:
		f.fallback.last = tried
		return false
	case last.revision == nil || last.revision.Digest == tried.revision.Digest || f.current.Digest != tried.revision.Digest:
		return false
	}

	admitted := f.running().Config
	f.keep(last.revision, last.tree)
	f.revoke(admitted)
	f.reject(tried.tree, diagnosticsOf(defect))
	return true
}

func diagnosticsOf(err error) schema.Diagnostics {
	return schema.Diagnostics{{Severity: schema.Error, Message: err.Error()}}
}

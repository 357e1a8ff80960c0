package source

import (
	"errors"
	"slices"
	"time"

	"github.com/poplin-net/poplin/schema/wake"
)

// State is the state of the directory.
type State string

// The states. In all but StateOK, Snapshot.Tree is the last accepted tree, if any.
const (
	StateOK       State = "ok"
	StateWaiting  State = "waiting"  // no version was accepted yet
	StateUnstable State = "unstable" // still being written after Options.Wait
	StateEmpty    State = "empty"    // no documents
	StateMissing  State = "missing"  // does not exist
	StateRefused  State = "refused"  // contains something that is not allowed or cannot be read
)

// Snapshot is the result of the latest scan.
type Snapshot struct {
	Tree    Tree // the last accepted version; Digest is "" if there is none
	State   State
	Problem string // one line, "" in StateOK
	// Polling is whether changes are found by polling. PollReason says why.
	Polling    bool
	PollReason string
	At         time.Time // when the snapshot last changed
}

// same reports whether two snapshots are equal, except for At.
func (s Snapshot) same(o Snapshot) bool {
	return s.State == o.State && s.Problem == o.Problem &&
		s.Polling == o.Polling && s.PollReason == o.PollReason && s.Tree.SameVersion(o.Tree) &&
		slices.Equal(s.Tree.Warnings, o.Tree.Warnings) && slices.Equal(s.Tree.Unsafe, o.Tree.Unsafe) &&
		slices.Equal(s.Tree.Dangling, o.Tree.Dangling)
}

// stateOf returns the state for an error of a scan.
func stateOf(err error) State {
	switch {
	case err == nil:
		return StateOK
	case errors.Is(err, ErrMissing):
		return StateMissing
	case errors.Is(err, ErrEmpty):
		return StateEmpty
	case errors.Is(err, ErrUnstable):
		return StateUnstable
	}
	return StateRefused
}

// newSnapshot returns a snapshot with the last accepted tree and the state for err.
func (w *Watcher) newSnapshot(err error) Snapshot {
	return Snapshot{
		Tree:       w.Latest().Tree,
		State:      stateOf(err),
		Problem:    errorText(err),
		Polling:    w.pollReason != "",
		PollReason: w.pollReason,
	}
}

// publish makes s the latest snapshot and signals Changes, unless s equals the
// previous one.
func (w *Watcher) publish(s Snapshot) {
	w.mu.Lock()
	old := w.latest
	if s.same(old) {
		w.mu.Unlock()
		return
	}
	s.At = time.Now()
	w.latest = s
	w.mu.Unlock()
	wake.Signal(w.changes)
	w.log(s, old)
}

// log logs a change of the directory's state in one line. The parser logs
// problems in the documents.
func (w *Watcher) log(s, old Snapshot) {
	if s.Polling && s.PollReason != old.PollReason {
		w.o.Log.Warn("polling the directory", "root", w.o.Root, "reason", s.PollReason)
	}
	switch {
	case s.Problem != "" && s.Problem != old.Problem:
		w.o.Log.Warn("cannot use the directory", "root", w.o.Root, "state", s.State, "problem", s.Problem)
	case s.State == StateOK && old.Problem != "" && old.State != StateWaiting:
		w.o.Log.Info("can use the directory again", "root", w.o.Root, "revision", s.Tree.Label())
	}
}

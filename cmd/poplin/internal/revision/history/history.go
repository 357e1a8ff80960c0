// Package history records a node's last revisions, and recognizes their reverts. It is pure.
package history

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/changes"
)

const (
	maxEntries = 10
	maxNames   = 20 // of one list
)

// Describe returns an entry with the changes since the revision with the digest previous.
func Describe(e api.HistoryEntry, previous string, kinds []changes.Kind) api.HistoryEntry {
	e.Previous = previous
	e.Additions = digestNames(kinds, func(k changes.Kind) []string { return k.Added })

	add := func(kind, action string, names []string) {
		if len(names) > 0 {
			first := slices.Clone(names[:min(len(names), maxNames)])
			e.Changes = append(e.Changes, api.HistoryChange{Kind: kind, Action: action, Count: len(names), Names: first})
		}
	}
	for _, k := range kinds {
		add(k.Kind, "added", k.Added)
		add(k.Kind, "changed", k.Changed)
		add(k.Kind, "removed", k.Removed)
	}
	return e
}

// digestNames returns "" if there are no names.
func digestNames(kinds []changes.Kind, list func(changes.Kind) []string) string {
	h := sha256.New()
	isEmpty := true
	for _, k := range kinds {
		for _, name := range list(k) {
			fmt.Fprintln(h, k.Kind, name)
			isEmpty = false
		}
	}

	if isEmpty {
		return ""
	}
	return hex.EncodeToString(h.Sum(nil)[:8])
}

// Log has the last entries, the newest first. Its methods return a changed copy.
type Log []api.HistoryEntry

// Add adds an entry. If the newest one is about the same revision, it gets the outcome instead.
func (l Log) Add(e api.HistoryEntry) Log {
	if len(l) == 0 || l[0].Revision != e.Revision || l[0].Digest != e.Digest {
		return append(Log{e}, l[:min(len(l), maxEntries-1)]...)
	}

	out := slices.Clone(l)
	out[0].Outcome = e.Outcome
	out[0].Reason = e.Reason
	out[0].Network = e.Network
	return out
}

// later starts the reason of the revisions that share the outcome of an earlier one.
const later = "it has the change of "

// Conclude sets the outcome of the revisions that took part in the last rollout, which has that
// network digest. A rollback stays in the log, unless the change is tried again.
func (l Log) Conclude(network string, outcome api.Outcome, reason string) Log {
	end := slices.IndexFunc(l, func(e api.HistoryEntry) bool {
		return wasAccepted(e) && (e.Network != network || e.Outcome != api.OutcomeProbation && e.Outcome != api.OutcomeRolledBack)
	})
	if end < 0 {
		end = len(l)
	}

	out := slices.Clone(l)
	for i, e := range slices.Backward(out[:end]) {
		if e.Outcome == api.OutcomeProbation || e.Outcome == api.OutcomeRolledBack && outcome != api.OutcomeWithdrawn {
			out[i].Outcome = outcome
			out[i].Reason = reason
			if reason != "" && !strings.HasPrefix(reason, later) {
				reason = later + e.Revision
			}
		}
	}
	return out
}

// Returns reports whether going from the revision with the digest current to next undoes the last step.
func (l Log) Returns(current, next string) bool {
	i := slices.IndexFunc(l, func(e api.HistoryEntry) bool { return e.Digest == current && e.Previous != current && wasAccepted(e) })
	return i >= 0 && l[i].Previous == next
}

// Reverts reports whether a change removes just the documents that one revision has added. The
// first revision has added all, so it does not count.
func (l Log) Reverts(kinds []changes.Kind) bool {
	removed := digestNames(kinds, func(k changes.Kind) []string { return k.Removed })
	addedThem := func(e api.HistoryEntry) bool { return e.Additions == removed && e.Previous != "" && wasAccepted(e) }
	return removed != "" && slices.ContainsFunc(l, addedThem)
}

// IsRolledBack reports whether the last accepted revision has a network digest, and was rolled back. A
// revision with the same digest is not tried again either.
func IsRolledBack(l Log, network string) bool {
	i := slices.IndexFunc(l, wasAccepted)
	return i >= 0 && l[i].Network == network && l[i].Outcome == api.OutcomeRolledBack
}

func wasAccepted(e api.HistoryEntry) bool {
	return e.Outcome != api.OutcomeHeldBack && e.Outcome != api.OutcomeRejected && e.Outcome != api.OutcomeRefused
}

//gate:norace The package has no goroutines.

package progress

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/poplin-net/poplin/cmd/internal/syncstate"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
)

// TestOf describes each situation twice: as a peer publishes it, and as the node's own status has it.
// Both must give the same outcomes. The node follows the revision a.
func TestOf(t *testing.T) {
	verdict := func(phase record.Phase) record.Verdict { return record.Verdict{Phase: phase, Reason: "why"} }
	pending := func(phase record.Phase, label string) *api.Rollout {
		return &api.Rollout{Verdict: verdict(phase), Revision: label}
	}

	running := Outcome{"a", Running, ""}
	offered := record.Delivery{Offered: "b"}
	held := record.Delivery{Offered: "b", Held: "limit"}
	heldBack := &api.HeldBack{Revision: "b", Reason: "limit"}
	invalid := schema.Diagnostics{{Severity: schema.Error, File: "web.yaml", Line: 3, Message: "bad"}}

	for name, c := range map[string]struct {
		peer api.Peer
		own  api.Status
		want []Outcome
	}{
		"no rollout": {want: []Outcome{running}},
		"confirmed": {
			api.Peer{Rollout: verdict(record.PhaseConfirmed)},
			api.Status{Rollout: pending(record.PhaseConfirmed, "")},
			[]Outcome{running},
		},
		"still reading": {
			api.Peer{Delivery: offered},
			api.Status{Source: api.Source{Revision: "b"}},
			[]Outcome{running},
		},
		"unapplied": {
			api.Peer{Unapplied: "no route"},
			api.Status{Unapplied: "no route"},
			[]Outcome{{"a", Unapplied, "no route"}},
		},
		"rejected": {
			api.Peer{Rejected: &record.Rejection{Revision: "b", Error: "web.yaml:3: bad"}},
			api.Status{Rejected: &api.Rejected{Revision: "b", Diagnostics: invalid}},
			[]Outcome{{"b", Rejected, "web.yaml:3: bad"}, running},
		},
		"held back, and a later one refused": {
			api.Peer{Delivery: record.Delivery{Offered: "b", Held: "limit", Refused: record.Rejection{Revision: "c", Error: "unsigned"}}},
			api.Status{HeldBack: heldBack, Sync: &syncstate.Status{Refused: &syncstate.Refusal{Revision: "c", Reason: "unsigned"}}},
			[]Outcome{{"c", Refused, "unsigned"}, {"b", HeldBack, "limit"}, running},
		},
		"held back in a rollout": {
			api.Peer{Delivery: held, Rollout: verdict(record.PhaseRefused)},
			api.Status{HeldBack: heldBack, Rollout: pending(record.PhaseRefused, "b"), Source: api.Source{Revision: "c"}},
			[]Outcome{{"b", HeldBack, "limit"}, running},
		},
		"no longer held back": {
			api.Peer{Delivery: offered, Rollout: verdict(record.PhaseRefused)},
			api.Status{Rollout: pending(record.PhaseRefused, "b")},
			[]Outcome{{"b", OnProbation, "refused"}, running},
		},
		"before the trial": {
			api.Peer{Delivery: offered, Rollout: verdict(record.PhaseReady)},
			api.Status{Rollout: pending(record.PhaseReady, "b")},
			[]Outcome{{"b", OnProbation, "ready"}, running},
		},
		"in the trial": {
			api.Peer{Rollout: verdict(record.PhaseTrying), Unapplied: "no route"},
			api.Status{Rollout: pending(record.PhaseTrying, "a"), Unapplied: "no route"},
			[]Outcome{{"a", OnProbation, "trying"}},
		},
		"rolled back": {
			api.Peer{Delivery: offered, Rollout: verdict(record.PhaseFailed)},
			api.Status{Rollout: pending(record.PhaseFailed, "b"), Source: api.Source{Revision: "c"}},
			[]Outcome{{"b", RolledBack, "why"}, running},
		},
	} {
		t.Run(name, func(t *testing.T) {
			c.peer.Revision = "a"
			if diff := cmp.Diff(c.want, Of(c.peer)); diff != "" {
				t.Errorf("peer (-want +got):\n%s", diff)
			}

			c.own.Revision = "a"
			if diff := cmp.Diff(c.want, Of(Self(c.own, time.Now()))); diff != "" {
				t.Errorf("own node (-want +got):\n%s", diff)
			}
		})
	}
}

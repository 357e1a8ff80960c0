package cli

import (
	"fmt"
	"strings"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/sync/syncstate"
	"github.com/poplin-net/poplin/overlay/record"
)

// probationText says how far a pending change is, after "it is".
func probationText(r *api.Rollout) string {
	text := "on probation: "
	switch r.Phase {
	case record.PhaseRefused:
		return "held back: " + r.Reason
	case record.PhasePreparing:
		text += "preparing"
	case record.PhaseReady:
		text += "waiting until the other nodes are ready"
	case record.PhasePassed:
		text += "waiting until the other nodes have passed"
	default:
		text += "being tested"
	}

	if r.Attempt > 1 {
		text += fmt.Sprintf(" (attempt %d; before, %s)", r.Attempt, r.Reason)
	}
	return text
}

// rolloutText says what a rollout protects.
func rolloutText(r *api.Rollout) string {
	text := "protects " + strings.Join(r.Protected, ", ")
	if len(r.Protected) == 0 {
		text = "protects no server outside the cluster; see spec.rollout.protect"
	}

	if len(r.Revoked) > 0 {
		text += "; revoked: " + strings.Join(r.Revoked, ", ")
	}
	return text
}

func syncText(s *syncstate.Status, now time.Time) string {
	if s.Fetched.IsZero() {
		return s.Source + " (not fetched yet)"
	}
	return s.Source + " (fetched " + ago(now, s.Fetched) + " ago)"
}

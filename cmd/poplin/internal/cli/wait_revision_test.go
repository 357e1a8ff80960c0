package cli

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/syncstate"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/status"
	"github.com/poplin-net/poplin/cmd/poplin/internal/health/report"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout/progress"
	"github.com/poplin-net/poplin/overlay/record"
)

// TestRolloutOutcomes checks what wait, status and its exit code say about the commit bbbbbbb.
func TestRolloutOutcomes(t *testing.T) {
	const commit = "bbbbbbb1234567890bbbbbbb1234567890123456"
	verdict := func(phase record.Phase) record.Verdict {
		return record.Verdict{Network: "new", Phase: phase, Attempt: 1, Reason: "why"}
	}
	pending := func(s *api.Status, phase record.Phase) {
		s.Source.Revision = "bbbbbbb"
		s.Rollout = &api.Rollout{Verdict: verdict(phase), Confirmed: "old", Revision: "bbbbbbb", Since: "bbbbbbb"}
	}
	confirmed := func(s *api.Status) {
		s.Revision, s.Digest, s.Source.Revision = "bbbbbbb", "b", "bbbbbbb"
		s.Rollout = &api.Rollout{Verdict: verdict(record.PhaseConfirmed), Confirmed: "new"}
	}
	peerRuns := func(s *api.Status, phase record.Phase) {
		s.Peers[0].Revision, s.Peers[0].Digest, s.Peers[0].Rollout = "bbbbbbb", "b", verdict(phase)
	}

	for name, c := range map[string]struct {
		change            func(*api.Status)
		done              bool
		obstacle, problem string
		code              int
	}{
		"not fetched yet": {change: func(*api.Status) {}},
		"on probation": {change: func(s *api.Status) {
			pending(s, record.PhasePassed)
			peerRuns(s, record.PhasePassed)
			s.Revision, s.Digest, s.OnProbation = "bbbbbbb", "b", true
		}},
		"peer on probation": {change: func(s *api.Status) { confirmed(s); peerRuns(s, record.PhasePassed) }},
		"confirmed":         {change: func(s *api.Status) { confirmed(s); peerRuns(s, record.PhaseConfirmed) }, done: true},
		"peer without a verdict": {change: func(s *api.Status) { confirmed(s); peerRuns(s, ""); s.Peers[0].Rollout.Network = "" },
			done: true},
		"rolled back": {
			change:   func(s *api.Status) { pending(s, record.PhaseFailed) },
			obstacle: "rolled back: why", problem: "revision-rolled-back", code: exit.HeldBack,
		},
		"blocked": {
			change: func(s *api.Status) {
				pending(s, record.PhasePreparing)
				s.Peers[0].Rollout = verdict(record.PhaseRefused)
			},
			obstacle: "held back by b: why", problem: "revision-blocked", code: exit.HeldBack,
		},
		"peer behind": {
			change: func(s *api.Status) {
				confirmed(s)
				s.Peers[0].Rollout, s.Peers[0].Delivery.Offered = verdict(record.PhaseFailed), "bbbbbbb"
			},
			obstacle: "b has rolled it back: why", problem: "nodes-behind",
		},
		"held without spec.rollout": {
			change: func(s *api.Status) {
				s.Rollout, s.Source.Revision, s.HeldBack = nil, "bbbbbbb", &api.HeldBack{Revision: "bbbbbbb", Reason: "why"}
			},
			code: exit.HeldBack,
		},
		"refused": {
			change:   func(s *api.Status) { s.Sync.Refused = &syncstate.Refusal{Revision: commit, Reason: "why"} },
			obstacle: "poplin sync on a refuses it: why", problem: "sync-refused", code: exit.Invalid,
		},
		"peer refuses the same documents": {
			change: func(s *api.Status) {
				confirmed(s)
				peerRuns(s, record.PhaseConfirmed)
				s.Peers[0].Revision, s.Peers[0].Delivery.Refused = "aaaaaaa", record.Rejection{Revision: "bbbbbbb", Error: "why"}
			},
			obstacle: "poplin sync on b refuses it: why",
		},
		"peer refuses another": {change: func(s *api.Status) { s.Peers[0].Delivery.Refused = record.Rejection{Revision: "ccccccc"} }},
		"unreachable": {
			change:   func(s *api.Status) { s.Sync.Error = "why" },
			obstacle: "on a, poplin sync cannot fetch: why", problem: "sync-failed",
		},
		"unreachable for long": {
			change:   func(s *api.Status) { s.Sync.Error, s.Sync.Fetched = "why", time.Now().Add(-time.Hour) },
			obstacle: "cannot fetch", problem: "sync-failed", code: exit.Differences,
		},
		"lost after it": {change: func(s *api.Status) { pending(s, record.PhaseReady); s.Sync.Error = "why" }, problem: "sync-failed"},
		"stale": {
			change:   func(s *api.Status) { s.Sync.StaleAfter = time.Now().Add(-time.Second) },
			obstacle: "on a, poplin sync has stopped", problem: "sync-stale", code: exit.Differences,
		},
		"peer is stale": {change: func(s *api.Status) { s.Peers[0].Delivery.Failure = "why" }, obstacle: "on b, why"},
	} {
		t.Run(name, func(t *testing.T) {
			old := record.Verdict{Network: "old", Phase: record.PhaseAdopted}
			s := api.Status{
				Node: "a", InSync: true, Revision: "aaaaaaa", Digest: "a", Source: api.Source{Revision: "aaaaaaa"},
				Rollout: &api.Rollout{Verdict: old, Confirmed: "old"},
				Sync:    &syncstate.Status{Fetched: time.Now(), StaleAfter: time.Now().Add(time.Hour)},
				Peers:   []api.Peer{{Name: "b", State: "alive", Revision: "aaaaaaa", Digest: "a", Rollout: old}},
			}
			c.change(&s)
			report.AddSync(&s, s.Sync, time.Now())
			if s.Rollout != nil {
				report.AddRollout(&s, s.Rollout)
			}

			if done, missing := progress.Follows(s, commit, true); done != c.done {
				t.Errorf("done: %t (%s)", done, missing)
			}
			if got := progress.Obstacle(s, commit, true); !strings.Contains(got, c.obstacle) || (got == "") != (c.obstacle == "") {
				t.Errorf("obstacle %q, want %q", got, c.obstacle)
			}
			if code, _ := exit.Status(status.CheckStatus(s)); code != c.code {
				t.Errorf("exit code %d, want %d", code, c.code)
			}

			var codes []string
			for _, p := range s.Problems {
				codes = append(codes, string(p.Code))
			}
			if !slices.Equal(codes, strings.Fields(c.problem)) {
				t.Errorf("problems %v, want %q", codes, c.problem)
			}
		})
	}
}

func TestWaitForACommitWithTheSameDocuments(t *testing.T) {
	const digest = "sha256:0123456789abcdef"

	for _, c := range []struct {
		wanted, own, peer string
		done              bool
	}{
		{"bbbbbbb123", "bbbbbbb", "aaaaaaa", false},
		{"bbbbbbb123", "main@bbbbbbb", "main@aaaaaaa", false},
		{"v2", "v2", "v1", false},
		{"sha256:222222222222", "sha256:222222222222", "sha256:111111111111", false}, // artifacts
		{"main@bbbbbbb", "main@bbbbbbb", "bbbbbbb", true},
		{"bbbbbbb", "bbbbbbb", "sha256:0123456789ab", true}, // a plain directory
		{"v2", "v2", "sha256:0123456789ab", true},
		{"v2", "v2", "", true},
		{digest, "bbbbbbb", "aaaaaaa", true},
	} {
		s := api.Status{
			InSync: true, Revision: c.own, Digest: digest,
			Peers: []api.Peer{{Name: "b", State: "alive", Revision: c.peer, Digest: digest}},
		}
		if done, missing := progress.Follows(s, c.wanted, true); done != c.done {
			t.Errorf("%+v: done is %t (%s)", c, done, missing)
		}
	}
}

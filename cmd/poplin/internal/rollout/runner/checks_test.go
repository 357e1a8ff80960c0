package runner

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/rollout"
	"github.com/poplin-net/poplin/cmd/poplin/internal/rounds"
	"github.com/poplin-net/poplin/cmd/poplin/planner"
	"github.com/poplin-net/poplin/cmd/poplin/revision"
	"github.com/poplin-net/poplin/schema/wake"
)

func TestSlowPingPassesAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := checkRunner{Node: Node{
			Tick:      time.Second,
			LastRound: func() rounds.Snapshot { return rounds.Snapshot{Inputs: planner.Inputs{Revision: &revision.Revision{}}} },
			PingOverlay: func(ctx context.Context, _ rounds.Snapshot, _ string, _ bool) bool {
				return wake.Wait(ctx, time.After(3100*time.Millisecond))
			},
		}}

		ctx, cancel := context.WithTimeout(t.Context(), 3500*time.Millisecond)
		defer cancel()

		var result runningCheck
		r.repeat(ctx, rollout.Check{Kind: rollout.Ping, Target: "home"}, &result)
		if !result.known || result.err != nil {
			t.Errorf("known: %t, error: %v", result.known, result.err)
		}
	})
}

package runner

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout"
	"github.com/poplin-net/poplin/schema/wake"
)

func TestSlowPingPassesAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := checkRunner{Node: Node{
			Tick:      time.Second,
			LastRound: func() Round { return Round{Revision: &revision.Revision{}} },
			PingOverlay: func(ctx context.Context, _ string, _ bool) bool {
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

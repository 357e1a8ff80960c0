package daemon

import (
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/schema"
)

// A change of only the firewall needs no operation of a round.
func TestRevisionWithoutOperationsHasItsOwnTime(t *testing.T) {
	var recorder statusRecorder
	start := time.Now()

	for i, step := range []struct {
		digest    string
		appliedIn int
	}{{"a", 0}, {"a", 0}, {"b", 2}, {"b", 2}} {
		var in round.Inputs
		in.Revision = &revision.Revision{Digest: step.digest, Config: &schema.Config{Cluster: &schema.Cluster{}}}
		recorder.recordResult(in, round.Result{})
		snap := recorder.recordRound(reconciler.Round{Verified: true, Started: start.Add(time.Duration(i) * time.Minute)})

		if got := int(snap.Applied.Sub(start).Minutes()); got != step.appliedIn {
			t.Errorf("after round %d, the revision counts as applied in round %d, want %d", i, got, step.appliedIn)
		}
	}
}

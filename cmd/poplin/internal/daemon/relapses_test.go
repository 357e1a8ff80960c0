package daemon

import (
	"strings"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/schema"
)

// Each character is a second: + with a ready endpoint, - without one, and U if the service is unsteady.
func TestCrashLoopIsOneOutage(t *testing.T) {
	for ready, want := range map[string]string{
		"++--++++":           "........",
		"-++++++++++-++":     "..............",
		"+-+-++-+++++++++++": "....UU.UUUUUUUUUU.",
	} {
		var r relapses
		got, now := "", time.Now()
		for _, state := range ready {
			front := services.Frontend{Total: 1, Ready: strings.Count(string(state), "+")}
			var snap round.Snapshot
			snap.Result.Services = []*services.Service{{Document: &schema.Service{}, Frontends: []services.Frontend{front}}}

			now = now.Add(time.Second)
			got += string(".U"[len(r.record(snap, now))])
		}
		if got != want {
			t.Errorf("%s: %s, want %s", ready, got, want)
		}
	}
}

// TestOutageLastsWhileRoundsApply looks at a crash loop between the result of each round and its end.
func TestOutageLastsWhileRoundsApply(t *testing.T) {
	var recorder statusRecorder
	in := round.Inputs{Revision: &revision.Revision{Config: &schema.Config{}}}

	for i, endpoints := range []int{1, 0, 1, 0, 1, 0} {
		front := services.Frontend{Total: endpoints, Ready: endpoints}
		front.Kind = services.ClusterIP
		service := &services.Service{Document: &schema.Service{}, Frontends: []services.Frontend{front}}

		var result round.Result
		result.Services = []*services.Service{service}
		recorder.recordResult(in, result)

		snap := recorder.snapshot()
		if isOut := round.IsDown(snap, service) || round.IsUnsteady(snap, schema.Name{}); isOut != (i != 0 && i != 2) {
			t.Errorf("round %d with %d endpoints: outage %v", i, endpoints, isOut)
		}
		recorder.recordRound(reconciler.Round{Verified: true})
	}
}

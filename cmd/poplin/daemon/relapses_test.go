package daemon

import (
	"strings"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/rounds"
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
			var snap rounds.Snapshot
			snap.Result.Services = []*services.Service{{Document: &schema.Service{}, Frontends: []services.Frontend{front}}}

			now = now.Add(time.Second)
			got += string(".U"[len(r.record(snap, now))])
		}
		if got != want {
			t.Errorf("%s: %s, want %s", ready, got, want)
		}
	}
}

// Package rounds has what the rounds of the daemon leave for its other parts. It is pure.
package rounds

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/planner"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/schema"
)

// Snapshot is the state of the daemon between two rounds.
type Snapshot struct {
	Inputs        planner.Inputs
	Result        planner.Result
	Waiting       string
	Updating      bool // Result or Inputs are newer than LastRound
	Rounds        int
	Drift         int
	LastDrift     *api.Drift
	LastApply     *api.Apply
	Applied       *time.Time
	LastRound     reconciler.Round
	SyncedDigest  string // digest of the revision that the host matches
	AppliedDigest string // digest of the last revision for which a plan was applied
	// LostEndpoints are the services that have had endpoints since the daemon started, but have none now.
	LostEndpoints []schema.Name
}

// FirstLines shortens a joined error to its first ten lines, without skipped operations.
func FirstLines(err error) string {
	skipped := func(line string) bool { return strings.HasSuffix(line, reconciler.ErrSkipped.Error()) }
	lines := slices.DeleteFunc(strings.Split(err.Error(), "\n"), skipped)
	if n := len(lines) - 10; n > 0 {
		lines = append(lines[:10], fmt.Sprintf("and %d more", n))
	}
	return strings.Join(lines, "; ")
}

package round

import (
	"slices"
	"strings"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/text"
)

// Snapshot is the state of the daemon between two rounds.
type Snapshot struct {
	Inputs        Inputs
	Result        Result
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
	// LostEndpoints are the services that have had endpoints but have none now, sorted.
	LostEndpoints []schema.Name
	// Unsteady are the services that have ready endpoints now, but keep losing them, sorted.
	Unsteady []schema.Name
}

// IsJoining reports whether the node does not know the current pods of its peers yet.
func IsJoining(snap Snapshot) bool { return snap.Inputs.Gossip && !snap.Inputs.Members.Joined }

// IsUnsteady reports whether the endpoints of a service keep coming and going.
func IsUnsteady(snap Snapshot, name schema.Name) bool {
	_, found := slices.BinarySearchFunc(snap.Unsteady, name, schema.Name.Compare)
	return found
}

// IsDown reports whether a service has no ready endpoint on any node, although it has others or has had some.
func IsDown(snap Snapshot, s *services.Service) bool {
	if len(s.Headless) > 0 || slices.ContainsFunc(s.Frontends, func(f services.Frontend) bool { return f.Ready > 0 }) {
		return false
	}

	hasAny := s.HeadlessTotal > 0 || slices.ContainsFunc(s.Frontends, func(f services.Frontend) bool { return f.Total > 0 })
	_, isLost := slices.BinarySearchFunc(snap.LostEndpoints, s.Document.Meta.Name, schema.Name.Compare)
	return hasAny || (isLost && !IsJoining(snap))
}

// FirstLines shortens a joined error to its first ten lines, without skipped operations.
func FirstLines(err error) string {
	skipped := func(line string) bool { return strings.HasSuffix(line, reconciler.ErrSkipped.Error()) }
	lines := slices.DeleteFunc(strings.Split(err.Error(), "\n"), skipped)
	return strings.Join(text.Shorten(lines, 10), "; ")
}

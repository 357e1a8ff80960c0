package hostfacts

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
)

// The times that a program gets to open its port again.
const (
	restartTime = 10 * time.Second
	bootTime    = 2 * time.Minute
)

// Restarts keeps a revision that is held back from taking a port while its program or the host restarts.
// It is safe for concurrent use.
type Restarts struct {
	// Boot is the start of the daemon if the host lacked Poplin's network then, or zero.
	Boot time.Time

	mu       sync.Mutex
	booting  bool
	lastSeen map[hostfit.Listener]time.Time
}

// Complete adds the ports that may soon be in use again to the facts. held is the time at which the node
// held its newest revision back, or zero if it did not.
func (r *Restarts) Complete(facts *hostfit.Facts, held time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()

	now := time.Now()
	r.booting = !held.IsZero() && (r.booting || held.Before(r.Boot)) && now.Sub(r.Boot) < bootTime
	facts.Booting = r.booting

	if held.IsZero() || r.lastSeen == nil {
		r.lastSeen = map[hostfit.Listener]time.Time{}
	}
	for _, l := range facts.Listeners {
		r.lastSeen[l] = now
	}

	maps.DeleteFunc(r.lastSeen, func(_ hostfit.Listener, seen time.Time) bool { return now.Sub(seen) >= restartTime })
	facts.Listeners = slices.Collect(maps.Keys(r.lastSeen))
}

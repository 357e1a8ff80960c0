// Package wake lets one goroutine tell another that there is work, lets loops
// that poll wake up together, and limits how often expensive work runs.
package wake

import (
	"context"
	"math/rand/v2"
	"time"
)

// Signal sends to a channel of capacity one, unless a value is already waiting. So it
// never blocks, and any number of signals cause one more run.
func Signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Wait receives from c. It returns false if ctx ends first.
func Wait[T any](ctx context.Context, c <-chan T) bool {
	select {
	case <-ctx.Done():
		return false
	case <-c:
		return true
	}
}

// phase shifts the ticks of this process. Without it, all daemons that share a machine would poll at once.
var phase = rand.N(time.Hour)

// started is when this process started. Only the clock of a simulation is earlier.
var started = time.Now()

// NextTick receives at the next tick of an interval, so after at most that time. The loops of a process
// that poll with it run at the same moments. Waking an idle process costs more than most polls do.
func NextTick(interval time.Duration) <-chan time.Time {
	now := time.Now()
	if !now.Before(started) { // a simulation must be repeatable
		now = now.Add(phase)
	}
	return time.After(interval - time.Duration(now.UnixNano())%interval)
}

// NextRun returns the earliest time at which to repeat work that began at start and has just
// ended. Work that waits until then takes at most 5 % of the time.
func NextRun(start time.Time) time.Time {
	return start.Add(20 * time.Since(start))
}

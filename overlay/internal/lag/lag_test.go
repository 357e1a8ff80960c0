package lag

import (
	"testing"
	"testing/synctest"
	"time"
)

// TestWait checks in simulated time how long a process waits for an answer after its timers were late.
func TestWait(t *testing.T) {
	for name, c := range map[string]struct {
		late, quiet time.Duration // how late a timer was, and how long ago
		least, most time.Duration
	}{
		"punctual":        {0, 0, 100 * time.Millisecond, 100 * time.Millisecond},
		"busy":            {normal, 0, 100 * time.Millisecond, 100 * time.Millisecond},
		"overloaded":      {200 * time.Millisecond, 0, time.Second, 2 * time.Second},
		"recovered":       {200 * time.Millisecond, time.Minute, 100 * time.Millisecond, 100 * time.Millisecond},
		"paused for long": {time.Hour, 0, 2 * time.Second, 5 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				time.Sleep(time.Second)
				Observe(c.late)
				time.Sleep(c.quiet)

				start := time.Now()
				if Wait(t.Context(), nil, 100*time.Millisecond) || time.Since(start) < c.least || time.Since(start) > c.most {
					t.Errorf("waited for %v, want %v to %v", time.Since(start), c.least, c.most)
				}
			})
			peak.allowance = 0
		})
	}
}

func TestWaitEndsWithTheAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		answered := make(chan struct{})
		time.AfterFunc(500*time.Millisecond, func() { close(answered) })
		Observe(time.Second)

		if start := time.Now(); !Wait(t.Context(), answered, 100*time.Millisecond) || time.Since(start) != 500*time.Millisecond {
			t.Errorf("a late answer was missed, or noticed only after %v", time.Since(start))
		}
	})
	peak.allowance = 0
}

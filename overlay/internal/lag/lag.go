// Package lag measures how late the timers of this process fire, and keeps how late its peers answer.
//
// A process that gets too little processor time reads the answers of its peers late, and would take
// them for failed. If it repeats its requests, it adds to the load. So code that waits for a peer adds
// Allowance to its timeout. On a host that keeps up, the allowance is zero.
//
// The package has no timer of its own, so it costs an idle process nothing. The samples come from Wait and Observe.
package lag

import (
	"context"
	"math"
	"sync"
	"time"
)

const (
	// normal is how late timers fire on a host that is merely busy.
	normal = 10 * time.Millisecond
	// factor is the allowance for each unit of lag. A request and its answer pass several goroutines, each of which can be late.
	factor = 10
	// tooLate is the lag from which a process counts as overloaded, for overloadedFor. Samples are rare, and not all are late.
	tooLate       = 30 * time.Millisecond
	overloadedFor = 10 * time.Second
	// maxAllowance limits how much later an overloaded node notices a failure.
	maxAllowance = 20 * time.Second
	// halfLife is how fast the allowance shrinks once timers are punctual again.
	halfLife = 2 * time.Second
	// maxStep is how often a long wait looks at the allowance, which may have shrunk.
	maxStep = 250 * time.Millisecond
)

// peak is the largest recent allowance. Lag is a property of the process, so there is only one.
var peak struct {
	sync.Mutex
	allowance time.Duration
	at        time.Time

	overloadedAt time.Time // when a timer was last tooLate
}

// Allowance returns how much longer than usual this process should wait for a peer.
func Allowance() time.Duration {
	peak.Lock()
	defer peak.Unlock()

	return decayed(time.Now())
}

// Overloaded reports whether a timer, or the answers of many peers, have lately been so late that this process should do less.
func Overloaded() bool {
	peak.Lock()
	defer peak.Unlock()

	now := time.Now()
	return (decayed(now) > 0 && now.Sub(peak.overloadedAt) < overloadedFor) || isCongested(now)
}

// decayed returns what is left of the peak. The caller holds the lock.
func decayed(now time.Time) time.Duration {
	age := now.Sub(peak.at)
	if age < 0 { // a simulation has started, with a clock of its own
		peak.allowance, peak.overloadedAt = 0, time.Time{}
		return 0
	}

	left := float64(peak.allowance) * math.Exp2(-age.Seconds()/halfLife.Seconds())
	return time.Duration(left).Truncate(time.Millisecond)
}

// Observe records that a timer has fired late.
func Observe(late time.Duration) {
	peak.Lock()
	defer peak.Unlock()

	now := time.Now()
	if allowance := min(factor*(late-normal), maxAllowance); allowance > decayed(now) {
		peak.allowance = allowance
		peak.at = now
	}
	if late >= tooLate {
		peak.overloadedAt = now
	}
}

// Wait receives from done. It returns false if the context ends first, or the timeout plus the allowance has passed.
func Wait(ctx context.Context, done <-chan struct{}, timeout time.Duration) bool {
	start := time.Now()

	for left := timeout; left > 0; left = timeout + Allowance() - time.Since(start) {
		step := min(left, maxStep)
		due := time.Now().Add(step)

		select {
		case <-done:
			return true
		case <-ctx.Done():
			return false
		case <-time.After(step):
			Observe(time.Since(due))
		}
	}

	select {
	case <-done: // together with the timer
		return true
	default:
		return false
	}
}

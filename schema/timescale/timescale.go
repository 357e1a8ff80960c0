// Package timescale lets lab tests shorten the timers of the daemon.
//
// Only the test binary calls SpeedUp, so no document, flag or variable changes a timer on a real host.
//
// Use Of for the times that the daemon lets pass on purpose: a probation, a grace period, the interval of a check. Do not use it for the
// timeout of an answer or of other work, because a busy machine is no faster in a test.
package timescale

import "time"

// speed is written before the program starts any goroutine.
var speed time.Duration = 1

// SpeedUp divides all later results of Of by factor, which must be positive. Call it first in main.
func SpeedUp(factor int) { speed = time.Duration(factor) }

// Of returns how long a timer of d runs: d, except in a lab test with a higher speed.
func Of(d time.Duration) time.Duration { return d / speed }

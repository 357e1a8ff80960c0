package main

import (
	"os"
	"sync/atomic"
	"time"
)

// skipFile is set only by the build of a lab test: -ldflags "-X main.skipFile=PATH". The file has a duration.
var skipFile string

// clock is the time of the trackers. It is the system's time, plus the time that a lab test has skipped.
type clock struct{ skipped atomic.Int64 }

func (c *clock) now() time.Time { return time.Now().Add(time.Duration(c.skipped.Load())) }

// readSkipFile takes the skipped time from skipFile. Without that file, the clock stays as it is.
func (c *clock) readSkipFile() {
	if skipFile == "" {
		return
	}

	text, _ := os.ReadFile(skipFile)
	if skipped, err := time.ParseDuration(string(text)); err == nil {
		c.skipped.Store(int64(skipped))
	}
}

package monitor

import (
	"context"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema/wake"
)

// flushInterval is how often Disk tries to write the state that waits.
const flushInterval = 2 * time.Second

// Disk reports a state directory that cannot be written, and catches up once it can.
type Disk struct {
	Spool    *durable.Spool
	StateDir string
}

// Run writes the state that waits until ctx ends.
func (d Disk) Run(ctx context.Context) error {
	for {
		_ = d.Spool.Flush() // Problems reports the error
		if !wake.Wait(ctx, wake.NextTick(flushInterval)) {
			return nil
		}
	}
}

// Problems reports that state waits.
func (d Disk) Problems(round.Snapshot) []record.Problem {
	if err := d.Spool.Err(); err != nil {
		return []record.Problem{d.Unsaved("changes of the state are lost at the next boot", err)}
	}
	return nil
}

// Unsaved returns the problem of a failed write. what says what follows from it. The problem has its severity
// already, because the rollout judges the problems of a round before a status collects them.
func (d Disk) Unsaved(what string, err error) record.Problem {
	return record.Problem{
		Code: "state-unsaved", Subject: "host", What: what + ": " + err.Error(),
		Remedy: "free space in " + d.StateDir + ", or make it writable",
	}.WithSeverity()
}

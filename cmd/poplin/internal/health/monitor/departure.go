package monitor

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema/wake"
)

const (
	// handoverTime is how long a host that shuts down goes on serving. The other nodes
	// need up to a second to send no more connections, and the last requests must end.
	handoverTime = 2 * time.Second
	// roundPoll is how often Departure looks whether a round has published the change.
	roundPoll = 20 * time.Millisecond
)

// Departure knows whether this host is shutting down. That is not saved, so no node starts as one that leaves.
type Departure struct {
	LastRound func() round.Snapshot
	// Kick requests a round.
	Kick func()
	Log  *slog.Logger

	leaving atomic.Bool
}

// IsLeaving reports whether the host is shutting down.
func (d *Departure) IsLeaving() bool { return d.leaving.Load() }

// Set announces the shutdown of the host, or takes that back. After an announcement, it returns when
// the other nodes have had the time to take over.
func (d *Departure) Set(ctx context.Context, leaving bool) error {
	if d.leaving.Swap(leaving) != leaving {
		d.Log.Info("state of the host changed", "shutting-down", leaving)
		d.Kick()
	}

	for d.IsLeaving() {
		switch last := d.LastRound(); {
		case len(last.Result.View.Peers) == 0:
			return nil
		case last.Inputs.Leaving:
			wake.Wait(ctx, time.After(handoverTime))
			return ctx.Err()
		case !wake.Wait(ctx, time.After(roundPoll)):
			return ctx.Err()
		}
	}
	return nil
}

// Problems reports the shutdown, so that one that does not happen is noticed.
func (d *Departure) Problems(round.Snapshot) []record.Problem {
	if !d.IsLeaving() {
		return nil
	}

	return []record.Problem{{
		Code: "shutting-down", Subject: "host",
		What:   "this host is shutting down: other nodes get its connections and load-balancer addresses",
		Remedy: "if the host stays up, run: poplin leave --undo",
	}}
}

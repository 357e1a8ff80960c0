package main

import (
	"context"
	"log/slog"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/notify"
	"github.com/poplin-net/poplin/cmd/poplin-notify/internal/attempt"
	"github.com/poplin-net/poplin/schema/wake"
)

const (
	// heartbeatPeriod leaves time for retries within the minute that a monitor waits. Uptime Kuma adds only one second.
	heartbeatPeriod   = 50 * time.Second
	heartbeatAttempts = 3
	heartbeatRetry    = 2 * time.Second
	// heartbeatPatience is how long an attempt other than the last one may take.
	heartbeatPatience = 6 * time.Second
)

// heartbeat tells a monitor that an alert would reach somebody.
type heartbeat struct {
	log  *slog.Logger
	ping func(context.Context) error
	// obstacle returns why an alert would reach nobody, or nil.
	obstacle func() error
}

// run calls the monitor until ctx ends. The period does not depend on how long a call takes.
func (h heartbeat) run(ctx context.Context) {
	hasFailed := false
	for next := time.Now(); wake.Wait(ctx, time.After(time.Until(next))); {
		next = time.Now().Add(notify.Interval)
		err := h.obstacle()
		if err == nil {
			next = time.Now().Add(heartbeatPeriod)
			err = h.beat(ctx)
		}

		if err != nil && !hasFailed && ctx.Err() == nil {
			h.log.Warn("cannot send the heartbeat", "error", err)
		} else if err == nil && hasFailed {
			h.log.Info("the heartbeat is sent again")
		}
		hasFailed = err != nil
	}
}

func (h heartbeat) beat(ctx context.Context) error {
	for range heartbeatAttempts - 1 {
		limited, cancel := context.WithTimeout(ctx, heartbeatPatience)
		err := h.ping(limited)
		cancel()

		if err == nil || attempt.FailureOf(err).Kind == attempt.Limited || !wake.Wait(ctx, time.After(heartbeatRetry)) {
			return err
		}
	}
	return h.ping(ctx)
}

package wait

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/schema/wake"
)

// awaitUnit waits until a unit runs, and all nodes send connections to its pod.
func (p Poller) awaitUnit(ctx context.Context, unit string) error {
	missing := api.ErrUnreachable.Error()
	for {
		answer, err := p.Client.Act(ctx, api.CheckUnit, unit)
		switch {
		case errors.As(err, new(*api.UnknownError)):
			return err
		case err == nil && answer.Missing == "":
			return nil
		case err == nil:
			missing = answer.Missing
		case ctx.Err() == nil:
			missing = err.Error()
		}

		p.Reasons.Set("Waiting: " + missing)
		if !wake.Wait(ctx, time.After(cmdutil.WatchInterval)) {
			return fmt.Errorf("timed out: %s", missing)
		}
	}
}

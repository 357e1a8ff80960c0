package daemon

import (
	"context"
	"errors"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/panics"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/schema/wake"
)

// panicPause is the pause after a round has panicked with a revision that stays.
const panicPause = 5 * time.Second

// runRounds runs the loop until ctx ends. A panic fails the round, and rejects its
// revision if that is new. The tunnel and the DNS server keep running.
func (n *node) runRounds(ctx context.Context) error {
	for {
		running, stop := context.WithCancel(ctx)
		err := panics.Catch(func() error { return n.loop.Run(running) })
		stop()
		if !errors.Is(err, panics.ErrInternal) {
			return err
		}

		n.loop.BetweenRounds(func(*reconciler.Engine) { n.caches = caches{} }) // they may be updated in part

		failed := reconciler.Round{Err: err, Started: time.Now()}
		n.revocations.AfterRound(failed)
		n.status.recordRound(failed)
		n.logRound(failed, nil)
		n.notifier.Ready("not in sync; see `poplin status`")

		if rejected := n.documents.EndRound(err); !rejected && !wake.Wait(ctx, time.After(panicPause)) {
			return nil
		}
	}
}

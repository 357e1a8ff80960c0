package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/delivery/gitsync"
	"github.com/poplin-net/poplin/reconciler/wake"
)

const (
	// refetchAfter is how long waitSynced waits for the daemon before it asks whether the revision is still the newest.
	refetchAfter = 5 * time.Second
	// firstFetchPause is the pause after a failed fetch. It doubles up to the usual interval of the agent.
	firstFetchPause = 250 * time.Millisecond
)

// waitSynced waits until the node has applied a revision that the source offered after the call. No failure
// is final: at a boot the agent and the network come up late, and the next commit may correct a refused one.
func waitSynced(ctx context.Context, client *api.Client, dir string, all bool) error {
	var missing error
	for pause := firstFetchPause; ; pause = min(2*pause, gitsync.DefaultInterval) {
		outcome, err := gitsync.Now(ctx, dir, gitsync.Request{})
		if errors.Is(err, fs.ErrPermission) {
			return err
		}
		if err == nil {
			err = outcome.Err()
		}

		switch {
		case err == nil:
			if missing = awaitFetched(ctx, client, gitsync.Label(outcome.Revision), all); missing == nil {
				return nil
			}
			pause = firstFetchPause
		case ctx.Err() == nil || missing == nil: // an interrupted fetch says less than the failure before it
			missing = err
		}

		if !wake.Wait(ctx, time.After(pause)) {
			return fmt.Errorf("timed out: %w", missing)
		}
	}
}

// awaitFetched waits a short time for the daemon to apply a revision, and returns what is missing.
func awaitFetched(ctx context.Context, client *api.Client, revision string, all bool) error {
	ctx, cancel := context.WithTimeout(ctx, refetchAfter)
	defer cancel()

	missing := "the daemon is not reachable"
	err := waitFor(ctx, client, func(s api.Status) (done bool, _ string) {
		done, missing = follows(s, revision, all)
		return done, missing
	})
	if err != nil {
		return fmt.Errorf("the newest revision is %s, but %s", revision, missing)
	}
	return nil
}

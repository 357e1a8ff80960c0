package wait

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/syncstate"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/waiting"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/cmd/poplin/internal/gitsync"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout/progress"
	"github.com/poplin-net/poplin/schema/wake"
)

const (
	// refetchAfter is how long a syncWait waits for the daemon before it asks whether the revision is still the newest.
	refetchAfter = 5 * time.Second
	// firstFetchPause is the pause after a failed fetch. It doubles up to the usual interval of the agent.
	firstFetchPause = 250 * time.Millisecond
	// refusalGrace is how long a refusal must last. It ends before the fourth fetch.
	refusalGrace = 6 * firstFetchPause
)

// syncWait is one run of `wait synced`.
type syncWait struct {
	client *api.Client
	dir    string
	all    bool
	// awaitsCorrection keeps it waiting after a commit was refused. The reason then goes to log.
	awaitsCorrection bool
	log              io.Writer
	// reasons may be nil.
	reasons *waiting.Log

	began        time.Time
	refusal      string // why the newest commit does not arrive, or ""
	refusedSince time.Time
}

// run waits until the node has applied a revision that the source offered after the call. A failed
// fetch is never final: at a boot the agent and the network come up late.
func (w *syncWait) run(ctx context.Context) error {
	if !cmdutil.IsLinux {
		return cmdutil.ErrNeedsLinux("waiting for a fetch", cmdutil.RunOnHost)
	}

	w.began = time.Now()
	w.reasons.Set("Waiting for the newest commit: `poplin sync` is fetching it")

	var missing error
	for pause := firstFetchPause; ; pause = min(2*pause, gitsync.DefaultInterval) {
		outcome, err := gitsync.Now(ctx, w.dir, gitsync.Request{})
		if errors.Is(err, fs.ErrPermission) {
			return err
		}
		if err == nil {
			err = outcome.Err()
		} else if other := w.otherDelivery(ctx); other != nil {
			err = other
		}

		_, isRefused := errors.AsType[*gitsync.RefusedError](err)
		switch {
		case err == nil:
			if isRefused, missing = w.awaitFetched(ctx, syncstate.Label(outcome.Revision)); missing == nil {
				return nil
			}
			pause = firstFetchPause
		case ctx.Err() == nil || missing == nil: // an interrupted fetch says less than the failure before it
			missing = err
			w.reasons.Set("Waiting for the newest commit: " + err.Error())
		}

		if errors.Is(err, errNothingToFetch) && !w.awaitsCorrection {
			return err
		}

		if !isRefused {
			w.refusal = ""
		} else if w.givesUp(missing.Error()) {
			return errors.New("the newest commit does not arrive: " + w.refusal)
		}

		if !wake.Wait(ctx, time.After(pause)) {
			return fmt.Errorf("timed out: %w", missing)
		}
	}
}

var errNothingToFetch = errors.New("the documents of this node do not come from `poplin sync`, so there is nothing to fetch")

// otherDelivery returns advice if rsync or another program brings the documents, and otherwise nil.
func (w *syncWait) otherDelivery(ctx context.Context) error {
	if _, err := os.Stat(filepath.Join(w.dir, syncstate.StatusFile)); err == nil {
		return nil // the agent has run here, and may be starting
	}

	s, err := w.client.Status(ctx)
	if err != nil || s.Sync != nil || s.Source.Revision == "" || syncstate.Find(s.Source.Path) != "" {
		return nil
	}

	found := "its directory has revision " + s.Source.Revision
	if isApplied, missing := progress.Follows(s, s.Source.Revision, w.all); !isApplied {
		found += ", but " + missing
	}
	return fmt.Errorf("%w; %s; copy the newest documents to each host, and wait for them with `poplin wait revision ID --all`",
		errNothingToFetch, found)
}

// givesUp notes a refusal, and reports whether it is final. It must outlast a few fetches, which may bring a correction.
func (w *syncWait) givesUp(refusal string) bool {
	if refusal != w.refusal {
		w.refusal = refusal
		w.refusedSince = time.Now()

		if w.awaitsCorrection {
			display.Printf(w.log, "Waiting for a correction: %s\n", refusal)
		}
	}
	return !w.awaitsCorrection && time.Since(w.refusedSince) >= refusalGrace
}

// awaitFetched waits a short time for the daemon to apply a revision, and returns what is missing.
func (w *syncWait) awaitFetched(ctx context.Context, revision string) (isRefused bool, _ error) {
	ctx, cancel := context.WithTimeout(ctx, refetchAfter)
	defer cancel()

	var isApplied bool
	missing := "the daemon is not reachable"
	_ = Poller{Client: w.client}.For(ctx, func(s api.Status) (bool, string) { // missing says more than its error
		refusal := progress.RefusalOf(s, revision, w.all, true)
		isRefused = refusal != "" && !progress.MayHaveMissedAck(s, w.began)

		isApplied, missing = progress.Follows(s, revision, w.all)
		missing = cmp.Or(refusal, missing)
		if !isApplied {
			w.reasons.Set("Waiting for commit " + revision + ": " + missing)
		}

		isLongWait := w.awaitsCorrection && w.refusal != "" // which must not fetch all the time
		return isApplied || (isRefused && !isLongWait), missing
	})

	if isApplied {
		return false, nil
	}

	w.reasons.Set("Waiting for commit " + revision + ": " + missing)
	return isRefused, fmt.Errorf("the newest revision is %s, but %s", revision, missing)
}

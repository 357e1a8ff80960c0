package wait

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout/progress"
	projects "github.com/poplin-net/poplin/cmd/poplin/internal/subjects/projects/view"
	"github.com/poplin-net/poplin/schema/wake"
)

const (
	// deployTimeout is the default timeout of wait deployed. Hosts pull images, and then take turns.
	deployTimeout = 15 * time.Minute
	// failureGrace is how long a failure must last. A deployer that was just switched on or corrected has reported by then.
	failureGrace = 4 * time.Second
)

// awaitDeployment waits until all hosts run the commit. fetch finds the newest one.
func awaitDeployment(ctx context.Context, w projects.Deployment, fetch *syncWait, stderr io.Writer) error {
	fetch.reasons.ReferTo("poplin status projects")

	if s, err := fetch.client.BriefStatus(ctx); err == nil && s.Ready && s.Sync == nil {
		return errors.New("this node does not use `poplin sync`, so it knows no commits; run the command on a node that does")
	}
	if w.Revision == "" {
		if err := fetch.run(ctx); err != nil {
			return err
		}
	}

	fetch.reasons.Set("Waiting for the hosts to report their projects")
	began := time.Now()
	lastHope := began
	missing := projects.Shortfall{Text: "the daemon is not reachable"}
	for {
		s, statusErr := fetch.client.BriefStatus(ctx)
		list, err := fetch.client.Projects(ctx)
		if err = cmp.Or(statusErr, err); err == nil {
			missing = w.Judge(s, list)
		} else if ctx.Err() == nil {
			missing = projects.Shortfall{Text: err.Error()} // the daemon may be restarting
		}

		switch {
		case missing.Text == "":
			fetch.reasons.Stop()
			w.WriteWarnings(stderr, list)
			return nil
		case !missing.IsFinal:
			lastHope = time.Now()
			fetch.reasons.Set("Waiting: " + missing.Text)
		case time.Since(lastHope) >= failureGrace && !progress.MayHaveMissedAck(s, began):
			return errors.New(missing.Text)
		default:
			fetch.reasons.Set("Checking again: " + missing.Text)
		}

		if !wake.Wait(ctx, time.After(projectsInterval)) {
			return fmt.Errorf("timed out: %s", missing.Text)
		}
	}
}

// projectsInterval is the polling interval of wait deployed.
const projectsInterval = 500 * time.Millisecond

package agent

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/hold"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/project"
	"github.com/poplin-net/poplin/schema/wake"
)

// maxDrain ends the drain before an export if the daemon does not answer.
const maxDrain = 40 * time.Second

// noteHolds ends the pursuits of the projects that commands want. Their workers then call awaitProject.
func (a *Agent) noteHolds(ctx context.Context) {
	holds := a.o.Holds.List()

	a.mu.Lock()
	defer a.mu.Unlock()

	for _, h := range holds {
		if h.Blocks() {
			a.worker(ctx, h.ComposeName)
			a.workers[h.ComposeName].abandon()
		}
	}
}

// awaitProject returns when the worker has the claim, and no hold is in the way. Until then, it does what the holds ask for.
func (w *worker) awaitProject(ctx context.Context) {
	holds := w.agent.o.Holds
	var obeyed hold.Record
	var failure deploy.Error

	for ; ctx.Err() == nil; wake.Wait(ctx, time.After(deploy.Interval)) {
		err := w.takeClaim()
		h := holds.Inspect(w.name)
		w.show(h, failure)

		switch {
		case errors.Is(err, hold.ErrTaken):
			continue
		case !h.Blocks(): // also without a claim: on a full disk, no command gets one either
			w.noteCopy(h)
			return
		case err != nil:
		case h.IsBorrowed && !h.IsBusy:
			err = w.agent.o.GiveBack(ctx, w.name)
		case h.Hold != obeyed.Hold:
			if err = w.obey(ctx, h); err == nil {
				obeyed = h
			}
		}

		if err == nil {
			failure = deploy.Error{}
		} else if ctx.Err() == nil && project.Explain(err) != failure {
			failure = project.Explain(err)
			w.log.Error("cannot follow a command", "error", err)
		}
		w.noteCopy(h)
		w.dropClaim()
	}
}

// takeClaim also reads the project again, because a command may have changed its state.
func (w *worker) takeClaim() (err error) {
	if w.claim != nil {
		return nil
	}

	if w.claim, err = w.agent.o.Holds.Claim(w.name); err == nil {
		w.project = nil
		_ = w.open() // the next attempt reports the error
	}
	return err
}

func (w *worker) dropClaim() {
	if w.claim != nil {
		w.claim.Close()
		w.claim = nil
	}
}

func (w *worker) obey(ctx context.Context, h hold.Record) error {
	if err := w.open(); err != nil {
		return err
	}

	if h.Reason.Stops() {
		defer w.noteEvent()
		w.condition = project.Condition{}
		err := w.project.Stop(ctx)
		w.project.Measure(ctx)
		return err
	}

	limited, cancel := context.WithTimeout(ctx, maxDrain)
	defer cancel()

	_ = w.project.Yield(limited) // requests then wait for the end of the pause
	return nil
}

// show puts a hold into the status, with the failure to obey it.
func (w *worker) show(h hold.Record, failure deploy.Error) {
	w.agent.mu.Lock()
	defer w.agent.mu.Unlock()

	wasStopped := w.isStopped
	w.isStopped = h.Reason.Stops()
	w.isPaused = h.IsBorrowed && !w.isStopped

	if w.isStopped || wasStopped {
		w.status = deploy.Status{}
		w.announceGoal()
	}
	if failure.What != "" && h.Blocks() {
		w.status.Warnings = []deploy.Error{failure}
	}
}

// useImport ends the hold Imported, because the data is about to change. From then on, the source of a move cannot simply start again.
func (w *worker) useImport(ctx context.Context) error {
	holds := w.agent.o.Holds

	for h := holds.Read(w.name); h.Reason != ""; h = holds.Read(w.name) {
		lock, err := holds.Lock(w.name)
		if err == nil {
			if h = holds.Read(w.name); !h.Blocks() {
				h.Reason = ""
				return cmp.Or(holds.Save(h), lock.Close())
			}
			lock.Close()
		} else if !errors.Is(err, hold.ErrTaken) {
			return err
		}

		if !wake.Wait(ctx, time.After(busyInterval)) { // a hold that blocks ends ctx
			return ctx.Err()
		}
	}
	return nil
}

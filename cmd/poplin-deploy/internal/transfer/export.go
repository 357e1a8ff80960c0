package transfer

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/places"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/archive"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/inventory"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
	"github.com/poplin-net/poplin/schema/lists"
)

// maxPauseRounds limits the attempts to catch a container in a crash loop.
const maxPauseRounds = 5

// export writes the archive of a project, which is paused meanwhile if it runs.
func (j *job) export(ctx context.Context) error {
	// The first check spares a running project its drain.
	s, err := j.surveyExportable(ctx)
	if err != nil {
		return err
	}

	f := j.newFlow(ctx)
	defer f.close()

	var w *archive.Writer
	var began time.Time
	err = j.whileBorrowed(ctx, func() error {
		if s, err = j.surveyExportable(ctx); err != nil { // a turn may have ended since
			return err
		}

		m, err := j.manifest(ctx, s)
		if err != nil {
			return err
		}
		j.noteGaps(m)
		if w, err = archive.NewWriter(f, m); err != nil {
			return err
		}

		if names := lists.Map(lists.Filter(s.Containers, mayWrite), docker.Container.Service); len(names) > 0 {
			slices.Sort(names)
			j.Note(fmt.Sprintf("pausing %s to copy about %s", strings.Join(slices.Compact(names), ", "), amount(m.Size())))
		}

		began = time.Now()
		f.showProgress(m.Size())
		return j.whilePaused(f.ctx, func() error { return j.writeParts(f.ctx, w, s) })
	})
	if err != nil {
		return fmt.Errorf("the export has failed, and its archive is of no use: %w", err)
	}

	if err := w.Close(); err != nil {
		return err
	}
	j.Note(fmt.Sprintf("exported %s in %.1f s", amount(f.passed.Load()), time.Since(began).Seconds()))
	return nil
}

// surveyExportable refuses an export that would not restore the project, unless the order accepts each gap.
func (j *job) surveyExportable(ctx context.Context) (survey, error) {
	s, err := j.surveyWhole(ctx)
	text, lost := s.losses(j.order.Without)
	if err != nil || len(lost) == 0 {
		return s, err
	}

	_, all := s.losses(nil) // the new value replaces the one that accepts the other gaps
	first := lists.First(s.Gaps, func(g inventory.Gap) bool { return g.HasData && g.Place == lost[0] })
	return s, deploy.Error{
		What: "nothing was exported, because the archive would not restore the project: it " + text,
		Remedy: fmt.Sprintf("to include it, %s. To leave it out, %s; or add --without '%s'",
			first.Remedy, all.Annotate(places.SkipExport), all),
	}
}

func (j *job) noteGaps(m archive.Manifest) {
	for _, text := range m.LeftOut {
		j.Note("the export " + text)
	}
}

func (j *job) writeParts(ctx context.Context, w *archive.Writer, s survey) error {
	if err := os.MkdirAll(s.Dir, 0o755); err != nil { // somebody may have deleted it
		return err
	}
	if err := w.Add(ctx, archive.Directory, s.Dir); err != nil {
		return err
	}

	for _, v := range s.Volumes {
		if err := w.Add(ctx, archive.Volume{Name: v.Name}.Part(), v.Mountpoint); err != nil {
			return err
		}
	}
	return w.Add(ctx, archive.State, j.stateDir(), state.PrivateDir)
}

// mayWrite reports whether a container can change data, now or after its restart.
func mayWrite(c docker.Container) bool {
	return (c.Runs() || c.State.Status == docker.Restarting) && c.HasWritableMount()
}

// whilePaused runs a function while no container of the project can write. giveBack ends the pause.
func (j *job) whilePaused(ctx context.Context, work func() error) error {
	before, err := j.pause(ctx)
	if err != nil {
		return fmt.Errorf("cannot pause the project: %w", err)
	}
	if err := work(); err != nil {
		return err
	}

	after, err := j.Docker.AllContainers(ctx, j.name())
	for _, c := range after {
		former := lists.First(before, func(other docker.Container) bool { return other.ID == c.ID })
		hasStarted := !c.State.StartedAt.Equal(former.State.StartedAt)

		if (hasStarted && c.HasWritableMount()) || j.isLoose(c) {
			return fmt.Errorf("the container %s has run during the pause", strings.TrimPrefix(c.Name, "/"))
		}
	}
	return err
}

func (j *job) isLoose(c docker.Container) bool { return mayWrite(c) && !j.Docker.IsFrozen(c) }

// pause returns the containers when none of them can write. Docker would restart a crashed one at any time, so that is stopped.
func (j *job) pause(ctx context.Context) ([]docker.Container, error) {
	failure := errors.New("its containers keep starting")

	for range maxPauseRounds {
		containers, err := j.Docker.AllContainers(ctx, j.name())
		loose := lists.Filter(containers, j.isLoose)
		if err != nil || len(loose) == 0 {
			return containers, err
		}

		for _, c := range loose {
			if c.Runs() {
				j.hold.Paused = append(j.hold.Paused, c.ID)
			} else {
				j.hold.Interrupted = append(j.hold.Interrupted, c.ID)
			}
		}
		if err := j.Holds.Save(j.hold); err != nil {
			return nil, err
		}

		for _, c := range loose {
			if c.Runs() {
				err = j.Docker.Freeze(ctx, c)
			} else {
				err = j.docker(ctx, "stop", c.ID)
			}
			if err != nil {
				failure = err // it may just have ended
			}
		}
	}
	return nil, failure
}

// resume undoes pause, also that of a command that has died.
func (j *job) resume(ctx context.Context) error {
	if len(j.hold.Paused)+len(j.hold.Interrupted) == 0 {
		return nil
	}

	containers, err := j.Docker.AllContainers(ctx, j.name())
	for _, c := range containers {
		if slices.Contains(j.hold.Paused, c.ID) {
			err = errors.Join(err, j.Docker.Thaw(ctx, c))
		}
	}
	if err != nil {
		return err
	}

	for _, c := range containers {
		if slices.Contains(j.hold.Interrupted, c.ID) {
			_ = j.docker(ctx, "start", c.ID) // the deployer reports a container that is down
		}
	}

	j.hold.Paused = nil
	j.hold.Interrupted = nil
	return nil
}

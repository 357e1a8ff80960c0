package transfer

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/lists"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/reconciler/wake"
)

// removalAttempts is how often the deployer gets the claim back to remove the containers.
const removalAttempts = 5

// isInUse reports whether a container of the project runs, or may start after a reboot.
func isInUse(c docker.Container) bool {
	return !c.IsOneOff() || (c.State.Status != docker.Exited && c.State.Status != docker.Created)
}

func (j *job) checkStoppable(ctx context.Context, s survey) error {
	if !slices.ContainsFunc(s.own, isInUse) {
		return nil
	}

	if c := lists.First(s.own, func(c docker.Container) bool { return c.IsOneOff() && isInUse(c) }); c.ID != "" {
		return deploy.Error{What: "the one-off container " + c.Name[1:] + " runs", Remedy: "wait for its end, or stop it on the host"}
	}
	return j.CheckDeployer(ctx)
}

func (j *job) stopForUser(ctx context.Context) error {
	s, err := j.survey(ctx)
	if err != nil {
		return err
	}
	if err := j.checkStoppable(ctx, s); err != nil {
		return err
	}

	if j.hold.Reason.Stops() {
		return j.stop(ctx, j.hold.Reason, j.hold.Peer) // that reason says more
	}
	return j.stop(ctx, deploy.StoppedByUser, "")
}

// stop saves a reason, and returns with the claim when the deployer has removed all containers.
func (j *job) stop(ctx context.Context, reason deploy.Reason, peer string) error {
	if err := j.setReason(reason, peer); err != nil {
		return err
	}

	for attempt := 1; ; attempt++ {
		if err := j.takeClaim(ctx); err != nil {
			return err
		}

		containers, err := j.Docker.AllContainers(ctx, j.name())
		left := lists.First(containers, isInUse)
		switch {
		case err != nil:
			return err
		case left.ID == "":
			j.Note("the project is stopped")
			return nil
		case attempt == removalAttempts:
			return deploy.Error{
				What:   "the deployer has not removed the container " + left.Name[1:],
				Remedy: "read `journalctl -u poplin-deploy` on the host. It leaves containers alone that it has not adopted",
			}
		}

		j.dropClaim()
		if !wake.Wait(ctx, time.After(2*deploy.Interval)) {
			return context.Cause(ctx)
		}
	}
}

// start ends a hold. The caller has called a move off at the order's Peer.
func (j *job) start(context.Context) error {
	switch reason := j.hold.Reason; {
	case reason.IsIncomplete():
		return j.errIncomplete()
	case reason.HasLeft() && j.hold.Peer != j.order.Peer:
		return deploy.Error{What: "the data has gone to " + j.hold.Peer, Remedy: "run " + j.command(deploy.Start)}
	case reason == deploy.Purged && !j.order.Force:
		return deploy.Error{What: "the data on this host was deleted", Remedy: "import or move data here, or add --force to start empty"}
	case reason.Stops():
		return j.setReason("", "")
	}
	return nil
}

// purge deletes the data of a project that has no containers. A selected host stays stopped, and does not start without data.
func (j *job) purge(ctx context.Context) error {
	if j.hold.Reason == deploy.MovingAway && !j.order.Force {
		return deploy.Error{
			What:   j.hold.Peer + " has not confirmed its copy, so this may be the only one",
			Remedy: "finish the move with " + deploy.Command(deploy.Move, j.order.Project, "--to", j.hold.Peer) + "; or add --force",
		}
	}

	// The first check spares a running project its drain.
	if _, err := j.surveyUnused(ctx); err != nil {
		return err
	}

	return j.whileBorrowed(ctx, func() error {
		s, err := j.surveyUnused(ctx)
		if err != nil {
			return err
		}

		// A job that has no container now may fill an external volume.
		for _, name := range lists.Without(s.external, j.hold.Volumes) {
			j.Note("the external volume " + name + " stays")
			s.volumes = lists.Filter(s.volumes, func(v docker.Volume) bool { return v.Name != name })
		}

		j.hold.Volumes = lists.AppendNew(j.hold.Volumes, s.volumeNames()...)
		if err := j.setReason(deploy.Purging, ""); err != nil {
			return err
		}

		traces := j.traces(s)
		for _, c := range s.own {
			err = errors.Join(err, j.docker(ctx, "rm", c.ID))
		}
		if err := errors.Join(err, j.wipe(ctx)); err != nil {
			return err
		}

		if len(traces) == 0 {
			j.Note("this host has no data of the project")
		} else {
			j.Note("deleted " + strings.Join(traces, ", "))
		}

		if j.order.IsSelected {
			return j.setReason(deploy.Purged, "")
		}
		return j.setReason("", "")
	})
}

// surveyUnused returns an error if a container uses the data.
func (j *job) surveyUnused(ctx context.Context) (survey, error) {
	s, err := j.survey(ctx)
	if err != nil {
		return s, err
	}

	if slices.ContainsFunc(s.own, isInUse) {
		return s, deploy.Error{What: "the project runs on this host", Remedy: "first run " + j.command(deploy.Stop)}
	}
	for _, path := range s.paths() {
		if users := usersOf(s.others, path, false); len(users) > 0 {
			return s, fmt.Errorf("nothing was deleted, because the container %s mounts %s", users[0].Name[1:], path)
		}
	}
	return s, nil
}

// wipe deletes the volumes of the hold, the directory and the state. A disk that is mounted below the directory keeps its files.
func (j *job) wipe(ctx context.Context) error {
	volumes, err := j.Docker.VolumeDetails(ctx)
	if err != nil {
		return err
	}
	for _, v := range lists.Filter(volumes, func(v docker.Volume) bool { return slices.Contains(j.hold.Volumes, v.Name) }) {
		if err := j.docker(ctx, "volume", "rm", v.Name); err != nil {
			return err
		}
	}

	if info, err := os.Lstat(j.dir()); err == nil {
		if out, err := exec.CommandContext(ctx, "find", j.dir()+"/", "-xdev", "-mindepth", "1", "-delete").CombinedOutput(); err != nil {
			first, _, _ := strings.Cut(string(out), "\n")
			return fmt.Errorf("cannot empty %s: %w: %s", j.dir(), err, first)
		}
		if info.IsDir() {
			_ = os.Remove(j.dir()) // a mount point stays, like a link to another disk
		}
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	j.hold.Volumes = nil
	return errors.Join(os.RemoveAll(j.stateDir()), j.Holds.Save(j.hold))
}

package transfer

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/inventory"
	"github.com/poplin-net/poplin/schema/lists"
)

// purge deletes the data of a stopped project. A selected host stays stopped, and does not start without data.
func (j *job) purge(ctx context.Context) error {
	if j.hold.Reason == deploy.MovingAway && !j.order.Force {
		return deploy.Error{
			What:   j.hold.Peer + " has not confirmed its copy, so this may be the only one",
			Remedy: "finish the move with " + deploy.Command(deploy.Move, j.order.Project, "--to", j.hold.Peer) + "; or add --force",
		}
	}

	// The first check spares a running project its drain.
	s, kept, err := j.surveyDeletable(ctx)
	if err != nil {
		return err
	}
	if j.order.DryRun {
		return json.NewEncoder(j.Out).Encode(j.traces(s))
	}

	return j.whileBorrowed(ctx, func() error {
		if s, kept, err = j.surveyDeletable(ctx); err != nil {
			return err
		}
		for _, text := range kept {
			j.Note(text)
		}

		traces := j.traces(s)
		if err := j.deleteAll(ctx, s); err != nil {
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

// surveyDeletable returns what a purge deletes, and describes the volumes that it keeps. It makes all checks, because no later
// step can be undone.
func (j *job) surveyDeletable(ctx context.Context) (s survey, kept []string, err error) {
	if s, err = j.survey(ctx); err != nil {
		return s, nil, err
	}
	if j.runs(s) {
		return s, nil, deploy.Error{What: "the project runs on this host", Remedy: "first run " + j.command(deploy.Stop)}
	}
	if user := s.UserOf(s.Dir); user != "" {
		return s, nil, deploy.Error{
			What: "nothing was deleted, because " + user + " mounts " + s.Dir, Remedy: "move those files away, and change that mount",
		}
	}

	// An interrupted command has recorded its volumes, and may have deleted all else that tells of them.
	all := lists.Filter(s.host.Volumes, func(v docker.Resource) bool {
		return slices.Contains(s.VolumeNames(), v.Name) || (j.hold.Reason.IsIncomplete() && slices.Contains(j.hold.Volumes, v.Name))
	})
	slices.SortFunc(all, func(a, b docker.Resource) int { return strings.Compare(a.Name, b.Name) })

	s.Volumes = nil
	for _, v := range all {
		switch user := s.UserOf(v.Mountpoint); {
		case s.IsExternal(v.Name) && !slices.Contains(j.hold.Volumes, v.Name): // a job that has no container now may fill it
			kept = append(kept, "the external volume "+v.Name+" stays")
		case user == "":
			s.Volumes = append(s.Volumes, v)
		case j.order.Force:
			kept = append(kept, "the volume "+v.Name+" stays, because "+user+" mounts it")
		default:
			return s, nil, deploy.Error{
				What:   "nothing was deleted, because " + user + " mounts the volume " + v.Name,
				Remedy: "to keep that volume and delete the rest, add --force",
			}
		}
	}

	if added := lists.Without(j.traces(s), j.order.Confirmed); j.order.Confirmed != nil && len(added) > 0 {
		return s, nil, deploy.Error{What: "nothing was deleted, because the question did not list " + added[0], Remedy: "repeat the command"}
	}
	return s, kept, inventory.CheckUnmounted(j.dir(), s.Dirs()[1:])
}

func (j *job) deleteAll(ctx context.Context, s survey) error {
	j.hold.Volumes = s.VolumeNames()
	if err := j.setReason(deploy.Purging, ""); err != nil {
		return err
	}

	for _, c := range s.Containers {
		if err := j.docker(ctx, "rm", c.ID); err != nil {
			return err
		}
	}

	// Docker keeps a network that another project uses.
	_ = j.docker(ctx, "network", "prune", "--force", "--filter=label="+docker.ProjectLabel+"="+j.name())
	return j.wipe(ctx)
}

// wipe deletes the volumes of the hold, the directory and the state. It reads the list of mounts first, because `find -xdev`
// enters a bind mount of the same disk.
func (j *job) wipe(ctx context.Context) error {
	volumes, err := j.Docker.Volumes(ctx)
	if err != nil {
		return err
	}

	volumes = lists.Filter(volumes, func(v docker.Resource) bool { return slices.Contains(j.hold.Volumes, v.Name) })
	if err := inventory.CheckUnmounted(j.dir(), lists.Map(volumes, func(v docker.Resource) string { return v.Mountpoint })); err != nil {
		return err
	}
	for _, v := range volumes {
		if err := j.docker(ctx, "volume", "rm", v.Name); err != nil {
			return err
		}
	}

	if info, err := os.Lstat(j.dir()); err == nil {
		if out, err := exec.CommandContext(ctx, "find", j.dir()+"/", "-mindepth", "1", "-delete").CombinedOutput(); err != nil {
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

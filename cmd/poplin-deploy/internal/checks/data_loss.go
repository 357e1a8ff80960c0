package checks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/places"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/files"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/inventory"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
	"github.com/poplin-net/poplin/schema/lists"
)

// loss is data that a service would start without.
type loss struct {
	place places.Place
	// bring says how to give the service that data. instead is what it starts with otherwise.
	what, bring, instead string
}

// checkData refuses to start a service without the data that it had.
func (c *DataChange) checkData(own inventory.Project, mayBeEmpty bool) error {
	all := c.disk.Mounts(own)
	mounts := lists.Filter(all, func(m inventory.Mount) bool {
		return m.HasData() && !own.IsJobsOwn(m) && !mayBeEmpty && !c.givesUp(m)
	})

	var losses []loss
	for _, r := range places.Replacements(c.disk.Layout(own), c.layout) {
		old := lists.First(mounts, func(m inventory.Mount) bool { return m.Mount == r.Old })
		next := lists.First(c.next, func(m inventory.Mount) bool { return m.Mount == r.New })
		if old.Place != "" && !c.wasBrought(own, old, next) {
			losses = append(losses, c.replaced(own, old, next))
		}
	}

	for _, next := range c.next {
		hidden, ok := hiddenBy(next, all, mounts)
		if ok && inventory.HasFiles(hidden.Dir, own.IsCommitted) && !c.wasBrought(own, hidden, next) {
			losses = append(losses, c.replaced(own, hidden, next))
		}
	}

	for _, m := range mounts {
		next := lists.First(c.next, func(next inventory.Mount) bool { return next.IsSame(m.Mount) })
		if next.Place != "" && (m.IsLost || (own.Record.IsStopped && c.losesReplicas(m))) {
			losses = append(losses, loss{
				place: m.Place, what: fmt.Sprintf("service %s had data in %s, which is missing or empty", next.Service, m.Place),
				bring: "restore it on the host, and run " + deploy.Command(deploy.Apply, c.version.Spec().Name) + "; or import a backup",
			})
		}
	}
	if !mayBeEmpty && c.wasTakenDown(own) {
		losses = append(losses, c.lostByTakedown(own)...)
	}
	return c.refusalOf(losses)
}

// givesUp reports whether the Project gives up the data of a mount. An entry is spent once a version has been deployed with it.
// After a failed turn, it still counts for the services that the turn has not reached, and for the data that was missing.
func (c *DataChange) givesUp(m inventory.Mount) bool {
	switch last := c.last.Plan; {
	case !c.version.Spec().LeaveBehind.Has(m.Place):
		return false
	case last == nil || !last.Target.Project.LeaveBehind.Has(m.Place):
		return true
	case !c.last.Unfinished && c.last.Broken == "":
		return false
	}

	s := lists.First(c.last.Plan.Services, func(s state.Service) bool { return s.Name == m.Service })
	return m.IsLost || !slices.ContainsFunc(c.own, s.Matches)
}

// wasTakenDown reports whether compose has run the project before the deployer, and has left only its volumes.
func (c *DataChange) wasTakenDown(own inventory.Project) bool {
	return !own.HasRun && len(own.Mounts) == 0 && len(c.own) == 0 &&
		slices.ContainsFunc(c.disk.Volumes, func(v docker.Resource) bool { return v.Labels[docker.ProjectLabel] == own.Name })
}

// lostByTakedown returns the empty mounts whose data only the removed containers could have led to.
func (c *DataChange) lostByTakedown(own inventory.Project) (losses []loss) {
	hasOrphan := slices.ContainsFunc(c.disk.Volumes, func(v docker.Resource) bool {
		return docker.IsAnonymousName(v.Name) && !slices.ContainsFunc(c.disk.Containers, func(other docker.Container) bool {
			return slices.ContainsFunc(other.Mounts, func(m docker.Mount) bool { return m.Name == v.Name })
		})
	})

	for _, m := range c.next {
		l := loss{place: m.Place}
		l.what = fmt.Sprintf("the compose project %s was taken down on this host, and service %s would start with an empty %s",
			own.Name, m.Service, m.Place)

		switch {
		case !c.awaitsData(m, own) || c.version.Spec().LeaveBehind.Has(m.Place):
			continue
		case m.Place.Kind() == places.Path && places.IsBelow(c.version.Home, m.Place.Name()):
			l.bring = "copy it from the former directory to " + m.Dir + ", and run " + deploy.Command(deploy.Apply, c.version.Spec().Name)
		case m.Place.Kind() == places.Anonymous && hasOrphan:
			l.bring = "find it with `docker volume ls -f dangling=true`, copy it into a named volume, and commit that for " + m.Target
		default:
			continue
		}
		losses = append(losses, l)
	}
	return losses
}

// awaitsData reports whether a mount is an empty directory for the data of a server. One with settings or code from git is not.
func (c *DataChange) awaitsData(m inventory.Mount, own inventory.Project) bool {
	if m.Place.Kind() == places.Path {
		for name := range c.version.CommittedBelow(m.Place.Name()) {
			if !slices.Contains([]string{".gitkeep", ".keep", ".gitignore"}, filepath.Base(name)) {
				return false
			}
		}
	}
	return !m.ReadOnly && !m.IsRuntime() && !c.version.IsJob(m.Service) && !inventory.HasFiles(m.Dir, own.IsCommitted)
}

// CheckLayers refuses a new, empty mount at a path where the container that it replaces has written files. Unlike other data, these files
// would be deleted, so mayBeEmpty alone does not give them up. It only lets a spent entry of the annotation count again.
func (c *DataChange) CheckLayers(ctx context.Context, reader inventory.LayerReader, own inventory.Project, mayBeEmpty bool) error {
	var losses []loss
	for _, next := range c.next {
		old := lists.First(c.own, func(old docker.Container) bool {
			isMounted := slices.ContainsFunc(old.Mounts, func(m docker.Mount) bool { return places.IsBelow(m.Destination, next.Target) })
			return old.Service() == next.Service && !old.IsOneOff() && !isMounted
		})

		place := places.Container.Named(next.Service)
		isGivenUp := c.givesUp(inventory.Mount{Mount: places.Mount{Service: next.Service, Place: place}}) ||
			(mayBeEmpty && c.version.Spec().LeaveBehind.Has(place))
		if old.ID == "" || isGivenUp || slices.Contains(own.Jobs, next.Service) || !c.awaitsData(next, own) {
			continue
		}

		layer, err := inventory.ReadLayer(ctx, reader, old, next.Target)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if layer.Size > 0 {
			losses = append(losses, c.covered(old, next))
		}
	}
	return c.refusalOf(losses)
}

// covered describes the loss of the files that a container has at the target of a new mount.
func (c *DataChange) covered(old docker.Container, next inventory.Mount) loss {
	to := next.Dir
	if next.Place.Kind() == places.Anonymous {
		to = "a named volume that you create and commit for that path"
	} else if to == "" {
		to = "the volume that `docker volume create " + next.Volume + "` makes"
	}

	name := c.version.Spec().Name
	return loss{
		place: places.Container.Named(next.Service),
		what: fmt.Sprintf("service %s would start with %s, and without the files that its container has in %s",
			next.Service, describe(next), next.Target),
		bring: fmt.Sprintf("run %s, copy %s:%s/. with `docker cp -a` to %s, and run %s",
			deploy.Command(deploy.Stop, name), old.PlainName(), next.Target, to, deploy.Command(deploy.Start, name)),
		instead: "without them, which deletes them",
	}
}

// refusalOf describes the first loss, and names the places of all.
func (c *DataChange) refusalOf(losses []loss) error {
	if len(losses) == 0 {
		return nil
	}

	left := lists.Map(losses, func(l loss) places.Place { return l.place })
	first := losses[0]
	return deploy.Error{
		What: first.what,
		Remedy: fmt.Sprintf("to bring the data, %s. To start %s, %s",
			first.bring, cmp.Or(first.instead, "without it"), c.version.Spec().LeaveBehind.GiveUp(c.version.Spec().Name, left...)),
	}
}

// hiddenBy returns the directory of a mount with data that a new writable mount covers. all are the present mounts.
func hiddenBy(next inventory.Mount, all, withData []inventory.Mount) (hidden inventory.Mount, isFound bool) {
	var parent inventory.Mount
	for _, m := range all {
		if (m.Service == next.Service || m.Service == "") && places.IsBelow(m.Target, next.Target) && len(m.Target) >= len(parent.Target) {
			parent = m
		}
	}
	if next.ReadOnly || parent.Target == next.Target || parent.Dir == "" || parent.IsLost || !slices.Contains(withData, parent) {
		return hidden, false
	}

	hidden = parent
	hidden.Target = next.Target
	hidden.Dir = filepath.Join(parent.Dir, strings.TrimPrefix(next.Target, parent.Target))

	info, err := os.Stat(hidden.Dir)
	return hidden, err == nil && info.IsDir() && hidden.Dir != next.Dir
}

// losesReplicas reports whether somebody has removed the replicas of a stopped service. New ones would get new anonymous volumes.
func (c *DataChange) losesReplicas(m inventory.Mount) bool {
	hasContainer := slices.ContainsFunc(c.own, func(other docker.Container) bool { return other.Service() == m.Service })
	return m.Place.Kind() == places.Anonymous && c.version.Config.Services[m.Service].Replicas() > 1 && !hasContainer
}

// destinationOf returns the path of the host to which the data of a mount belongs in another, or "" if that has no path yet.
func destinationOf(old, next inventory.Mount) string {
	// A single file may become a part of a directory.
	if info, err := os.Stat(old.Dir); err == nil && !info.IsDir() && next.Dir != "" && next.Target != old.Target {
		if name, isInside := files.Below(next.Target, old.Target); isInside {
			return filepath.Join(next.Dir, name)
		}
		if info, err := os.Stat(next.Dir); err == nil && info.IsDir() {
			return filepath.Join(next.Dir, filepath.Base(old.Target))
		}
	}
	return next.Dir
}

// wasBrought reports whether somebody has moved or copied the data of a mount to another. A copy counts only while the original
// cannot change.
func (c *DataChange) wasBrought(owner inventory.Project, old, next inventory.Mount) bool {
	if old.IsLost {
		return inventory.HasFiles(next.Dir, owner.IsCommitted)
	}

	mayChange := slices.ContainsFunc(c.disk.ContainersOf(owner.Name), func(other docker.Container) bool {
		return other.Service() == old.Service && !other.HasEnded()
	})
	to := destinationOf(old, next)
	return !mayChange && old.Dir != "" && to != "" && inventory.FirstUncopied(to, old.Dir, owner.IsCommitted) == ""
}

// replaced describes the loss of a mount's data. It advises no copy that would overwrite other files.
func (c *DataChange) replaced(owner inventory.Project, old, next inventory.Mount) loss {
	l := loss{place: old.Place}
	l.what = fmt.Sprintf("service %s would start with %s, and without its data in %s", next.Service, describe(next), describe(old))

	from, to := cmp.Or(old.Dir, string(old.Place)), destinationOf(old, next)
	step := "copy the files of " + from + " to " + to
	switch isNested := places.IsBelow(old.Dir, to) || places.IsBelow(to, old.Dir); {
	case next.Implicit && next.Target != old.Target:
		l.what = fmt.Sprintf("the image of service %s now keeps its data at %s, and would start without that in %s",
			next.Service, next.Target, describe(old))
		l.bring = "revert the commit, and follow the image's steps for this upgrade, which mount a volume at " + next.Target
		return l
	case next.Place.Kind() == places.Anonymous:
		step = "commit a named volume for " + next.Target + ", create it on the host, copy the files of " + from + " into it"
	case to == "":
		step = "run `docker volume create " + next.Volume + "` on the host, copy the files of " + from + " into it"
	case old.Dir != "" && isNested:
		step = "move the files of " + from + " to " + to
	case old.Dir != "" && inventory.HasFiles(to, owner.IsCommitted):
		if missing := inventory.FirstUncopied(to, old.Dir, owner.IsCommitted); missing != "" {
			l.what += "; the new place has other files, and no current copy of " + missing
			l.instead = "with the files that are in " + to
		}
		step = "move the files of " + to + " away, " + step
	}

	name := c.version.Spec().Name
	l.bring = fmt.Sprintf("run %s, %s, and run %s", deploy.Command(deploy.Stop, name), step, deploy.Command(deploy.Start, name))
	return l
}

func describe(m inventory.Mount) string {
	if m.Subpath != "" {
		return fmt.Sprintf("%s (subpath %s)", m.Place, m.Subpath)
	}
	return string(m.Place)
}

// Inherit returns the mounts of the version that take over the data of a former project, and the mounts of that project whose data
// the version would lack.
func (c *DataChange) Inherit(owner inventory.Project, isRenamed bool) (inherited, lacking []inventory.Mount) {
	mounts := lists.Filter(c.disk.Mounts(owner), func(m inventory.Mount) bool { return m.HasData() && !owner.IsJobsOwn(m) })

	// The images are not here yet, so only the former containers tell of the volumes that they declare.
	isRenamed = isRenamed || c.layout.IsRenameOf(c.disk.Layout(owner)) || slices.ContainsFunc(mounts, func(m inventory.Mount) bool {
		return m.Place.Kind() == places.Anonymous && slices.Contains(c.layout.Services, m.Service)
	})

	for _, old := range mounts {
		heir := lists.First(c.next, func(next inventory.Mount) bool {
			return next.Includes(old.Mount) || (next.Target == old.Target && c.wasBrought(owner, old, next))
		})

		if heir.Place != "" {
			heir.Content = inventory.Filled
			inherited = append(inherited, heir)
		} else if isRenamed && (!c.version.Spec().LeaveBehind.Has(old.Place) || owner.LeftBehind.Has(old.Place)) {
			lacking = append(lacking, old)
		}
	}
	return inherited, lacking
}

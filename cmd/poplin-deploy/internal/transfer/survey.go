package transfer

import (
	"cmp"
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/lists"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/archive"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/project"
)

// survey is what a host has of a project.
type survey struct {
	project.Memory
	dir string // without links

	// own are the containers of the project, and others all the rest.
	own, others []docker.Container
	// all are the volumes of the host, and volumes those whose files belong to the project. They are sorted.
	all, volumes []docker.Volume
	// external has the names of those volumes that the project has not created.
	external []string
	gaps     []gap
}

// gap is a mount whose files an export lacks, or may not have of one moment.
type gap struct {
	text string
	// mayHaveData says that the project would miss something on another host.
	mayHaveData bool
}

func (j *job) survey(ctx context.Context) (s survey, err error) {
	if s.Memory, err = j.Projects.Recall(j.name()); err != nil {
		return s, err
	}
	if s.all, err = j.Docker.VolumeDetails(ctx); err != nil {
		return s, err
	}
	containers, err := j.Docker.AllContainers(ctx, "")
	if err != nil {
		return s, err
	}

	s.dir = resolve(j.dir())
	s.own = lists.Filter(containers, func(c docker.Container) bool { return c.Project() == j.name() })
	s.others = lists.Filter(containers, func(c docker.Container) bool { return c.Project() != j.name() })
	slices.SortFunc(s.all, func(a, b docker.Volume) int { return cmp.Compare(a.Name, b.Name) })

	mounts, foreign := s.mounts(), j.foreignMounts(s.others)
	for _, v := range s.all {
		isOf := func(m docker.Mount) bool { return m.Name == v.Name }

		switch owner := v.Labels[docker.ProjectLabel]; {
		case v.Driver != "local" || len(v.Options) > 0:
		case owner == j.name(), owner == "" && slices.Contains(s.Volumes, v.Name):
			s.volumes = append(s.volumes, v)
		case owner == "" && !docker.IsAnonymousName(v.Name) && slices.ContainsFunc(mounts, isOf) && !slices.ContainsFunc(foreign, isOf):
			// An external volume that nobody else uses is a common way to keep data from `docker compose down --volumes`.
			s.volumes = append(s.volumes, v)
			s.external = append(s.external, v.Name)
		}
	}

	s.findGaps(mounts)
	return s, nil
}

// foreignMounts returns those of other containers, and of other projects that are stopped or removed.
func (j *job) foreignMounts(others []docker.Container) (mounts []docker.Mount) {
	for _, c := range others {
		mounts = append(mounts, c.Mounts...)
	}

	names, _ := j.Projects.Names() // the damaged state of another project must not prevent a backup
	for _, name := range lists.Without(names, []string{j.name()}) {
		memory, _ := j.Projects.Recall(name)
		mounts = append(mounts, memory.Mounts...)
	}
	return mounts
}

// mounts returns those of the project's services, also if their containers were removed.
func (s *survey) mounts() []docker.Mount {
	var mounts []docker.Mount
	for _, c := range lists.Filter(s.own, func(c docker.Container) bool { return !c.IsOneOff() }) {
		mounts = append(mounts, c.Mounts...)
	}

	if mounts == nil {
		return s.Mounts
	}
	return mounts
}

func (s *survey) findGaps(mounts []docker.Mount) {
	add := func(text string, mayHaveData bool) {
		if i := slices.IndexFunc(s.gaps, func(g gap) bool { return g.text == text }); i >= 0 {
			s.gaps[i].mayHaveData = s.gaps[i].mayHaveData || mayHaveData
		} else {
			s.gaps = append(s.gaps, gap{text, mayHaveData})
		}
	}

	for _, m := range mounts {
		v := lists.First(s.all, func(v docker.Volume) bool { return v.Name == m.Name })
		source := resolve(cmp.Or(v.Options["device"], m.Source))

		switch {
		case isBelow(s.dir, source), v.Options["type"] == "tmpfs", slices.Contains(s.volumeNames(), m.Name):
		case m.Type == "volume" && v.Name != "":
			add("leaves out the volume "+m.Name+" at "+m.Destination, m.RW)
		case m.Type == "bind":
			text := "leaves out " + source + " at " + m.Destination
			if source != m.Source {
				text += ", to which the link " + m.Source + " leads"
			}

			info, err := os.Stat(source)
			add(text, m.RW && err == nil && (info.IsDir() || info.Mode().IsRegular()))
		}
	}

	for _, path := range s.paths() {
		for _, c := range usersOf(lists.Filter(s.others, docker.Container.Runs), path, true) {
			add("does not pause the container "+strings.TrimPrefix(c.Name, "/")+", which can write to "+path, true)
		}
	}
	slices.SortFunc(s.gaps, func(a, b gap) int { return cmp.Compare(a.text, b.text) })
}

func (s *survey) volumeNames() []string {
	return lists.Map(s.volumes, func(v docker.Volume) string { return v.Name })
}

// paths returns the directories with the project's data.
func (s *survey) paths() []string {
	return append([]string{s.dir}, lists.Map(s.volumes, func(v docker.Volume) string { return v.Mountpoint })...)
}

// usersOf returns the containers that mount a directory, or a part of it.
func usersOf(containers []docker.Container, dir string, onlyWriters bool) []docker.Container {
	dir = resolve(dir)
	return lists.Filter(containers, func(c docker.Container) bool {
		return slices.ContainsFunc(c.Mounts, func(m docker.Mount) bool { return (m.RW || !onlyWriters) && isBelow(dir, resolve(m.Source)) })
	})
}

// resolve follows the links in a path, if it exists.
func resolve(path string) string {
	resolved, _ := filepath.EvalSymlinks(path)
	return cmp.Or(resolved, path)
}

func isBelow(dir, path string) bool {
	relative, err := filepath.Rel(dir, path)
	return err == nil && filepath.IsLocal(relative)
}

// checkExportable refuses a host that has no whole copy.
func (j *job) checkExportable(s survey) error {
	switch {
	case j.hold.Reason.IsIncomplete():
		return j.errIncomplete()
	case !s.HasRun:
		return deploy.Error{What: "this host has no data of the project", Remedy: "`poplin status projects` shows where its data is"}
	}
	return nil
}

func (j *job) errIncomplete() error {
	return deploy.Error{What: "the data on this host is incomplete or out of date", Remedy: "`poplin status projects` says how to go on"}
}

// manifest also measures the data.
func (j *job) manifest(s survey) archive.Manifest {
	m := archive.Manifest{
		Project: j.order.Project, ComposeName: j.name(), Node: j.order.Node, Time: time.Now().UTC().Truncate(time.Second),
		DirectorySize: diskUsage(s.dir), LeftOut: lists.Map(s.gaps, func(g gap) string { return g.text }),
	}

	for _, v := range s.volumes {
		m.Volumes = append(m.Volumes, archive.Volume{Name: v.Name, Labels: v.Labels, Size: diskUsage(v.Mountpoint)})
	}
	return m
}

// diskUsage is an estimate: it ignores the files that cannot be read, as those that vanish meanwhile.
func diskUsage(dir string) (bytes int64) {
	_ = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error {
		var stat syscall.Stat_t
		if syscall.Lstat(path, &stat) == nil {
			bytes += stat.Blocks * 512 / max(int64(stat.Nlink), 1)
		}
		return nil
	})
	return bytes
}

package transfer

import (
	"context"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/places"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/archive"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/inventory"
	"github.com/poplin-net/poplin/schema/lists"
)

// survey is what a host has of a project.
type survey struct {
	inventory.Data
	host inventory.Host
}

func (j *job) survey(ctx context.Context) (s survey, err error) {
	if s.host.Volumes, err = j.Docker.Volumes(ctx); err != nil {
		return s, err
	}
	if s.host.Containers, err = j.Docker.AllContainers(ctx, ""); err != nil {
		return s, err
	}
	s.host.Projects = j.Projects.RecallAll()

	own, err := j.Projects.Recall(j.name())
	s.Data = s.host.DataOf(own)
	return s, err
}

// surveyWhole refuses a host that has no whole copy. It adds the files outside of the containers' mounts to the gaps.
//
// Most containers write a few such files. They count as data if they are large and a move would leave them behind,
// or if an export would have no other data.
func (j *job) surveyWhole(ctx context.Context) (survey, error) {
	s, err := j.survey(ctx)
	switch {
	case j.hold.Reason.IsIncomplete():
		return s, j.errIncomplete()
	case err != nil:
		return s, err
	case !s.HasRun:
		return s, deploy.Error{What: "this host has no data of the project", Remedy: "`poplin status projects` shows where its data is"}
	}

	layers, err := s.Layers(ctx, j.Docker)
	for _, l := range layers {
		if j.order.Verb == deploy.Move {
			s.AddGap(l.Gap(l.IsLarge))
		} else {
			s.AddGap(l.Gap(!inventory.HasData(s.Mounts)))
		}
	}
	return s, err
}

// losses describes the gaps with data, except for those in some places.
func (s *survey) losses(accepted places.List) (text string, lost places.List) {
	var texts []string
	for _, g := range s.Gaps {
		if g.HasData && !slices.Contains(accepted, g.Place) {
			texts = append(texts, g.Text)
			lost = lists.AppendNew(lost, g.Place)
		}
	}
	return strings.Join(texts, ", and "), lost
}

func (j *job) errIncomplete() error {
	return deploy.Error{What: "the data on this host is incomplete or out of date", Remedy: "`poplin status projects` says how to go on"}
}

// manifest also measures the data.
func (j *job) manifest(ctx context.Context, s survey) (m archive.Manifest, err error) {
	m = archive.Manifest{
		Project: j.order.Project, ComposeName: j.name(), Node: j.order.Node, Time: time.Now().UTC().Truncate(time.Second),
		DirectorySize: diskUsage(s.Dir), LeftOut: lists.Map(s.Gaps, func(g inventory.Gap) string { return g.Text }),
	}
	if j.hold.Reason.HasLeft() && j.order.Verb == deploy.Export {
		m.LeftOut = append(m.LeftOut, "may be out of date: it has the copy from before the move to "+j.hold.Peer)
	}

	for _, v := range s.Volumes {
		labels := maps.Clone(v.Labels)
		if labels[docker.ProjectLabel] != "" && !s.IsExternal(v.Name) {
			labels[docker.ProjectLabel] = j.name() // it may have the former name of the project
		}
		m.Volumes = append(m.Volumes, archive.Volume{Name: v.Name, Labels: labels, Size: diskUsage(v.Mountpoint)})
	}

	m.UserRange, err = j.Docker.UserRange(ctx)
	return m, err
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

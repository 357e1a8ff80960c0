// Package inventory answers one question for exports, moves, purges and deployments: where on this host is a project's data?
//
// Containers tell that while they exist. A Record has the same facts for the time after them, so a stopped or removed project
// counts like a running one. Package places has the names of places, and the rules that plans share with hosts.
//
//	record.go   what the deployer remembers of a project's mounts
//	content.go  whether a place has data, and whether another one has a copy
//	data.go     which places belong to a project, and which an export lacks
//	purge.go    what may be deleted
//	layers.go   what containers have written outside of their mounts
package inventory

import (
	"slices"

	"github.com/poplin-net/poplin/cmd/internal/places"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/files"
	"github.com/poplin-net/poplin/schema/lists"
)

// Host has all containers, volumes and projects of a host.
type Host struct {
	Containers []docker.Container
	Volumes    []docker.Resource
	Projects   []Project
}

// Project is what the deployer knows of one project.
type Project struct {
	// Name is the name in Docker, and Dir the project's directory.
	Name, Dir string
	Record

	// HasRun says that the project has had a turn here, or on the host from which it was imported.
	HasRun bool
	// IsActive says that it should run, and IsKept that it waits for its start, as after a stop or an import.
	// A removed project is neither.
	IsActive, IsKept bool

	// Created are the named volumes that its compose files define. It is nil if no turn has recorded them.
	Created []string
	// Anonymous are the volumes that its next turn would mount again.
	Anonymous []string
	// Jobs are the services that run to their end.
	Jobs []string
	// LeftBehind is the annotation places.LeaveBehind of its last turn. Those entries do not give up the data that it has now.
	LeftBehind places.List
	// IsCommitted reports whether a file of the host is as git has it. It is nil for a removed project.
	IsCommitted func(path string) bool
}

// IsPresent reports whether a project may use its data again without a commit.
func (p Project) IsPresent() bool { return p.IsActive || p.IsKept }

// ContainersOf returns the containers of a project, including one-off containers.
func (h Host) ContainersOf(name string) []docker.Container {
	return lists.Filter(h.Containers, func(c docker.Container) bool { return c.Project() == name })
}

func (h Host) volume(name string) docker.Resource {
	return lists.First(h.Volumes, func(v docker.Resource) bool { return v.Name == name })
}

// Mounts returns the mounts of a project with their present content. A service without containers has the recorded ones.
func (h Host) Mounts(p Project) []Mount {
	mounts := h.unmeasured(p)
	runs := slices.ContainsFunc(h.ContainersOf(p.Name), func(c docker.Container) bool { return !c.HasEnded() })

	for i, m := range mounts {
		// While no container runs, a path may be empty because its disk is not mounted.
		mayEmpty := runs || slices.Contains(p.Jobs, m.Service) || m.Place.Kind() != places.Path
		mounts[i].measure(p, p.IsActive && mayEmpty)
	}
	return mounts
}

// Layout returns the services and mounts of a project. It reads no data, so it is cheap enough for all projects of a host.
func (h Host) Layout(p Project) places.Layout {
	layout := places.Layout{Services: slices.Clone(p.Services)}
	for _, m := range h.unmeasured(p) {
		layout.Mounts = append(layout.Mounts, m.Mount)
		layout.Services = lists.AppendNew(layout.Services, m.Service)
	}
	return layout
}

func (h Host) unmeasured(p Project) (mounts []Mount) {
	// A container that has never started may be the empty half of an interrupted replacement.
	containers := lists.Filter(h.ContainersOf(p.Name), func(c docker.Container) bool {
		return !c.IsOneOff() && c.State.Status != docker.Created
	})

	for _, m := range p.Mounts {
		if !slices.ContainsFunc(containers, func(c docker.Container) bool { return c.Service() == m.Service || m.Service == "" }) {
			mounts = append(mounts, m)
		}
	}
	for _, c := range containers {
		mounts = append(mounts, MountsOf(c)...)
	}

	var out []Mount
	for _, m := range mounts {
		m, mayHaveData := h.Locate(m)
		if !mayHaveData || slices.ContainsFunc(out, m.isSame) {
			continue
		}

		isOwn := slices.Contains(p.Created, m.Volume) || (p.Created == nil && h.volume(m.Volume).Labels[docker.ProjectLabel] == p.Name)
		m.External = m.Volume != "" && m.Place.Kind() != places.Anonymous && !isOwn
		if recorded := lists.First(p.Mounts, m.isSame); recorded.Place != "" {
			m.Content = recorded.Content
		}
		out = append(out, m)
	}

	slices.SortFunc(out, Mount.compare)
	return out
}

// CanWrite reports whether one of some containers has a writable mount of a path of the host, or of a directory above it.
func CanWrite(containers []docker.Container, path string) bool {
	for _, c := range containers {
		for _, m := range c.Mounts {
			if _, ok := files.Below(m.Source, path); ok && m.RW {
				return true
			}
		}
	}
	return false
}

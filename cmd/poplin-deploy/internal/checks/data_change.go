package checks

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/compose"
	"github.com/poplin-net/poplin/cmd/internal/places"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/images"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/inventory"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/version"
	"github.com/poplin-net/poplin/schema/lists"
)

// This file finds the mounts of a prepared version. The guards in data_loss.go and data_sharing.go judge them.

// DataChange compares the mounts that a project has with those of the prepared version.
type DataChange struct {
	version *version.Version
	last    *state.State
	own     []docker.Container
	disk    inventory.Host
	// next are the mounts of the prepared version, and layout has the same.
	next   []inventory.Mount
	layout places.Layout
}

// DataResult is what a plan takes from the guards.
type DataResult struct {
	HasEmptyMount bool
	// StopsFirst are the services that do not get their start-first.
	StopsFirst []string
}

// NewDataChange finds the mounts of a version, also those that its images declare. projects are all that the host has.
func NewDataChange(v *version.Version, got images.Set, last *state.State, seen docker.Snapshot, projects []inventory.Project) *DataChange {
	c := &DataChange{version: v, last: last, own: seen.Of(v.Name)}
	c.disk = inventory.Host{Volumes: seen.Volumes, Projects: projects}
	c.disk.Containers = lists.Filter(seen.Containers, func(other docker.Container) bool {
		return other.Project() != v.Name || !v.IsForeign(other)
	})

	for name, s := range v.Services() {
		c.layout.Services = append(c.layout.Services, name)
		c.addMounts(name, s, got[v.Reference(name)].Image)
	}
	for name, s := range v.Services() {
		c.inheritMounts(name, s)
	}

	c.layout.Mounts = lists.Map(c.next, func(m inventory.Mount) places.Mount { return m.Mount })
	return c
}

// Check refuses a version that would lose data, or write it from two containers. own is the project as it is now, and mayBeEmpty is
// state.Request.Empty.
func (c *DataChange) Check(own inventory.Project, mayBeEmpty bool) (result DataResult, err error) {
	if result.StopsFirst, err = c.checkStartFirst(); err != nil {
		return result, err
	}
	if err := c.checkData(own, mayBeEmpty); err != nil {
		return result, err
	}

	result.HasEmptyMount = slices.ContainsFunc(c.next, func(m inventory.Mount) bool {
		return !m.ReadOnly && !inventory.HasFiles(m.Dir, own.IsCommitted)
	})
	return result, nil
}

func (c *DataChange) addMounts(service string, s compose.Service, i docker.Image) {
	add := func(m places.Mount, target string) {
		m.Service = service
		m.Target = filepath.Clean(target)

		located, mayHaveData := c.disk.Locate(inventory.Mount{Mount: m})
		if located.Place.Kind() == places.Path {
			located.Location = c.version.ResolveAfterTurn(located.Place.Name())
			located.Dir = filepath.Join(located.Location, m.Subpath)
		}
		if mayHaveData {
			c.next = append(c.next, located)
		}
	}

	for _, entry := range s.Volumes {
		switch volume := c.version.Config.Volumes[entry.Source]; {
		case entry.Type == "bind":
			add(places.Mount{Place: places.Path.Named(filepath.Clean(entry.Source)), ReadOnly: entry.ReadOnly}, entry.Target)
		case entry.Type == "volume" && entry.Source != "":
			m, isStored := places.MountOf(places.VolumeSource{Name: volume.Name, Driver: volume.Driver, Options: volume.Options})
			m.ReadOnly = entry.ReadOnly
			m.External = volume.External
			m.Subpath = entry.Volume.Subpath
			if isStored {
				add(m, entry.Target)
			}
		}
	}

	for _, target := range version.AnonymousPaths(s, i) {
		entry := version.MountAt(s, target)
		add(places.Mount{
			Place: places.AnonymousAt(c.version.Name, service, target), Volume: c.last.Volumes[service][target],
			ReadOnly: entry.ReadOnly, Implicit: entry.Target == "",
		}, target)
	}
}

// inheritMounts adds the mounts of volumes_from.
func (c *DataChange) inheritMounts(service string, s compose.Service) {
	for _, from := range s.VolumesFrom {
		owner, mode, _ := strings.Cut(from, ":")

		isInherited := func(m inventory.Mount) bool { return m.Service == owner && version.MountAt(s, m.Target).Target == "" }
		for _, m := range lists.Filter(c.next, isInherited) {
			m.Service = service
			m.ReadOnly = m.ReadOnly || mode == "ro"
			if m.Place.Kind() == places.Anonymous {
				m.Place = places.AnonymousAt(c.version.Name, service, m.Target)
			}
			c.next = append(c.next, m)
		}
	}
}

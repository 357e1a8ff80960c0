package project

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/compose"
	"github.com/poplin-net/poplin/cmd/internal/places"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/inventory"
	"github.com/poplin-net/poplin/schema/lists"
)

// This file finds the mounts of a prepared version. The guards in data_loss.go and data_sharing.go judge them.

// dataPlan is what a Plan takes from the guards.
type dataPlan struct {
	hasEmptyMount bool
	// stopsFirst are the services that do not get their start-first.
	stopsFirst []string
}

// dataChange compares the mounts that a project has with those of the prepared version.
type dataChange struct {
	*preparation
	disk inventory.Host
	// next are the mounts of the prepared version, and layout has the same.
	next   []inventory.Mount
	layout places.Layout
}

// planData runs the guards. They need the images, which may declare volumes.
func (p *preparation) planData(ctx context.Context, images map[string]image) (plan dataPlan, err error) {
	c, err := p.newDataChange(ctx, images)
	if err != nil {
		return plan, err
	}

	if plan.stopsFirst, err = c.checkStartFirst(); err != nil {
		return plan, err
	}
	if err := c.checkData(); err != nil {
		return plan, err
	}

	isCommitted := p.recall().IsCommitted
	plan.hasEmptyMount = slices.ContainsFunc(c.next, func(m inventory.Mount) bool {
		return !m.ReadOnly && !inventory.HasFiles(m.Dir, isCommitted)
	})
	return plan, c.claimVolumes()
}

func (p *preparation) newDataChange(ctx context.Context, images map[string]image) (c dataChange, err error) {
	c = dataChange{preparation: p}

	// A pull or a build may have taken long.
	if err := p.observe(ctx); err != nil {
		return c, err
	}
	c.disk = inventory.Host{Volumes: p.volumes, Projects: p.host.RecallAll()}
	c.disk.Containers = lists.Filter(p.existing, func(other docker.Container) bool { return other.Project() != p.name || !p.isForeign(other) })

	for name, s := range p.services() {
		c.layout.Services = append(c.layout.Services, name)
		c.addMounts(name, s, images[p.reference(name)])
	}
	for name, s := range p.services() {
		c.inheritMounts(name, s)
	}

	c.layout.Mounts = lists.Map(c.next, func(m inventory.Mount) places.Mount { return m.Mount })
	return c, nil
}

func (c *dataChange) addMounts(service string, s compose.Service, i image) {
	add := func(m places.Mount, target string) {
		m.Service = service
		m.Target = filepath.Clean(target)

		located, mayHaveData := c.disk.Locate(inventory.Mount{Mount: m})
		if located.Place.Kind() == places.Path {
			located.Location = c.resolveAfterTurn(located.Place.Name())
			located.Dir = filepath.Join(located.Location, m.Subpath)
		}
		if mayHaveData {
			c.next = append(c.next, located)
		}
	}

	for _, entry := range s.Volumes {
		switch volume := c.config.Volumes[entry.Source]; {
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

	for _, target := range anonymousPaths(s, i) {
		entry := mountAt(s, target)
		add(places.Mount{
			Place: places.AnonymousAt(c.name, service, target), Volume: c.state.Volumes[service][target],
			ReadOnly: entry.ReadOnly, Implicit: entry.Target == "",
		}, target)
	}
}

// inheritMounts adds the mounts of volumes_from.
func (c *dataChange) inheritMounts(service string, s compose.Service) {
	for _, from := range s.VolumesFrom {
		owner, mode, _ := strings.Cut(from, ":")

		for _, m := range lists.Filter(c.next, func(m inventory.Mount) bool { return m.Service == owner && mountAt(s, m.Target).Target == "" }) {
			m.Service = service
			m.ReadOnly = m.ReadOnly || mode == "ro"
			if m.Place.Kind() == places.Anonymous {
				m.Place = places.AnonymousAt(c.name, service, m.Target)
			}
			c.next = append(c.next, m)
		}
	}
}

// resolveAfterTurn follows the links in a path of the host as they are when the turn has written the files.
func (p *preparation) resolveAfterTurn(path string) string {
	for name, isInside := below(p.dir().Path, path); isInside && name != "."; name = filepath.Dir(name) {
		link := filepath.Join(p.dir().Path, name)
		rest := strings.TrimPrefix(path, link)

		switch target, err := os.Readlink(filepath.Join(p.workDir(), name)); {
		case err == nil && filepath.IsAbs(target):
			return inventory.Resolve(target + rest)
		case err == nil:
			return inventory.Resolve(filepath.Join(filepath.Dir(link), target) + rest)
		case slices.Contains(p.preview.Deleted, name):
			return filepath.Join(inventory.Resolve(filepath.Dir(link)), filepath.Base(link), rest)
		}
	}
	return inventory.Resolve(path)
}

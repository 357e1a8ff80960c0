package project

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/places"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/inventory"
	"github.com/poplin-net/poplin/schema/lists"
)

// Former is a project that leaves the host while another arrives.
type Former struct {
	Name string
	// IsRenamed says that both have the same Project or path. Otherwise their services tell whether they are the same project.
	IsRenamed bool
}

// CheckRename refuses a target that is a former project under a new name, and would start without its data.
// It runs before that project is removed, so it does not check what the removal frees, such as ports.
func (p *Project) CheckRename(ctx context.Context, t *Target, formers []Former, copyTo func(dir string) error) error {
	var disk inventory.Host
	var errContainers, errVolumes error
	disk.Containers, errContainers = p.host.Docker.Containers(ctx, "")
	disk.Volumes, errVolumes = p.host.Docker.Volumes(ctx)
	if err := cmp.Or(errContainers, errVolumes); err != nil {
		return deploy.Error{What: err.Error(), Remedy: "install and start Docker"}
	}

	var c dataChange
	var lost []inventory.Mount
	var names places.List

	for _, former := range formers {
		owner, err := p.host.Recall(former.Name)
		if err != nil {
			return err
		}
		if t.Project.LeaveBehind.Has(places.Project.Named(former.Name)) || !inventory.HasData(disk.Mounts(owner)) {
			continue
		}

		if c.preparation == nil {
			if c, err = p.readHeir(ctx, t, former.Name, copyTo); err != nil {
				return err
			}
		}

		lacking, err := c.inherit(owner, former.IsRenamed)
		if err != nil {
			return err
		}
		if len(lacking) > 0 {
			lost = append(lost, lacking...)
			names = append(names, places.Project.Named(former.Name))
		}
	}

	if len(lost) == 0 {
		return nil
	}
	return deploy.Error{
		What: fmt.Sprintf("%s takes the place of %s, and would start without its data in %s", p.name, names[0].Name(), lost[0].Place),
		Remedy: fmt.Sprintf("if it is that project under a new name, set spec.composeName to %s, which keeps the data. To start without it, %s",
			names[0].Name(), t.Project.LeaveBehind.Annotate(places.LeaveBehind, names...)),
	}
}

// readHeir returns the mounts of a target, without those that its images declare.
func (p *Project) readHeir(ctx context.Context, t *Target, former string, copyTo func(dir string) error) (dataChange, error) {
	prep, err := p.read(ctx, t, Request{}, copyTo)
	if err != nil {
		failure := Explain(err)
		failure.Remedy = fmt.Sprintf("if this is %s under a new name, set spec.composeName to %[1]s. Otherwise %s", former, failure.Remedy)
		return dataChange{}, errors.Join(failure, err)
	}
	return prep.newDataChange(ctx, nil)
}

// inherit returns the mounts of a former project whose data this one would lack. If there are none, it records the places that it
// takes over, because its first turn may be long from now.
func (c *dataChange) inherit(owner inventory.Project, isRenamed bool) (lacking []inventory.Mount, err error) {
	mounts := lists.Filter(c.disk.Mounts(owner), func(m inventory.Mount) bool { return m.HasData() && !owner.IsJobsOwn(m) })

	// The images are not here yet, so only the former containers tell of the volumes that they declare.
	isRenamed = isRenamed || c.layout.IsRenameOf(c.disk.Layout(owner)) || slices.ContainsFunc(mounts, func(m inventory.Mount) bool {
		return m.Place.Kind() == places.Anonymous && slices.Contains(c.layout.Services, m.Service)
	})

	var inherited []inventory.Mount
	for _, old := range mounts {
		heir := lists.First(c.next, func(next inventory.Mount) bool {
			return next.Includes(old.Mount) || (next.Target == old.Target && c.wasBrought(owner, old, next))
		})

		if heir.Place != "" {
			heir.Content = inventory.Filled
			inherited = append(inherited, heir)
		} else if isRenamed && !c.spec.LeaveBehind.Has(old.Place) {
			lacking = append(lacking, old)
		}
	}

	if len(lacking) > 0 || len(inherited) == 0 {
		return lacking, nil
	}
	c.record.Mounts = lists.AppendNew(c.record.Mounts, inherited...)
	return nil, c.saveRecord()
}

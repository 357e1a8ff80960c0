package project

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/places"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/checks"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/inventory"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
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
func (p *Project) CheckRename(ctx context.Context, t *state.Target, formers []Former, copyTo func(dir string) error) error {
	var disk inventory.Host
	var errContainers, errVolumes error
	disk.Containers, errContainers = p.host.Docker.Containers(ctx, "")
	disk.Volumes, errVolumes = p.host.Docker.Volumes(ctx)
	if err := cmp.Or(errContainers, errVolumes); err != nil {
		return deploy.Error{What: err.Error(), Remedy: "install and start Docker"}
	}

	var heir *checks.DataChange
	var lost []inventory.Mount
	var names places.List

	for _, former := range formers {
		owner, err := p.host.Recall(former.Name)
		if err != nil {
			return err
		}

		whole := places.Project.Named(former.Name)
		if (t.Project.LeaveBehind.Has(whole) && !owner.LeftBehind.Has(whole)) || !inventory.HasData(disk.Mounts(owner)) {
			continue
		}

		if heir == nil {
			if heir, err = p.readHeir(ctx, t, former.Name, copyTo); err != nil {
				return err
			}
		}

		switch inherited, lacking := heir.Inherit(owner, former.IsRenamed); {
		case len(lacking) > 0:
			lost = append(lost, lacking...)
			names = append(names, whole)
		case len(inherited) > 0:
			// The places are recorded now, because the first turn may be long from now.
			p.record.Mounts = lists.AppendNew(p.record.Mounts, inherited...)
			if err := p.saveRecord(); err != nil {
				return err
			}
		}
	}

	if len(lost) == 0 {
		return nil
	}
	return deploy.Error{
		What: fmt.Sprintf("%s takes the place of %s, and would start without its data in %s", p.name, names[0].Name(), lost[0].Place),
		Remedy: fmt.Sprintf("if it is that project under a new name, set spec.composeName to %s, which keeps the data. To start without it, %s",
			names[0].Name(), t.Project.LeaveBehind.GiveUp(t.Project.Name, names...)),
	}
}

// readHeir returns the mounts of a target, without those that its images declare.
func (p *Project) readHeir(
	ctx context.Context, t *state.Target, former string, copyTo func(dir string) error,
) (*checks.DataChange, error) {
	in, err := p.readVersion(ctx, t, state.Request{}, copyTo)
	if err != nil {
		failure := Explain(err)
		failure.Remedy = fmt.Sprintf("if this is %s under a new name, set spec.composeName to %[1]s. Otherwise %s", former, failure.Remedy)
		return nil, errors.Join(failure, err)
	}

	seen, err := p.host.observe(ctx)
	if err != nil {
		return nil, err
	}
	return checks.NewDataChange(in.Version, nil, &p.state, seen, p.host.RecallAll()), nil
}

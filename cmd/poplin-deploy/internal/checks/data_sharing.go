package checks

import (
	"fmt"
	"slices"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/places"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/inventory"
	"github.com/poplin-net/poplin/schema/lists"
)

// These guards keep two servers from writing the same files.

// isUnchanged reports whether the last turn had the prepared version. The places that it gives up are no part of that.
func (c *DataChange) isUnchanged() bool {
	if c.last.Plan == nil {
		return false
	}

	last := *c.last.Plan.Target
	last.Project.LeaveBehind = c.version.Spec().LeaveBehind
	return last.Digest() == c.version.Target.Digest()
}

// checkStartFirst refuses to run two versions of a service on the same files. A version that has run before is not refused,
// because it must be able to start again. The result has its services, whose old containers then stop first.
func (c *DataChange) checkStartFirst() (stopsFirst []string, err error) {
	for name, s := range c.version.Services() {
		m, isWritable := c.layout.Writable(name)

		switch {
		case !s.StartsFirst() || !isWritable || s.Labels[places.SharedLabel] == "true":
		case c.isUnchanged(), c.last.Plan == nil && len(c.last.Images) > 0:
			stopsFirst = append(stopsFirst, name)
		default:
			return nil, deploy.Error{
				What: fmt.Sprintf("with start-first, two containers of service %s would write to %s", name, m.Place),
				Remedy: "remove its deploy.update_config.order, or mount that read-only. If two may share it, as no database can, " +
					"give the service the label " + places.SharedLabel + `: "true"`,
			}
		}
	}
	return stopsFirst, nil
}

// ClaimVolumes refuses a volume that another project also creates and writes. A version that runs with it already passes.
// It reserves the mounts until the turn has ended. selected are the projects that the host should run.
func (r *Reservations) ClaimVolumes(c *DataChange, own inventory.Project, selected []deploy.Project) error {
	others := map[string][]places.Mount{}
	for _, other := range c.disk.Projects {
		isSelected := slices.ContainsFunc(selected, func(d deploy.Project) bool { return d.ComposeName == other.Name })
		if isSelected || other.IsActive {
			others[other.Name] = c.disk.Layout(other).Mounts
		}
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	delete(r.mounts, c.version.Name)
	names := lists.Map(c.disk.Projects, func(p inventory.Project) string { return p.Name })
	for _, name := range lists.Without(names, []string{c.version.Name}) {
		m, isContested := places.Contested(c.layout.Mounts, slices.Concat(others[name], r.mounts[name]))
		if isContested && !(c.isUnchanged() && own.IsActive && slices.ContainsFunc(c.disk.Layout(own).Mounts, m.IsSame)) {
			return conflict(fmt.Sprintf("service %s would write to %s, which the project %s writes too", m.Service, m.Place, name),
				"give each Project its own volume, as by removing its `name`. To share it on purpose, declare it `external` in one of them")
		}
	}

	if r.mounts == nil {
		r.mounts = map[string][]places.Mount{}
	}
	r.mounts[c.version.Name] = c.layout.Mounts
	return nil
}

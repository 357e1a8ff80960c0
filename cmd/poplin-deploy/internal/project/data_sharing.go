package project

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
func (p *preparation) isUnchanged() bool {
	if p.state.Plan == nil {
		return false
	}

	last := *p.state.Plan.Target
	last.Project.LeaveBehind = p.spec.LeaveBehind
	return last.Digest() == p.target.Digest()
}

// checkStartFirst refuses to run two versions of a service on the same files. A version that has run before is not refused,
// because it must be able to start again. The result has its services, whose old containers then stop first.
func (c *dataChange) checkStartFirst() (stopsFirst []string, err error) {
	for name, s := range c.services() {
		m, isWritable := c.layout.Writable(name)

		switch {
		case !s.StartsFirst() || !isWritable || s.Labels[places.SharedLabel] == "true":
		case c.isUnchanged(), c.state.Plan == nil && len(c.state.Images) > 0:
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

// claimVolumes refuses a volume that another project also creates and writes. A version that runs with it already passes.
// It reserves the mounts until the turn has ended.
func (c *dataChange) claimVolumes() error {
	own := c.recall()
	selected := c.balancer.LastFeed().Projects
	others := map[string][]places.Mount{}
	for _, other := range c.disk.Projects {
		isSelected := slices.ContainsFunc(selected, func(d deploy.Project) bool { return d.ComposeName == other.Name })
		if isSelected || other.IsActive {
			others[other.Name] = c.disk.Layout(other).Mounts
		}
	}

	c.host.mu.Lock()
	defer c.host.mu.Unlock()

	delete(c.host.claimed, c.name)
	for _, name := range lists.Without(lists.Map(c.disk.Projects, func(p inventory.Project) string { return p.Name }), []string{c.name}) {
		m, isContested := places.Contested(c.layout.Mounts, slices.Concat(others[name], c.host.claimed[name]))
		if isContested && !(c.isUnchanged() && own.IsActive && slices.ContainsFunc(c.disk.Layout(own).Mounts, m.IsSame)) {
			return conflict(fmt.Sprintf("service %s would write to %s, which the project %s writes too", m.Service, m.Place, name),
				"give each Project its own volume, as by removing its `name`. To share it on purpose, declare it `external` in one of them")
		}
	}

	if c.host.claimed == nil {
		c.host.claimed = map[string][]places.Mount{}
	}
	c.host.claimed[c.name] = c.layout.Mounts
	return nil
}

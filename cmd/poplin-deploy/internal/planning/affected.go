package planning

import (
	"maps"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/files"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
	"github.com/poplin-net/poplin/schema/lists"
)

// findAffected sets Plan.Exposed and Plan.Stale. A digest cannot tell these: it says how a container was made, and not what has
// happened around it since.
func (p Planner) findAffected(plan *state.Plan, request state.Request, cutOff []string) {
	running := lists.Filter(p.own(), docker.Container.Runs)
	plan.Exposed = docker.IDs(lists.Filter(running, p.isExposed))
	plan.Stale = slices.Clone(plan.Exposed)

	for _, c := range running {
		isRequested := request.Restart && (request.Service == "" || request.Service == c.Service())
		if slices.Contains(cutOff, c.ID) || isRequested {
			plan.Stale = append(plan.Stale, c.ID)
		}
	}

	losesAddress := map[string]bool{}
	for _, s := range lists.Filter(plan.Services, func(s state.Service) bool { return s.Kind != state.Job }) {
		for name := range s.DependsOn {
			if losesAddress[name] {
				plan.Stale = append(plan.Stale, docker.IDs(s.Among(running))...)
				break
			}
		}

		isReplaced := func(c docker.Container) bool { return !s.Matches(c) || slices.Contains(plan.Stale, c.ID) }
		losesAddress[s.Name] = len(p.Version.Config.Services[s.Name].Networks) > 0 && slices.ContainsFunc(s.Among(running), isReplaced)
	}
}

// isExposed reports whether a container mounts a directory whose files the turn changes, or a failed one has changed.
// With a mount of a single file, it keeps the old one.
func (p Planner) isExposed(c docker.Container) bool {
	last := p.Past.State.Plan
	if last == nil {
		return false
	}

	var paths []string
	for _, m := range c.Mounts {
		paths = append(paths, m.Source)

		for _, volume := range p.Version.Config.Volumes {
			if volume.Name == m.Name {
				paths = append(paths, volume.Options["device"])
			}
		}
	}

	return slices.Contains(last.Exposed, c.ID) || slices.ContainsFunc(paths, func(path string) bool {
		dir, isInside := files.Below(p.Version.Home, path)
		return isInside && p.Version.IsDirectory(path) && !maps.Equal(last.Target.Files.Below(dir), p.Version.Target.Files.Below(dir))
	})
}

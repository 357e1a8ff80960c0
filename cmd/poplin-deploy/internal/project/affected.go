package project

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/files"
	"github.com/poplin-net/poplin/schema/lists"
)

// findAffected sets Plan.Exposed and Plan.Stale. A digest cannot tell these: it says how a container was made, and not what has
// happened around it since.
func (p *preparation) findAffected(ctx context.Context, plan *Plan) {
	running := lists.Filter(p.own(), docker.Container.Runs)
	plan.Exposed = ids(lists.Filter(running, p.isExposed))
	plan.Stale = slices.Clone(plan.Exposed)

	for _, c := range running {
		isRequested := p.request.Restart && (p.request.Service == "" || p.request.Service == c.Service())
		if _, fate := p.lostNamespace(ctx, c); fate != "" || isRequested {
			plan.Stale = append(plan.Stale, c.ID)
		}
	}

	losesAddress := map[string]bool{}
	for _, s := range lists.Filter(plan.Services, func(s Service) bool { return s.Kind != Job }) {
		for name := range s.DependsOn {
			if losesAddress[name] {
				plan.Stale = append(plan.Stale, ids(s.among(running))...)
				break
			}
		}

		isReplaced := func(c docker.Container) bool { return !s.matches(c) || slices.Contains(plan.Stale, c.ID) }
		losesAddress[s.Name] = len(p.config.Services[s.Name].Networks) > 0 && slices.ContainsFunc(s.among(running), isReplaced)
	}
}

// isExposed reports whether a container mounts a directory whose files the turn changes, or a failed one has changed.
// With a mount of a single file, it keeps the old one.
func (p *preparation) isExposed(c docker.Container) bool {
	last := p.state.Plan
	if last == nil {
		return false
	}

	var paths []string
	for _, m := range c.Mounts {
		paths = append(paths, m.Source)

		for _, volume := range p.config.Volumes {
			if volume.Name == m.Name {
				paths = append(paths, volume.Options["device"])
			}
		}
	}

	return slices.Contains(last.Exposed, c.ID) || slices.ContainsFunc(paths, func(path string) bool {
		dir, isInside := below(p.dir().Path, path)
		return isInside && p.isDirectory(path) && !maps.Equal(filesBelow(last.Target.Files, dir), filesBelow(p.target.Files, dir))
	})
}

func filesBelow(all files.List, dir string) files.List {
	out := files.List{}
	for name, entry := range all {
		if rest, ok := strings.CutPrefix(name, dir); dir == "." || (ok && (rest == "" || rest[0] == '/')) {
			out[name] = entry
		}
	}
	return out
}

// hasExposed reports whether an old container runs with the files of the turn.
func (t *turn) hasExposed(containers []docker.Container) bool {
	return slices.ContainsFunc(containers, func(c docker.Container) bool { return c.Runs() && slices.Contains(t.plan.Exposed, c.ID) })
}

// isOutgoing reports whether a stale container only waits for its successor to start first. Both may have the same digest.
func (t *turn) isOutgoing(c docker.Container) bool {
	startsFirst := func(s Service) bool { return s.StartFirst && s.matches(c) }
	return slices.Contains(t.plan.Stale, c.ID) && slices.ContainsFunc(t.plan.Services, startsFirst)
}

// updateFiles writes the files of the commit. A server such as PHP runs them at once, before their migration, so it is drained first.
func (t *turn) updateFiles(ctx context.Context) error {
	containers, err := t.containers(ctx)
	if err == nil && t.hasExposed(containers) {
		err = t.drain(ctx, t.pods(containers))
	}
	if err != nil {
		return err
	}

	target := t.plan.Target
	if target.Project.Decrypt {
		return t.updatePrivately(t.dirFor(target))
	}

	// The directory stays closed for good, because the files that it protects now belong to the host.
	if err := t.forgetOpenMode(); err != nil {
		return err
	}
	return t.dirFor(target).Update(t.sourceDir(target), target.Files)
}

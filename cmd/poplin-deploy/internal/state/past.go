package state

import (
	"maps"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/schema/lists"
)

// BuiltFrom is in the key of a built image, between its service and the digest of its sources.
const BuiltFrom = " built from "

// keptTurns is the number of successful turns with different images whose images stay: the current one and the previous one.
const keptTurns = 2

// Past answers questions about the earlier turns and preparations of a project.
type Past struct {
	State   *State
	History *History
}

// IsRevert reports whether a target returns to files that have worked on this host.
func (p Past) IsRevert(t *Target) bool {
	isCurrent := p.State.Plan != nil && p.State.Broken == "" && maps.Equal(p.State.Plan.Target.Files, t.Files)
	return !isCurrent && slices.Contains(p.History.Worked, Digest(t.Files))
}

// UndoesFailure reports whether a target returns from a failed version to the one before it.
func (p Past) UndoesFailure(t *Target) bool {
	if broken, _ := p.State.Failure(); broken == "" {
		return false
	}

	failed := Digest(p.State.Plan.Target.Files)
	earlier := lists.Filter(p.History.Worked, func(files string) bool { return files != failed })
	return len(earlier) > 0 && earlier[len(earlier)-1] == Digest(t.Files)
}

// KnownDigests returns the digests of the project's containers, the completed jobs, the networks and volumes, and the last turn.
func (p Past) KnownDigests(own []docker.Container) []string {
	known := slices.Concat(slices.Collect(maps.Values(p.State.Completed))...)
	known = slices.AppendSeq(known, maps.Values(p.State.Definitions))

	for _, c := range own {
		known = append(known, c.Config.Labels[deploy.DigestLabel])
	}
	if p.State.Plan != nil {
		known = append(known, p.State.Plan.Digests()...)
	}
	return known
}

// RecordImages remembers the images of a successful turn.
func (p Past) RecordImages(images map[string]string) {
	earlier := lists.Filter(p.State.Images, func(other map[string]string) bool { return !maps.Equal(other, images) })
	p.State.Images = append([]map[string]string{images}, earlier[:min(len(earlier), keptTurns-1)]...)
}

// versions returns the Plan.Images of the current, the previous, the failed and the prepared version.
func (p Past) versions() []map[string]string {
	all := append(slices.Clone(p.State.Images), p.History.Prepared)
	if p.State.Plan != nil {
		all = append(all, p.State.Plan.Images)
	}
	return all
}

// NeededImages returns the IDs of the images of the current, the previous, the failed and the prepared version.
func (p Past) NeededImages() (ids []string) {
	for _, images := range p.versions() {
		ids = slices.AppendSeq(ids, maps.Values(images))
	}
	return ids
}

// LastBuild returns the ID of the image that the last successful turn has built for a service, or "".
func (p Past) LastBuild(service string) string {
	if len(p.State.Images) == 0 {
		return ""
	}

	for key, id := range p.State.Images[0] {
		if strings.HasPrefix(key, service+BuiltFrom) {
			return id
		}
	}
	return ""
}

// HasBuilt reports whether an image is one of the project's builds.
func (p Past) HasBuilt(id string) bool {
	for _, images := range p.versions() {
		for key, other := range images {
			if other == id && strings.Contains(key, BuiltFrom) {
				return true
			}
		}
	}
	return false
}

// Prune drops the entries of the history to which nothing refers after a successful preparation.
func (p Past) Prune(plan *Plan, own []docker.Container) {
	h := p.History
	digests := slices.Concat(p.KnownDigests(own), plan.Digests())
	maps.DeleteFunc(h.Digests, func(_, d string) bool { return !slices.Contains(digests, d) })

	images := p.NeededImages()
	maps.DeleteFunc(h.Origins, func(id, _ string) bool { return !slices.Contains(images, id) })
	maps.DeleteFunc(h.Pulled, func(id string, _ bool) bool { return !slices.Contains(images, id) })
	h.Imported = lists.Filter(h.Imported, func(id string) bool { return slices.Contains(images, id) })
	h.Substitutes = lists.Filter(h.Substitutes, func(s Substitute) bool { return slices.Contains(images, s.ID) })
}

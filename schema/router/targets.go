package router

import (
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// This file has the examples by which Bypasses compares routes. A target is a path as the backend gets it.

// nearMisses returns a guard for the paths that the author of a restricted route may expect of its pathType, or nil.
func (r *Route) nearMisses() *Route {
	path := r.listed.Path
	missed := pathSet{start: r.prefix()}

	switch {
	case r.rewrite != nil || path == "/":
		return nil
	case r.listed.Match == schema.MatchExact:
		subtree := subtreeOf(r.prefix(), strings.EqualFold)
		missed.examples = subtree.examples
		missed.test = func(p string) bool { return subtree.has(p) && !r.image.has(p) }
	case r.listed.IsLoosePrefix:
		missed.examples = []string{path + anything}
		missed.test = func(p string) bool {
			return len(p) >= len(path) && strings.EqualFold(p[:len(path)], path) && !r.image.has(p)
		}
	default:
		return nil
	}

	return &Route{listed: r.listed, strictness: r.strictness, paths: missed, image: missed, isNearMiss: true}
}

// commonTargets returns examples of the backend's paths to which both routes lead, the most typical first.
func (r *Route) commonTargets(guard *Route) (targets []string) {
	all := slices.Concat(guard.image.examples, r.image.examples)
	for _, path := range r.candidates(guard.image.examples) {
		all = append(all, r.Target(path))
	}
	for _, path := range guard.candidates(r.image.examples) {
		all = append(all, guard.Target(path))
	}

	all = slices.Concat(all, splice(r.image.examples, guard.image.examples), splice(guard.image.examples, r.image.examples))

	// Another route may take the typical paths, and leave the ends or other spellings.
	all = append(all, startsOf(slices.Concat(guard.image.examples, r.image.examples))...)
	for _, example := range guard.image.examples {
		all = append(all, strings.ToUpper(example))
	}

	for _, target := range all {
		if strings.HasPrefix(target, "/") && guard.image.has(target) && r.image.has(target) && !slices.Contains(targets, target) {
			targets = append(targets, target)
		}
	}
	return targets
}

// startsOf returns each example without its final wildcard, both with and without a final slash.
func startsOf(examples []string) (all []string) {
	for _, example := range examples {
		start := strings.TrimRight(example, anything)
		all = append(all, strings.TrimSuffix(start, "/"), start)
	}
	return all
}

// Sources returns paths that the route turns into a target. If it finds none for a target in the image, typical paths stand in.
func (r *Route) Sources(target string) []string {
	if !r.image.has(target) {
		return nil
	}
	if r.rewrite == nil {
		return []string{target}
	}

	// Another route may take the typical paths. It leaves /pub if it has /pub/*, and /pub/ if it has exactly /pub.
	rare := append(startsOf(r.paths.examples), strings.TrimSuffix(target, "/"), strings.TrimSuffix(target, "/")+"/")
	rare = slices.DeleteFunc(rare, func(path string) bool { return path == "" || !r.Matches(path) })

	paths := slices.DeleteFunc(lists.AppendNew(r.candidates([]string{target}), rare...), func(path string) bool {
		return r.Target(path) != target
	})
	if len(paths) == 0 {
		return r.paths.examples
	}
	return paths
}

// maxSpliced is how many examples of each route are spliced with those of the other.
const maxSpliced = 8

// splice returns the fixed segments of each start, followed by the further segments of each end. It puts /api/v2/* into the
// example /api/v0/admin of a pattern with a class of characters.
func splice(starts, ends []string) (all []string) {
	for _, start := range starts[:min(len(starts), maxSpliced)] {
		fixed, _, _ := strings.Cut(start, anything)
		fixed = strings.TrimSuffix(fixed, "/")

		depth := strings.Count(fixed, "/")
		for _, end := range ends[:min(len(ends), maxSpliced)] {
			if segments := strings.SplitN(end, "/", depth+2); len(segments) == depth+2 {
				all = append(all, fixed+"/"+segments[depth+1])
			}
		}
	}
	return all
}

// describeTarget returns a common target with asterisks. It ends where both routes also take a neighbouring character, so that
// /v0/admin of the pattern /v[0-9]/admin does not pass for all its paths.
func (r *Route) describeTarget(guard *Route, target string) string {
	isCommon := func(path string) bool { return r.image.has(path) && guard.image.has(path) }

	for i := 1; i < len(target) && target[i] != anything[0]; i++ {
		with := func(c byte) string { return target[:i] + string([]byte{c}) + target[i+1:] }
		if c := target[i]; c != '/' && c < utf8.RuneSelf && (isCommon(with(c+1)) || isCommon(with(c-1))) {
			target = target[:i] + anything
		}
	}
	return strings.ReplaceAll(strings.ReplaceAll(target, anything+anything, anything), anything, "*")
}

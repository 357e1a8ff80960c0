package router

import (
	"regexp/syntax"
	"slices"
	"strings"
)

// Examples returns typical paths of the route, at least one, and some for each alternative of a pattern.
func (r *Route) Examples() []string { return slices.Clone(r.paths.examples) }

// maxFilledSegments is how many segments of one example are tried in the wildcard of another.
const maxFilledSegments = 4

// Overlap returns examples of the route's paths that another route matches too, or that lead where the other one does.
func (r *Route) Overlap(other *Route) (paths []string) {
	return slices.DeleteFunc(r.candidates(slices.Concat(other.paths.examples, other.image.examples)), func(path string) bool {
		return !other.Matches(path) && (r.listed.Application != other.listed.Application || !other.image.has(r.Target(path)))
	})
}

// candidates returns paths of the route, sorted: its examples, some seeds, and its pattern filled with parts of the seeds.
func (r *Route) candidates(seeds []string) []string {
	candidates := r.Examples()
	for _, seed := range seeds {
		candidates = append(candidates, seed)
		if r.pattern == nil {
			continue
		}

		segments := strings.SplitN(seed, "/", maxFilledSegments+1)
		for i := range segments {
			for _, filling := range []string{segments[i], strings.Join(segments[i:], "/")} {
				candidates = append(candidates, strings.Replace(r.paths.examples[0], anything+anything, filling, 1))
				candidates = append(candidates, strings.Replace(r.paths.examples[0], anything, filling, 1))
			}
		}
	}

	slices.Sort(candidates)
	return slices.DeleteFunc(slices.Compact(candidates), func(path string) bool { return strings.Contains(path, "//") || !r.Matches(path) })
}

// anything stands for arbitrary text in an example. No route has a control character, so only a wildcard matches it.
const anything = "\x02"

// maxCombinations is up to how many examples all combinations of alternatives are listed.
const maxCombinations = 32

// examplesOf returns at least one text. Each matches the expression, unless an anchor is in the way.
func examplesOf(re *syntax.Regexp) []string {
	switch re.Op {
	case syntax.OpLiteral:
		return []string{string(re.Rune)}
	case syntax.OpAnyChar, syntax.OpAnyCharNotNL:
		return []string{anything}
	case syntax.OpCharClass:
		return examplesOfClass(re.Rune)
	case syntax.OpStar, syntax.OpQuest:
		return append(examplesOf(re.Sub[0]), "")

	case syntax.OpRepeat:
		if re.Max == 0 {
			return []string{""} // no limit applies to what is never matched
		}

		all := examplesOf(re.Sub[0])
		for i := range all {
			all[i] = strings.Repeat(all[i], max(re.Min, 1))
		}
		if re.Min == 0 {
			all = append(all, "")
		}
		return all

	case syntax.OpAlternate:
		var all []string
		for _, sub := range re.Sub {
			all = append(all, examplesOf(sub)...)
		}
		return all
	}

	all := []string{""}
	for _, sub := range re.Sub {
		all = combine(all, examplesOf(sub))
	}
	return all
}

// examplesOfClass returns the ends of the first ranges in a class of characters.
func examplesOfClass(ends []rune) []string {
	if len(ends) == 0 || (string(ends[0]) <= anything && anything <= string(ends[1])) {
		return []string{anything}
	}

	var all []string
	for _, end := range ends[:min(len(ends), maxCombinations)] {
		all = append(all, string(end))
	}
	return slices.Compact(all)
}

// combine joins starts with ends. If there are too many combinations, each start and each end is still used once.
func combine(starts, ends []string) (all []string) {
	if len(starts)*len(ends) > maxCombinations {
		for i := range max(len(starts), len(ends)) {
			all = append(all, starts[i%len(starts)]+ends[i%len(ends)])
		}
		return all
	}

	for _, start := range starts {
		for _, end := range ends {
			all = append(all, start+end)
		}
	}
	return all
}

package router

import (
	"errors"
	"net/netip"
	"regexp"
	"regexp/syntax"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/poplin-net/poplin/schema"
)

// maxInstructions bounds the work of a pattern for each byte of a request's path.
const maxInstructions = 2000

// Route is a compiled schema.Route. Its methods take and return decoded paths, in which NUL stands for an escaped slash.
type Route struct {
	listed     *schema.Route
	strictness strictness
	pattern    *regexp.Regexp // or nil

	paths   pathSet
	rewrite []piece // or nil
	image   pathSet // what the application can get through this route; if in doubt, more

	isNearMiss bool // it is a result of nearMisses, and in no table
}

// strictness orders restrictions by how few clients they admit.
type strictness int

const (
	admitsAll strictness = iota
	admitsMost
	admitsListed
	admitsUsers
)

func strictnessOf(r *schema.Route) strictness {
	switch {
	case r.Guarded || r.Options.HasLogin():
		return admitsUsers
	case admitsFew(r):
		return admitsListed
	case r.IsRestricted():
		return admitsMost
	}
	return admitsAll
}

// admitsFew reports whether the route has allowed ranges, of which none is a whole IP family.
func admitsFew(r *schema.Route) bool {
	return len(r.Allow) > 0 && !slices.ContainsFunc(r.Allow, func(p netip.Prefix) bool { return p.Bits() == 0 })
}

// Compile fails only for an invalid pattern.
func Compile(listed *schema.Route) (*Route, error) {
	r := &Route{listed: listed, strictness: strictnessOf(listed)}

	if listed.Match != schema.MatchPattern {
		r.paths = r.literalPaths(func(a, b string) bool { return a == b })
	} else if err := r.compilePattern(); err != nil {
		return nil, err
	}

	switch {
	case listed.Options.Rewrite != "":
		r.compileRewrite()
	case r.strictness > admitsAll && r.pattern == nil:
		r.image = r.literalPaths(strings.EqualFold) // many applications ignore case
	default:
		r.image = r.paths
	}
	return r, nil
}

func (r *Route) prefix() string { return strings.TrimSuffix(r.listed.Path, "/") }

func (r *Route) literalPaths(equal func(a, b string) bool) pathSet {
	if exact := r.listed.Path; r.listed.Match == schema.MatchExact {
		return pathSet{exact, []string{exact}, func(path string) bool { return equal(path, exact) }}
	}
	return subtreeOf(r.prefix(), equal)
}

// subtreeOf returns a path without a final slash, and the paths below it.
func subtreeOf(prefix string, equal func(a, b string) bool) pathSet {
	return pathSet{prefix, []string{prefix + "/" + anything}, func(path string) bool {
		n := len(prefix)
		return len(path) >= n && equal(path[:n], prefix) && (len(path) == n || path[n] == '/')
	}}
}

func (r *Route) compilePattern() error {
	tree, err := syntax.Parse(r.listed.Path, syntax.Perl)
	if err != nil {
		return err
	}

	program, err := syntax.Compile(tree.Simplify())
	if err != nil || len(program.Inst) > maxInstructions {
		return errors.New("it has too many repetitions")
	}
	if r.pattern, err = regexp.Compile(`(?is)^(?:` + r.listed.Path + `)`); err != nil {
		return err
	}

	r.paths.start, _ = program.Prefix()
	r.paths.test = r.pattern.MatchString

	for _, text := range examplesOf(tree) {
		text = "/" + strings.TrimPrefix(text, "/")
		for _, example := range []string{text + anything, text} {
			if r.Matches(example) && !slices.Contains(r.paths.examples, example) {
				r.paths.examples = append(r.paths.examples, example)
			}
		}
	}

	if len(r.paths.examples) == 0 {
		return errors.New("it matches no path that starts with a slash")
	}
	return nil
}

// Pattern returns the expression of a schema.MatchPattern, or nil.
func (r *Route) Pattern() *regexp.Regexp { return r.pattern }

// Matches reports whether the route can take the requests for a path.
func (r *Route) Matches(path string) bool { return r.paths.has(path) }

// isNarrower reports whether the route has a part of another one's paths, but not all of them.
func (r *Route) isNarrower(other *Route) bool {
	return other.paths.covers(r.paths) && !r.paths.covers(other.paths)
}

// pathSet is a set of paths. Sets are compared by their examples.
type pathSet struct {
	start    string // of all paths, apart from case
	examples []string
	test     func(path string) bool
}

func (s pathSet) has(path string) bool { return s.mayHave(path) && s.test(path) }

// mayHave is a quick test of the start, up to the first byte that is not ASCII.
func (s pathSet) mayHave(path string) bool {
	const caseBit = 'a' - 'A'

	for i := 0; i < min(len(s.start), len(path)) && max(s.start[i], path[i]) < utf8.RuneSelf; i++ {
		if s.start[i]|caseBit != path[i]|caseBit {
			return false
		}
	}
	return true
}

func (s pathSet) covers(other pathSet) bool {
	return !slices.ContainsFunc(other.examples, func(path string) bool { return !s.has(path) })
}

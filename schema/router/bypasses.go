package router

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
)

// The limit keeps a search to a few seconds of work. Its unit is one comparison of the restrictions of two routes.
const (
	maxSearchCost = 20_000_000
	costOfPaths   = 100 // of comparing the paths of two routes
)

// Bypasses finds the routes that reach a path of a backend without a restriction that another route puts on that path.
// Hosts and classes do not matter, because most applications ignore them. Two cases are no bypass: a request that the proxy
// refuses because of Table.Guards, and a path that a narrower route of the restricted host opens.
//
// twins has, for a schema.Route.Application, the others with the same endpoints. isComplete is false if there are too many routes.
func Bypasses(routes []*schema.Route, twins map[string][]string) (found []schema.RouteBypass, isComplete bool) {
	if !slices.ContainsFunc(routes, (*schema.Route).IsRestricted) {
		return nil, true
	}

	s := newSearch(routes, twins)
	for _, r := range s.routes {
		if !r.forwards() {
			continue
		}

		for _, application := range s.applicationsOf(r) {
			for _, key := range s.guards[application] {
				if s.cost += costOfPaths; s.cost > maxSearchCost {
					return found, false
				}
				found = append(found, s.compare(r, s.groups[key])...)
			}
		}
	}
	return found, true
}

// search is the state of Bypasses.
type search struct {
	routes []*Route
	twins  map[string][]string
	tables map[string]*Table[*Route] // by class
	sites  map[classHost][]*Route
	// Restricted routes with the same paths are compared as one group, since many hosts may have them.
	guards map[string][]shape // by application
	groups map[shape][]*Route
	cost   int
}

type classHost struct{ class, host string }

// shape is the same for the guards of a group.
type shape struct {
	application, path, rewrite string
	match                      schema.PathMatch
	isNearMiss                 bool
}

func newSearch(routes []*schema.Route, twins map[string][]string) *search {
	s := &search{
		twins: twins, tables: map[string]*Table[*Route]{}, sites: map[classHost][]*Route{},
		guards: map[string][]shape{}, groups: map[shape][]*Route{},
	}

	for _, listed := range routes {
		r, err := Compile(listed)
		if err != nil {
			continue // the parser has replaced invalid patterns
		}
		s.routes = append(s.routes, r)

		if s.tables[listed.Class] == nil {
			s.tables[listed.Class] = new(Table[*Route])
		}
		s.tables[listed.Class].Add(r, r)

		site := classHost{listed.Class, listed.Host}
		s.sites[site] = append(s.sites[site], r)

		if r.strictness > admitsAll {
			s.addGuard(r)
			if missed := r.nearMisses(); missed != nil {
				s.addGuard(missed)
			}
		}
	}
	return s
}

func (s *search) addGuard(r *Route) {
	key := shape{r.listed.Application, r.listed.Path, r.listed.Options.Rewrite, r.listed.Match, r.isNearMiss}
	if s.groups[key] == nil {
		s.guards[key.application] = append(s.guards[key.application], key)
	}
	s.groups[key] = append(s.groups[key], r)
}

// forwards reports whether the route sends requests to its backend.
func (r *Route) forwards() bool { return r.listed.Refusal == "" && r.listed.Options.Location == nil }

func (s *search) applicationsOf(r *Route) []string {
	return append([]string{r.listed.Application}, s.twins[r.listed.Application]...)
}

// compare returns at most one bypass of a route around a group of guards. One that is intended comes last.
func (s *search) compare(r *Route, guards []*Route) (found []schema.RouteBypass) {
	if len(guards) == 1 && guards[0].listed == r.listed {
		return nil
	}

	for _, target := range r.commonTargets(guards[0]) {
		passed := s.follow(r, target)
		if passed == nil {
			continue
		}

		for _, guard := range guards {
			s.cost++
			lacks := guard.missingFrom(passed)
			if lacks == "" || s.isOpenedAtHost(guard, target) {
				continue
			}

			b := newBypass(r, guard, target, lacks)
			if !b.IsIntended {
				return []schema.RouteBypass{b}
			}
			if found == nil {
				found = append(found, b)
			}
		}
	}
	return found
}

func newBypass(r, guard *Route, target, lacks string) schema.RouteBypass {
	path := strings.ReplaceAll(strings.ReplaceAll(target, anything+anything, anything), anything, "*")
	b := schema.RouteBypass{Route: r.listed, Guard: guard.listed, Path: path, Lacks: lacks, IsNearMiss: guard.isNearMiss}

	// If a private network may skip the login on purpose, the route with the login does not need the ranges of that network.
	isAlternative := b.Route.Options.HasLogin() && !b.Guard.Options.HasLogin() && b.Guard.IsOpenOnPurpose(path)
	b.IsIntended = isAlternative || b.Route.IsOpenOnPurpose(path)
	return b
}

// nearMisses returns a guard for the paths that the author of a restricted route may expect of its pathType, or nil.
func (r *Route) nearMisses() *Route {
	path := r.listed.Path
	missed := pathSet{start: r.prefix()}

	switch {
	case r.rewrite != nil || path == "/":
		return nil
	case r.listed.Match == schema.MatchExact:
		other := r.prefix()
		if other == path {
			other += "/"
		}
		missed.examples = []string{other}
		missed.test = func(p string) bool { return p == other }
	case r.listed.IsLoosePrefix:
		missed.examples = []string{path + anything}
		missed.test = func(p string) bool { return strings.HasPrefix(p, path) && !r.Matches(p) }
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

	// Another route may take the typical paths, and leave the ends or other spellings.
	for _, example := range slices.Concat(guard.image.examples, r.image.examples) {
		start := strings.TrimRight(example, anything)
		all = append(all, strings.TrimSuffix(start, "/"), start)
	}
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

// follow returns the routes whose restrictions a request passes on its way through r to a path of the backend, with r first.
// The result is nil if there is no such way.
func (s *search) follow(r *Route, target string) []*Route {
	table := s.tables[r.listed.Class]
	host := r.listed.Host

	keepsAllOut := func(guard *Route) bool {
		isUnknown := guard.listed.Guarded || (guard.listed.Refusal != "" && guard.listed.Options.HasLogin())
		return isUnknown || !r.listed.Options.HasLoginsOf(guard.listed.Options)
	}

	for _, path := range r.sources(target) {
		if table.Find(host, path) != r {
			continue
		}

		passed := []*Route{r}
		if guardsOf := table.Guards(r, host, path); guardsOf != nil {
			passed = append(passed, guardsOf(target)...)
		}
		if !slices.ContainsFunc(passed[1:], keepsAllOut) {
			return passed
		}
	}
	return nil
}

// sources returns paths that the route turns into a target. If it finds none for a target in the image, typical paths stand in.
func (r *Route) sources(target string) []string {
	if !r.image.has(target) {
		return nil
	}
	if r.rewrite == nil {
		return []string{target}
	}

	paths := slices.DeleteFunc(r.candidates([]string{target}), func(path string) bool { return r.Target(path) != target })
	if len(paths) == 0 {
		return r.paths.examples
	}
	return paths
}

// isOpenedAtHost reports whether a narrower route of the guard's host takes a path out of its protection, as /api does beside /.
func (s *search) isOpenedAtHost(guard *Route, target string) bool {
	applications := s.applicationsOf(guard)

	return slices.ContainsFunc(s.sites[classHost{guard.listed.Class, guard.listed.Host}], func(r *Route) bool {
		s.cost++
		if r == guard || !r.forwards() || !slices.Contains(applications, r.listed.Application) || !r.image.has(target) {
			return false
		}
		if !r.isNarrower(guard) && (!guard.image.covers(r.image) || r.image.covers(guard.image)) {
			return false
		}

		passed := s.follow(r, target)
		return passed != nil && guard.missingFrom(passed) != ""
	})
}

// missingFrom names a restriction of the route that a result of follow lacks, or returns "".
func (r *Route) missingFrom(passed []*Route) string {
	guard, own := r.listed, passed[0].listed
	password, login := guard.Options.Password, guard.Options.Login

	keepsOthersOut := func(p *Route) bool { return len(p.listed.Allow) > 0 && allWithin(p.listed.Allow, guard.Allow) }
	keepsDeniedOut := func(p *Route) bool {
		overlaps := func(denied netip.Prefix) bool { return slices.ContainsFunc(p.listed.Allow, denied.Overlaps) }
		return allWithin(guard.Deny, p.listed.Deny) || (len(p.listed.Allow) > 0 && !slices.ContainsFunc(guard.Deny, overlaps))
	}

	// The logins of a refused route may be incomplete, so any login stands for them.
	hasAnyLogin := guard.Refusal != "" && own.Options.HasLogin()

	switch {
	case guard.Guarded && !own.IsRestricted():
		return "the restrictions"
	case password != nil && !hasAnyLogin && !own.Options.HasLoginsOf(schema.RouteOptions{Password: password}):
		return "the password"
	case login != nil && !hasAnyLogin && !asksSameServer(login, own.Options.Login):
		return "the login"
	case admitsFew(guard) && !slices.ContainsFunc(passed, keepsOthersOut):
		return "the source ranges"
	case !slices.ContainsFunc(passed, keepsDeniedOut):
		return "the denied ranges"
	}
	return ""
}

// asksSameServer leaves out the host of the URL, since each site may have its own name for one server. other may be nil.
func asksSameServer(login, other *schema.RouteLogin) bool {
	return other != nil && login.Server == other.Server && login.Target == other.Target
}

// allWithin reports whether each of the inner ranges is a part of one of the outer ones.
func allWithin(inner, outer []netip.Prefix) bool {
	if slices.Equal(inner, outer) {
		return true
	}

	for _, p := range inner {
		if !slices.ContainsFunc(outer, func(o netip.Prefix) bool { return o.Bits() <= p.Bits() && o.Overlaps(p) }) {
			return false
		}
	}
	return true
}

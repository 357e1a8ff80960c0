package router

import (
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
)

// The limit keeps a search to a few seconds of work. Its unit is one comparison of the restrictions of two routes.
const (
	maxSearchCost = 20_000_000
	costOfPath    = 50  // of trying an example of one route on another
	costOfPattern = 500 // the same with a regular expression
	costOfClosure = 500 // of a schema.ClosedPaths; each item of its lists adds costOfPath
)

// Findings are the result of Bypasses.
type Findings struct {
	Bypasses []schema.RouteBypass
	// Closed has the value of schema.Route.Closed for each route with a closed bypass.
	Closed map[*schema.Route][]schema.ClosedPaths
	// IsPartial says that there are too many routes to compare them all. Nothing is closed then, because the names of the
	// hosts would decide which.
	IsPartial bool
}

// Bypasses finds the routes that reach a path of a backend without a restriction that another route puts on that path.
// Hosts and classes do not matter, because most applications ignore them. Two cases are no bypass: a request that the proxy
// refuses because of Table.Guards, and a path that a narrower route of the restricted host opens.
//
// twins has, for a schema.Route.Application, the others with the same endpoints.
func Bypasses(routes []*schema.Route, twins map[string][]string) Findings {
	var found []schema.RouteBypass

	s := newSearch(routes, twins)
	for _, r := range s.routes {
		if !r.forwards() {
			continue
		}

		for _, application := range s.applicationsOf(r) {
			for _, key := range s.guards[application] {
				found = append(found, s.compare(r, key)...)
				if s.cost++; s.cost > maxSearchCost {
					return partialFindings(found)
				}
			}
		}
	}
	return Findings{Bypasses: found, Closed: s.closed}
}

func partialFindings(found []schema.RouteBypass) Findings {
	for i := range found {
		found[i].IsClosed = false
	}
	return Findings{Bypasses: found, IsPartial: true}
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

	closures map[shape][]*Closure // of the groups that have needed them
	closed   map[*schema.Route][]schema.ClosedPaths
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
		closures: map[shape][]*Closure{}, closed: map[*schema.Route][]schema.ClosedPaths{},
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

		if r.strictness > admitsAll && listed.Options.Location == nil {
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

// compare returns the bypasses of a route around a group of guards, one for each distinct path. It closes those that it may.
func (s *search) compare(r *Route, group shape) (found []schema.RouteBypass) {
	guards := s.groups[group]
	isStricter := func(guard *Route) bool {
		s.cost++
		return guard.missingFrom([]*Route{r}) != ""
	}
	if !r.image.mayHave(guards[0].image.start) || !slices.ContainsFunc(guards, isStricter) {
		return nil
	}

	cost := max(r.costOfExample(), guards[0].costOfExample())
	s.cost += cost * (len(r.image.examples) + len(guards[0].image.examples))

	for _, target := range r.commonTargets(guards[0]) {
		s.cost += cost
		path := strings.ReplaceAll(target, anything, "*")
		if s.cost > maxSearchCost || slices.ContainsFunc(found, func(b schema.RouteBypass) bool { return b.HasPath(path) }) {
			continue
		}

		if b := s.bypassAt(r, guards, target); b.Guard != nil {
			b.IsClosed = s.mayClose(b, group, target)
			found = append(found, b)
		}
	}

	s.close(r, group, found)
	return found
}

func (r *Route) costOfExample() int {
	if r.pattern == nil && r.rewrite == nil {
		return costOfPath
	}
	return costOfPattern
}

// bypassAt returns a bypass at one path of the backend, or else the zero value. It prefers one that is not intended, and
// among those one whose guard is served.
func (s *search) bypassAt(r *Route, guards []*Route, target string) (found schema.RouteBypass) {
	passed := s.follow(r, target)
	if passed == nil {
		return found
	}
	path := r.describeTarget(guards[0], target)

	for _, guard := range guards {
		s.cost++
		lacks := guard.missingFrom(passed)
		if lacks == "" || s.isOpenedAtHost(guard, target) {
			continue
		}

		// A private network that may skip restrictions is a further way in, so the other routes do not need its ranges.
		isFurtherWay := !guard.listed.Options.HasLogin() && guard.listed.IsOpenOnPurpose(path)

		b := schema.RouteBypass{Route: r.listed, Guard: guard.listed, Path: path, Lacks: lacks, IsNearMiss: guard.isNearMiss}
		b.IsIntended = isFurtherWay || r.listed.IsOpenOnPurpose(path)
		if !b.IsIntended && b.Guard.Refusal == "" {
			return b
		}
		if found.Guard == nil || found.IsIntended {
			found = b
		}
	}
	return found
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

	for _, path := range r.Sources(target) {
		if table.Find(host, path) != r {
			continue
		}

		if r.rewrite != nil {
			s.cost += len(table.applications[r.listed.Application].partial) // Guards tries each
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

// isOpenedAtHost reports whether a narrower route of the guard's host takes a path out of its protection, as /api does beside /.
func (s *search) isOpenedAtHost(guard *Route, target string) bool {
	return slices.ContainsFunc(s.siteOf(guard), func(r *Route) bool {
		s.cost++
		return r.image.has(target) && s.isWithin(r, guard) && s.leadsAround(r, guard, target)
	})
}

// siteOf returns the routes with the class and the host of a route.
func (s *search) siteOf(r *Route) []*Route { return s.sites[classHost{r.listed.Class, r.listed.Host}] }

// isWithin reports whether a route forwards a part of a guard's paths to the guard's application.
func (s *search) isWithin(r, guard *Route) bool {
	if r == guard || !r.forwards() || !slices.Contains(s.applicationsOf(guard), r.listed.Application) {
		return false
	}
	return r.isNarrower(guard) || (guard.image.covers(r.image) && !r.image.covers(guard.image))
}

// leadsAround reports whether a request gets through a route to a path of the backend without a restriction of the guard.
func (s *search) leadsAround(r, guard *Route, target string) bool {
	passed := s.follow(r, target)
	return passed != nil && guard.missingFrom(passed) != ""
}

// missingFrom names a restriction of the route that a result of follow lacks, or returns "".
func (r *Route) missingFrom(passed []*Route) string {
	guard, own := r.listed, passed[0].listed
	password, login := guard.Options.Password, guard.Options.Login

	isPart := func(p netip.Prefix) bool { return p.Bits() > 0 }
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
	case slices.ContainsFunc(guard.Allow, isPart) && !slices.ContainsFunc(passed, keepsOthersOut):
		return "the source ranges"
	case !slices.ContainsFunc(passed, keepsDeniedOut):
		return "the denied ranges"
	}
	return ""
}

// asksSameServer leaves out the host of the URL, since each site may have its own name for one server. other may be nil.
func asksSameServer(login, other *schema.RouteLogin) bool {
	return other != nil && login.Server == other.Server && login.Target == other.Target && maps.Equal(login.Headers, other.Headers)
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

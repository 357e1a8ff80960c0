package router

import (
	"reflect"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// Closure is a compiled schema.ClosedPaths.
//
// The search for bypasses only tries examples. A closure has all the paths of its guard, so one example that leads around
// the guard is enough to close the others too.
type Closure struct {
	schema.ClosedPaths
	guarded    pathSet
	exceptions []pathSet
}

// CompileClosure fails only for an invalid pattern.
func CompileClosure(listed schema.ClosedPaths) (*Closure, error) {
	// A near miss of a prefix exists only if the prefix is loose.
	described := routeOf(listed.Guard)
	described.Guarded = true
	described.IsLoosePrefix = listed.IsNearMiss

	guard, err := Compile(described)
	if err != nil {
		return nil, err
	}

	c := &Closure{ClosedPaths: listed, guarded: guard.image}
	if missed := guard.nearMisses(); missed != nil && listed.IsNearMiss {
		c.guarded = missed.image
	}

	for _, rule := range listed.Except {
		exception, err := Compile(routeOf(rule))
		if err != nil {
			return nil, err
		}
		c.exceptions = append(c.exceptions, exception.image)
	}
	return c, nil
}

func routeOf(rule schema.PathRule) *schema.Route {
	return &schema.Route{Match: rule.Match, Path: rule.Path, Options: schema.RouteOptions{Rewrite: rule.Rewrite}}
}

// Has reports whether a path of the backend is closed.
func (c *Closure) Has(target string) bool {
	if !c.guarded.has(target) || slices.ContainsFunc(c.exceptions, func(e pathSet) bool { return e.has(target) }) {
		return false
	}

	target = strings.ToLower(target) + "/"
	return !slices.ContainsFunc(c.Open, func(start string) bool { return strings.HasPrefix(target, start) })
}

// HasPatterns reports whether Has may run a regular expression.
func (c *Closure) HasPatterns() bool {
	isPattern := func(rule schema.PathRule) bool { return rule.Match == schema.MatchPattern }
	return isPattern(c.Guard) || slices.ContainsFunc(c.Except, isPattern)
}

// mayClose reports whether a bypass at a path of the backend is surely a mistake. Most others are meant to be open:
//
//   - A refused guard often has an annotation that only looks like a restriction.
//   - A route with a login or ranges of its own is a further way in, such as an internal name beside a public one.
//   - If one of the protected hosts leaves a path open, that path is public.
func (s *search) mayClose(b schema.RouteBypass, group shape, target string) bool {
	if b.IsIntended || b.Guard.Refusal != "" || b.Route.IsRestricted() {
		return false
	}
	return slices.ContainsFunc(s.closuresOf(group), func(c *Closure) bool { return c.Has(target) })
}

// HasWeakerRestriction reports whether the route of a bypass has only source ranges, where its guard has a login or a part of those
// ranges. Two logins, or the ranges of two networks, cannot be ranked. Neither can a login and a private network: a name for the LAN
// without the password of the public one is common.
func HasWeakerRestriction(b schema.RouteBypass) bool {
	own, guard := strictnessOf(b.Route), strictnessOf(b.Guard)
	if own == admitsAll || own == admitsUsers || b.Guard.Refusal != "" {
		return false
	}

	if guard == admitsUsers && own == admitsListed && allWithin(b.Route.Allow, schema.NonPublicRanges()) {
		return false
	}

	isWider := allWithin(b.Guard.Allow, b.Route.Allow) && !allWithin(b.Route.Allow, b.Guard.Allow)
	return own < guard || (guard == admitsListed && isWider)
}

// close gives a route the closures of a group, if one of its bypasses around that group is closed.
func (s *search) close(r *Route, group shape, found []schema.RouteBypass) {
	if !slices.ContainsFunc(found, func(b schema.RouteBypass) bool { return b.IsClosed }) {
		return
	}

	// An open path covers whole segments. Only for a bypass such as /admin* does /admin also stand for /admin.php.
	open := openStarts(r.listed)
	for _, b := range found {
		if start, _, isCut := strings.Cut(b.Path, "*"); isCut && r.listed.IsOpenOnPurpose(b.Path) {
			open = append(open, strings.ToLower(start))
		}
	}

	for _, c := range s.closuresOf(group) {
		closed := c.ClosedPaths
		closed.Open = lists.Union(closed.Open, open)

		s.closed[r.listed] = append(s.closed[r.listed], closed)
		s.cost += costOfClosure + costOfPath*(len(closed.Allow)+len(closed.Deny)+len(closed.Except)+len(closed.Open))
	}
}

// openStarts converts the OpenPaths of a route for schema.ClosedPaths.Open.
func openStarts(r *schema.Route) []string {
	return lists.Map(r.OpenPaths, func(path string) string { return strings.ToLower(strings.TrimSuffix(path, "/")) + "/" })
}

// closuresOf returns what keeps a route without restrictions from leading around a group of guards. If a guard has a login,
// the paths are closed to all. Otherwise there is a closure for each distinct set of ranges.
func (s *search) closuresOf(group shape) []*Closure {
	if known, found := s.closures[group]; found {
		return known
	}

	unrestricted := []*Route{{listed: new(schema.Route)}}
	guards := lists.Filter(s.groups[group], func(g *Route) bool { return g.listed.Refusal == "" && g.missingFrom(unrestricted) != "" })
	common := schema.ClosedPaths{Guard: s.groups[group][0].listed.Rule(), IsNearMiss: group.isNearMiss, Except: s.exceptionsTo(guards)}

	var distinct []schema.ClosedPaths
	for _, guard := range guards {
		if guard.listed.Options.HasLogin() {
			distinct = []schema.ClosedPaths{common}
			break
		}

		c := common
		c.Allow = guard.listed.Allow
		c.Deny = guard.listed.Deny
		c.Open = openStarts(guard.listed)

		s.cost += len(distinct)
		if !slices.ContainsFunc(distinct, func(other schema.ClosedPaths) bool { return reflect.DeepEqual(c, other) }) {
			distinct = append(distinct, c)
		}
	}

	s.closures[group] = lists.Map(distinct, func(listed schema.ClosedPaths) *Closure {
		s.cost += costOfClosure * (1 + len(listed.Except))
		c, _ := CompileClosure(listed) // its routes have been compiled
		return c
	})
	return s.closures[group]
}

// exceptionsTo returns the paths that other routes take out of the protection of a guard at its host.
func (s *search) exceptionsTo(guards []*Route) (rules []schema.PathRule) {
	for _, guard := range guards {
		for _, r := range s.siteOf(guard) {
			if s.cost += 1 + len(rules); !slices.Contains(rules, r.listed.Rule()) {
				rules = lists.AppendNew(rules, s.exceptionOf(r, guard)...)
			}
		}
	}
	return rules
}

// exceptionOf returns the paths that a route of a guard's host takes out of its protection.
//
// That includes those which Table.Guards lets pass. For example, a login for /admin with the rewrite to / protects the backend's
// start page, but a route for / beside it is meant to serve that page.
func (s *search) exceptionOf(r, guard *Route) []schema.PathRule {
	isDirect := r != guard && r.forwards() && r.rewrite == nil && r.listed.Application == guard.listed.Application && !guard.isNearMiss
	leadsAround := func(target string) bool { return s.leadsAround(r, guard, target) }

	if s.isWithin(r, guard) || (isDirect && r.isExceptionTo(guard, r.paths.examples[0])) {
		s.cost += max(r.costOfExample(), guard.costOfExample()) * (len(r.image.examples) + len(guard.image.examples))
		if slices.ContainsFunc(r.commonTargets(guard), leadsAround) {
			return []schema.PathRule{r.listed.Rule()}
		}
	}

	var rules []schema.PathRule
	for _, root := range []string{r.prefix(), r.prefix() + "/"} {
		if isDirect && root != "" && guard.image.has(root) && leadsAround(root) {
			rules = append(rules, schema.PathRule{Match: schema.MatchExact, Path: root})
		}
	}
	return rules
}

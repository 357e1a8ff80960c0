package router

import (
	"cmp"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
)

// application has the routes to one schema.Route.Application. With rewrites, several of them can lead to the same path. So
// a restricted route guards its image: a request that gets there by another route must pass the restrictions of both.
type application[T any] struct {
	guards map[string][]*entry[T] // by host
	// partial has the guards for a part of the application. One for all of it guards only its own host.
	partial []*entry[T]
	direct  map[string][]*entry[T] // by host: the routes without a rewrite
}

func (t *Table[T]) addToApplication(e *entry[T]) {
	r := e.listed
	a := t.applications[r.Application]
	if a == nil {
		a = &application[T]{guards: map[string][]*entry[T]{}, direct: map[string][]*entry[T]{}}
		t.applications[r.Application] = a
	}

	if e.rewrite == nil {
		a.direct[r.Host] = append(a.direct[r.Host], e)
	}
	if e.strictness > admitsAll {
		a.guards[r.Host] = append(a.guards[r.Host], e)
		if !e.image.has("/" + anything) {
			a.partial = append(a.partial, e)
		}
	}
}

func (r *Route) changesURL() bool { return r.rewrite != nil || r.listed.Options.UpstreamHost != "" }

// Guards prepares the search for the other routes whose restrictions apply to a request. The result takes a path as the
// application may read it, such as the Target of the request's own route. It is nil if there can be no such routes.
func (t *Table[T]) Guards(own *Route, host, path string) func(target string) []T {
	a := t.applications[own.listed.Application]
	if a == nil || own.listed.Options.Location != nil {
		return nil
	}
	if !own.changesURL() && !anyAt(a.guards, host, func(e *entry[T]) bool { return e.Route != own }) {
		return nil
	}

	q := request[T]{t, a, own, host, path}
	upstream, _, _ := strings.Cut(own.listed.Options.UpstreamHost, ":")
	upstream = cmp.Or(strings.TrimSuffix(upstream, "."), host)

	return func(target string) []T {
		found := q.guardsAt(host, target)
		if upstream != host {
			found = append(found, q.guardsAt(upstream, target)...)
		}
		if own.rewrite == nil {
			return found
		}

		for _, guard := range a.partial {
			if at := guard.listed.Host; at != host && guard.image.mayHave(target) && q.isGuardedBy(guard, t.find(at, target), target) {
				found = append(found, guard.value)
			}
		}
		return found
	}
}

// ProtectedPaths returns examples of the paths of a route's application that other routes restrict. closures are those of the route.
func (t *Table[T]) ProtectedPaths(own *Route, closures []*Closure) (paths []string) {
	if a := t.applications[own.listed.Application]; a != nil {
		for _, guard := range a.partial {
			paths = append(paths, guard.image.examples...)
		}
	}
	for _, c := range closures {
		paths = append(paths, c.guarded.examples...)
	}

	slices.Sort(paths)
	return slices.Compact(paths)
}

// anyAt reports whether one of the routes that can get requests for a host matches.
func anyAt[T any](byHost map[string][]*entry[T], host string, matches func(*entry[T]) bool) bool {
	hosts := Hosts(host)
	return slices.ContainsFunc(hosts[:], func(name string) bool { return slices.ContainsFunc(byHost[name], matches) })
}

type request[T any] struct {
	table       *Table[T]
	application *application[T]
	own         *Route
	host, path  string
}

// guardsAt returns the routes of a host that guard a path of the application.
func (q request[T]) guardsAt(host, target string) (found []T) {
	front := q.table.find(host, target)

	// A restricted route also hides its paths in the application of a wider one.
	if front != nil && front.Route != q.own && front.strictness > admitsAll && !q.isExemptFrom(front.Route) {
		if anyAt(q.application.direct, host, func(wider *entry[T]) bool { return wider.Matches(target) }) {
			found = append(found, front.value)
		}
	}

	hosts := Hosts(host)
	for _, name := range slices.Compact(hosts[:]) {
		for _, guard := range q.application.guards[name] {
			if guard.image.mayHave(target) && q.isGuardedBy(guard, front, target) {
				found = append(found, guard.value)
			}
		}
	}
	return found
}

// isGuardedBy reports whether a guard applies. front takes the requests for the target at the guard's host, and may be nil.
func (q request[T]) isGuardedBy(guard, front *entry[T], target string) bool {
	if guard.Route == q.own || (front != nil && q.isDirect(front.Route) && front.isExceptionTo(guard.Route, target)) {
		return false
	}
	return guard.image.has(target) && !q.isExemptFrom(guard.Route)
}

// isDirect reports whether a route passes its paths on to the request's application as they are.
func (q request[T]) isDirect(r *Route) bool {
	own, o := q.own.listed, r.listed.Options
	isServed := r.listed.Refusal == "" && o.Location == nil
	isSameSite := o.UpstreamHost == "" || o.UpstreamHost == own.Options.UpstreamHost

	return isServed && isSameSite && r.rewrite == nil && r.listed.Application == own.Application
}

// isExceptionTo reports whether a route without a rewrite is meant to take one of its paths out of a guard's image.
func (r *Route) isExceptionTo(guard *Route, path string) bool {
	switch hosts := Hosts(r.listed.Host); {
	case r == guard:
		return false
	case r.listed.Host != guard.listed.Host && slices.Contains(hosts[:], guard.listed.Host):
		return true
	case guard.rewrite != nil || guard.listed.Match == schema.MatchDefault:
		return strings.TrimSuffix(path, "/") == r.prefix() || guard.image.covers(r.paths)
	case guard.strictness < admitsUsers && !guard.Matches(path):
		return guard.image.covers(r.paths) // a route for /Admin, beside ranges for /admin
	}
	return r.isNarrower(guard)
}

// isExemptFrom reports whether the request's route is another version of a guard, with the same rewrite: for a part of
// its paths, or on another host for other clients.
func (q request[T]) isExemptFrom(guard *Route) bool {
	own := q.own
	if own.rewrite == nil || !guard.Matches(q.path) {
		return false
	}
	if strings.TrimSuffix(guard.Target(q.path), "/") != strings.TrimSuffix(own.Target(q.path), "/") {
		return false
	}

	if hosts := Hosts(q.host); slices.Contains(hosts[:], guard.listed.Host) {
		return own.isNarrower(guard)
	}

	// The guard's host may open the same part.
	if twin := q.table.find(guard.listed.Host, q.path); twin != nil && twin.strictness == admitsAll && twin.isNarrower(guard) {
		return twin.listed.Application == own.listed.Application && twin.Target(q.path) == own.Target(q.path)
	}
	return own.listed.Path == guard.listed.Path && own.strictness >= admitsListed
}

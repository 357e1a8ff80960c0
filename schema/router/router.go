// Package router finds the route of an HTTP request. The proxy, the parser and `poplin plan` all use it.
//
// A request goes to the first of these that has a matching route: the paths of its host, of the wildcard that covers the
// host, and of all hosts; then the default routes in the same order.
//
// Among the paths of one host, an exact one wins, and then the longest text, as in ingress-nginx. But the length of a
// pattern says little about what it matches. So a stricter route keeps its requests unless the other one is narrower.
//
// guards.go keeps rewrites from leading around restrictions. bypasses.go finds the other ways around them, and closed.go
// describes those that proxies close.
package router

import (
	"cmp"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
)

// Table has the routes of one class. T is what the caller keeps for a route. The zero value is an empty table.
type Table[T any] struct {
	sites        map[string]*site[T]
	applications map[string]*application[T]
}

// site has the routes of one host, of one wildcard, or of all hosts.
type site[T any] struct {
	exact    map[string]*entry[T]
	prefixes map[string]*entry[T] // by path without a final slash, so "/" is ""
	longest  int                  // length of the longest key of prefixes
	patterns []*entry[T]
	fallback *entry[T]
}

type entry[T any] struct {
	*Route
	value T
}

// Add adds a route. Of two with the same host and path, the first one counts.
func (t *Table[T]) Add(r *Route, value T) {
	if t.sites == nil {
		t.sites = map[string]*site[T]{}
		t.applications = map[string]*application[T]{}
	}

	host := r.listed.Host
	s := t.sites[host]
	if s == nil {
		s = &site[T]{exact: map[string]*entry[T]{}, prefixes: map[string]*entry[T]{}}
		t.sites[host] = s
	}

	e := &entry[T]{r, value}
	t.addToApplication(e)

	switch prefix := r.prefix(); r.listed.Match {
	case schema.MatchExact:
		s.exact[r.listed.Path] = cmp.Or(s.exact[r.listed.Path], e)
	case schema.MatchPrefix:
		s.prefixes[prefix] = cmp.Or(s.prefixes[prefix], e)
		s.longest = max(s.longest, len(prefix))
	case schema.MatchPattern:
		s.patterns = append(s.patterns, e)
	case schema.MatchDefault:
		s.fallback = cmp.Or(s.fallback, e)
	}
}

// Hosts returns the hosts of the routes that can get the requests for a host, the first choice first. One may be there twice.
func Hosts(host string) [3]string {
	if dot := strings.IndexByte(host, '.'); dot > 0 {
		return [...]string{host, "*" + host[dot:], ""}
	}
	return [...]string{host, host, ""}
}

// Find returns the route for a host in lower case and a decoded path, or the zero value. Only default routes match the path "".
func (t *Table[T]) Find(host, path string) (value T) {
	if e := t.find(host, path); e != nil {
		return e.value
	}
	return value
}

func (t *Table[T]) find(host, path string) *entry[T] {
	var fallback *entry[T]
	for _, name := range Hosts(host) {
		s := t.sites[name]
		if s == nil {
			continue
		}

		if e := s.find(path); e != nil && path != "" {
			return e
		}
		fallback = cmp.Or(fallback, s.fallback)
	}
	return fallback
}

func (s *site[T]) find(path string) *entry[T] {
	if e := s.exact[path]; e != nil {
		return e
	}

	var matching []*entry[T]
	for _, e := range s.patterns {
		if e.Matches(path) {
			matching = append(matching, e)
		}
	}

	prefix := s.findPrefix(path)
	if matching == nil {
		return prefix
	}
	if prefix != nil {
		matching = slices.Insert(matching, 0, prefix)
	}

	slices.SortStableFunc(matching, func(a, b *entry[T]) int {
		return cmp.Or(cmp.Compare(len(b.listed.Path), len(a.listed.Path)), cmp.Compare(b.listed.Path, a.listed.Path))
	})

	winner := matching[0]
	for _, e := range matching[1:] {
		if e.keepsRequestsFrom(winner) {
			winner = e
		}
	}
	return winner
}

func (s *site[T]) findPrefix(path string) *entry[T] {
	for end := min(len(path), s.longest); end >= 0; end-- {
		if end < len(path) && path[end] != '/' {
			continue
		}
		if e := s.prefixes[path[:end]]; e != nil {
			return e
		}
	}
	return nil
}

// keepsRequestsFrom reports whether a route wins against one with a longer text.
func (e *entry[T]) keepsRequestsFrom(longer *entry[T]) bool {
	if e.strictness > longer.strictness {
		return !longer.isNarrower(e.Route)
	}
	return e.strictness >= admitsListed && e.isNarrower(longer.Route)
}

package changes

import (
	"net/netip"
	"path"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
)

// Opening is the loss of a restriction: Now serves requests for clients that Was kept out.
type Opening struct {
	// Requests has the class, host, path and match of the requests, and the TLS of Now.
	Requests schema.Route
	Was, Now *schema.Route
}

// Openings returns the losses of restrictions, one for each pair of routes.
func Openings(before, after *schema.Config) []Opening {
	if slices.Equal(before.Routes, after.Routes) || !slices.ContainsFunc(before.Routes, IsRestricted) {
		return nil
	}

	var out []Opening
	seen := map[[2]*schema.Route]bool{}
	for _, requests := range distinctRequests(slices.Concat(before.Routes, after.Routes)) {
		was := RouteFor(before.Routes, requests)
		if was == nil || !IsRestricted(was) {
			continue
		}

		now := RouteFor(after.Routes, requests)
		if pair := [2]*schema.Route{was, now}; now != nil && !seen[pair] && opens(was, now) {
			seen[pair] = true
			requests.TLS = now.TLS
			out = append(out, Opening{Requests: *requests, Was: was, Now: now})
		}
	}
	return out
}

// distinctRequests returns the sets of requests that routes can tell apart, sorted: each host with its own paths, and
// with those of its wildcard and of all hosts.
func distinctRequests(routes []*schema.Route) []*schema.Route {
	type site struct{ class, host string }
	sites := map[site][]*schema.Route{}
	for _, r := range routes {
		key := site{r.Class, r.Host}
		sites[key] = append(sites[key], r)
	}

	var out []*schema.Route
	for s := range sites {
		out = append(out, &schema.Route{Class: s.class, Host: s.host, Match: schema.MatchPrefix, Path: "/"})

		for _, host := range hostsFor(s.host) {
			for _, r := range sites[site{s.class, host}] {
				if r.Match != schema.MatchDefault {
					out = append(out, &schema.Route{Class: s.class, Host: s.host, Match: r.Match, Path: r.Path})
				}
			}
		}
	}

	slices.SortFunc(out, (*schema.Route).Compare)
	return slices.CompactFunc(out, func(a, b *schema.Route) bool { return a.Compare(b) == 0 })
}

// IsRestricted reports whether a route is not meant for all clients.
func IsRestricted(r *schema.Route) bool { return r.Guarded || len(r.Allow)+len(r.Deny) > 0 }

// opens reports whether one route serves clients that an earlier one was not meant for. The clients of a guarded route are
// unknown, so any new ranges count as its repair.
func opens(was, now *schema.Route) bool {
	if now.Refusal != "" {
		return false
	}
	return !AdmitsAll(was, now) || (was.Guarded && len(now.Allow) == 0 && Covers(was.Deny, now.Deny))
}

// AdmitsAll reports whether a route admits all the clients that another one does. If in doubt, it does not.
func AdmitsAll(r, other *schema.Route) bool {
	return (len(r.Allow) == 0 || (len(other.Allow) > 0 && Covers(r.Allow, other.Allow))) && Covers(other.Deny, r.Deny)
}

// Covers reports whether each of the inner ranges is within one of the outer ones.
func Covers(outer, inner []netip.Prefix) bool {
	return slices.Equal(outer, inner) || !slices.ContainsFunc(inner, func(p netip.Prefix) bool {
		return !slices.ContainsFunc(outer, func(o netip.Prefix) bool { return o.Bits() <= p.Bits() && o.Contains(p.Addr()) })
	})
}

// FindRoute returns the route with the class, host, path and match of key, or nil.
func FindRoute(routes []*schema.Route, key schema.Route) *schema.Route {
	if i, found := slices.BinarySearchFunc(routes, &key, (*schema.Route).Compare); found {
		return routes[i]
	}
	return nil
}

// RouteFor returns the route of a table that gets the requests of r, or nil. The requests of a prefix or a wildcard
// are those that no narrower route takes.
func RouteFor(routes []*schema.Route, r *schema.Route) *schema.Route {
	var keys, defaults []schema.Route
	for _, host := range hostsFor(r.Host) {
		defaults = append(defaults, schema.Route{Class: r.Class, Host: host, Match: schema.MatchDefault})
		if r.Match == schema.MatchDefault {
			continue
		}

		if r.Match == schema.MatchExact {
			keys = append(keys, schema.Route{Class: r.Class, Host: host, Match: schema.MatchExact, Path: r.Path})
		}
		for prefix, last := path.Clean(r.Path), ""; prefix != last; prefix, last = path.Dir(prefix), prefix {
			keys = append(keys, schema.Route{Class: r.Class, Host: host, Match: schema.MatchPrefix, Path: prefix})
		}
	}

	for _, key := range append(keys, defaults...) {
		if found := FindRoute(routes, key); found != nil {
			return found
		}
	}
	return nil
}

// hostsFor returns the hosts of the routes that can get the requests for a host, the first choice first.
func hostsFor(host string) []string {
	if _, parent, found := strings.Cut(host, "."); found {
		return []string{host, "*." + parent, ""}
	}
	return []string{host, ""}
}

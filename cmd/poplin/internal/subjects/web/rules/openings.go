package rules

import (
	"reflect"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/changes"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/router"
)

// opening is the loss of a restriction: Now serves requests for clients that Was kept out.
type opening struct {
	// Requests has the class, host, path and match of the requests, and the TLS of Now.
	Requests schema.Route
	Was, Now *schema.Route
}

// addsNamedClients reports whether a route keeps all its restrictions, and only lists further networks. A range that changes
// does not count, because that may be a typo.
func (o opening) addsNamedClients() bool {
	was, now := o.Was, o.Now
	keepsRanges := len(was.Allow) > 0 && len(lists.Without(was.Allow, now.Allow)) == 0 && slices.Equal(was.Deny, now.Deny)
	return was.Compare(now) == 0 && was.Refusal == "" && keepsRanges && haveSameLogins(was, now) && !changes.OpensWide(was.Allow, now.Allow)
}

// findOpenings returns the losses of restrictions, one for each pair of routes.
func findOpenings(before, after *schema.Config) []opening {
	return openings(before, after, maxOverlaps)
}

func openings(before, after *schema.Config, budget int) []opening {
	if slices.Equal(before.Routes, after.Routes) || !slices.ContainsFunc(before.Routes, (*schema.Route).IsRestricted) {
		return nil
	}

	var out []opening
	seen := map[[2]*schema.Route]bool{}
	earlier, later := NewRouter(before.Routes), NewRouter(after.Routes)

	try := func(requests *schema.Route, path string) {
		now := later.passedBy(requests, path)
		for _, was := range earlier.passedBy(requests, path) {
			if len(now) == 0 || slices.ContainsFunc(now, func(r *schema.Route) bool { return !opens(was, r) }) {
				continue
			}

			if pair := [2]*schema.Route{was, now[0]}; !seen[pair] {
				seen[pair] = true
				requests.TLS = now[0].TLS
				out = append(out, opening{Requests: *requests, Was: was, Now: now[0]})
			}
		}
	}

	for _, requests := range distinctRequests(slices.Concat(before.Routes, after.Routes)) {
		for _, path := range compile(requests).Examples() {
			// The guards of a login that stays take long to find, and tryEdges has those that change.
			was := earlier.find(requests, path)
			if was != nil && !(was.Options.HasLogin() && isUnchanged(was, later.find(requests, path))) {
				try(requests, path)
			}
		}
	}

	for _, o := range tryEdges(before.Routes, after.Routes, budget, try) {
		if !seen[[2]*schema.Route{o.Was, o.Now}] {
			out = append(out, o)
		}
	}
	return out
}

// maxOverlaps limits the pairs of routes that tryEdges compares to a few seconds of work.
const maxOverlaps = 20_000

// tryEdges adds the requests that typical ones miss beside patterns and rewrites: the ends of each restricted route that
// changes, and the paths that other routes share with it. Pairs beyond the budget count as openings, one for each such route.
func tryEdges(before, after []*schema.Route, budget int, try func(requests *schema.Route, path string)) (untried []opening) {
	isPlain := func(r *schema.Route) bool {
		return r.Match != schema.MatchPattern && r.Options.Rewrite == "" && r.Options.UpstreamHost == ""
	}

	for _, was := range before {
		successor := lists.Search(after, was)
		if !was.IsRestricted() || isUnchanged(was, successor) {
			continue
		}

		restricted := compile(was)
		if was.Options.HasLogin() && successor != nil && successor.Refusal != "" {
			try(new(*was), strings.ToUpper(restricted.Examples()[0]))
		}
		if was.Match == schema.MatchPrefix {
			example := restricted.Examples()[0]
			for _, path := range []string{was.Path, strings.TrimSuffix(was.Path, "/") + "/", example + example} {
				try(new(*was), path)
			}
		}

		for _, now := range after {
			isRelated := now.Class == was.Class && (now.Host == was.Host || now.Application == was.Application)
			if !isRelated || (isPlain(was) && isPlain(now)) || !opens(was, now) {
				continue
			}
			if budget--; budget < 0 {
				untried = append(untried, opening{Requests: *now, Was: was, Now: now})
				break
			}

			open := compile(now)
			for _, path := range append(open.Overlap(restricted), restricted.Overlap(open)...) {
				try(new(*now), path)
			}
		}
	}
	return untried
}

// isUnchanged compares two versions of a route, apart from their places. now may be nil.
func isUnchanged(was, now *schema.Route) bool {
	if now == nil {
		return false
	}

	moved := *was
	moved.Place = now.Place
	return reflect.DeepEqual(&moved, now)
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

		for _, host := range router.Hosts(s.host) {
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

// opens reports whether one route serves clients that an earlier one was not meant for. The clients of a guarded route are
// unknown, so any new ranges or login count as its repair.
func opens(was, now *schema.Route) bool {
	switch location := now.Options.Location; {
	case !was.IsRestricted() || now.Refusal != "" || (location != nil && location.IsImplied):
		return false
	case was.Refusal == "":
		return !admitsAll(was, now)
	case !hasRangesFor(was, now) || replacesServer(was.Options.Login, now.Options.Login):
		return true
	case now.Options.HasLogin():
		return false
	}
	return was.Options.HasLogin() || (was.Guarded && len(now.Allow) == 0 && changes.Covers(was.Deny, now.Deny))
}

// replacesServer reports whether the same auth-url leads to another Service. Both logins may be nil.
func replacesServer(was, now *schema.RouteLogin) bool {
	isSameURL := was != nil && now != nil && was.Host == now.Host && was.Target == now.Target
	return isSameURL && was.Server.Service.Name != "" && was.Server.Service != now.Server.Service
}

// admitsAll reports whether a route admits all the clients that another one does. If in doubt, it does not.
func admitsAll(r, other *schema.Route) bool {
	return hasRangesFor(r, other) && other.Options.HasLoginsOf(r.Options)
}

func hasRangesFor(r, other *schema.Route) bool {
	return (len(r.Allow) == 0 || (len(other.Allow) > 0 && changes.Covers(r.Allow, other.Allow))) && changes.Covers(other.Deny, r.Deny)
}

package ingress

import (
	"cmp"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
)

// NewRoutes converts the routes of a class, also for a proxy of release 0.3.0. That sees a pattern as a refused prefix, and
// takes the first of two equal ones. It must close the paths of a restricted pattern, but no working route for an open one.
func NewRoutes(routes []*schema.Route) []Route {
	precedence := func(r *schema.Route) int {
		switch {
		case r.Match != schema.MatchPattern:
			return 0
		case r.IsRestricted():
			return -1
		}
		return 1
	}

	routes = slices.Clone(routes)
	slices.SortStableFunc(routes, func(a, b *schema.Route) int { return cmp.Compare(precedence(a), precedence(b)) })

	var out []Route
	restricted := map[string][]string{} // the stand-ins by host
	for _, r := range routes {
		converted := newRoute(r)
		if precedence(r) < 0 {
			restricted[r.Host] = append(restricted[r.Host], r.StandIn)
		}

		// A longer prefix would win against the stand-in. With a stand-in of its own, it is refused too.
		isBelow := func(standIn string) bool { return strings.HasPrefix(r.Path, strings.TrimSuffix(standIn, "/")+"/") }
		if r.Match == schema.MatchPrefix && slices.ContainsFunc(restricted[r.Host], isBelow) {
			converted.StandIn = r.Path
		}
		out = append(out, converted)
	}
	return out
}

func newRoute(route *schema.Route) Route {
	out := Route{
		Document: route.Document.String(), Host: route.Host, Match: route.Match, Path: route.Path, StandIn: route.StandIn,
		Backend: route.Application, Protocol: route.Backend.Protocol, Timeouts: Timeouts(route.Timeouts),
		Redirect: route.Redirect, Allow: route.Allow, Deny: route.Deny, MaxBody: route.MaxBody, Options: route.Options,
		Extras: route.Extras,
	}

	// The logins of a refused route may be incomplete. It still protects the paths that it would lead to.
	if route.Refusal != "" {
		out.Refused = true
		out.Guarded = route.Guarded || route.Options.HasLogin()
		out.Options = schema.RouteOptions{Rewrite: route.Options.Rewrite}
		out.Extras = schema.RouteExtras{}
	}
	return out
}

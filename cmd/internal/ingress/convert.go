package ingress

import (
	"github.com/poplin-net/poplin/schema"
)

// NewRoute converts a route of the documents.
func NewRoute(route *schema.Route) Route {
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
		return out
	}

	if closesLogin := route.ClosesOpenLogin(); closesLogin || len(route.Closed) > 0 {
		out.Closed = &Closed{Paths: route.Closed, OpenLogin: closesLogin}
	}
	return out
}

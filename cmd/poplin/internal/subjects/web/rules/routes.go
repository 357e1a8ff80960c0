package rules

import (
	"fmt"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/plan/consequence"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// maxRouteConsequences is how many consequences of each importance a plan has for routes and certificates.
const maxRouteConsequences = 100

// compareRoutes finds the URLs that appear, change or go, and the changes of their proxies and certificates.
func compareRoutes(c *consequence.Comparison) {
	before, after := c.Before.Config, c.After.Config

	first := len(c.Found)
	compareRestrictions(c, before, after)
	compareProxies(c, before, after)
	comparePasswords(c, before, after)

	earlier, later := NewRouter(before.Routes), NewRouter(after.Routes)
	for _, now := range after.Routes {
		if was := lists.Search(before.Routes, now); was != nil {
			compareRoute(c, was, now)
		} else if was := movedRoute(now, before, after); was != nil {
			c.Add(consequence.HarmfulIf(was.Refusal == ""), "%s moves from the class %s to %s", now.URL(), was.Class, now.Class)
			compareRoute(c, was, now)
		} else {
			addRoute(c, now, earlier.RouteFor(now))
		}
	}
	for _, was := range before.Routes {
		if lists.Search(after.Routes, was) == nil && movedRoute(was, after, before) == nil {
			removeRoute(c, was, later.RouteFor(was))
		}
	}

	compareCertificates(c, before, after)
	shorten(c, first)
}

// compareRestrictions finds the URLs, and the paths of backends, that more clients can reach.
func compareRestrictions(c *consequence.Comparison, before, after *schema.Config) {
	for _, o := range findOpenings(before, after) {
		c.Add(consequence.HarmfulIf(!o.addsNamedClients()), "%s %s", routeText(&o.Requests), admissionText(o.Was, o.Now))
	}

	compareApplications(c, before, after, compareBypasses(c, before, after))
}

// shorten keeps maxRouteConsequences of each importance among the consequences from first on, and adds one that counts the rest.
func shorten(c *consequence.Comparison, first int) {
	list := c.Found[first:]
	c.Found = slices.Clip(c.Found[:first])

	var counts [consequence.Other + 1]int
	for _, found := range list {
		if counts[found.Importance]++; counts[found.Importance] <= maxRouteConsequences {
			c.Found = append(c.Found, found)
		}
	}

	for i, count := range counts {
		if n := count - maxRouteConsequences; n > 0 {
			c.Append(consequence.Importance(i), api.Consequence{What: fmt.Sprintf("and %d more changes of routes", n), Omitted: n})
		}
	}
}

// movedRoute returns a route for the same URL in another class that only the first revision has, or nil.
func movedRoute(r *schema.Route, with, without *schema.Config) *schema.Route {
	key := *r
	for _, class := range with.Cluster.Ingress.Classes {
		key.Class = class.Name
		if found := lists.Search(with.Routes, &key); found != nil && lists.Search(without.Routes, &key) == nil {
			return found
		}
	}
	return nil
}

// routeText names a route. It has the class, because a private and a public one may have the same URL.
func routeText(r *schema.Route) string { return fmt.Sprintf("%s (class %s)", r.URL(), r.Class) }

func timeoutsText(t schema.RouteTimeouts) string {
	text := func(d time.Duration) string { return consequence.Either(d == 0, "default", d.String()) }
	return fmt.Sprintf("new timeouts: connect %s, send %s, read %s", text(t.Connect), text(t.Send), text(t.Read))
}

// addRoute describes a new route. wider got its requests before, and may be nil.
func addRoute(c *consequence.Comparison, r, wider *schema.Route) {
	wasServed := wider != nil && wider.Refusal == ""
	clients := consequence.Either(r.IsRestricted(), ", for "+clientsText(r), "") +
		consequence.Either(r.Options.RateLimit != nil, ", with "+rateText(r), "")
	clients += consequence.Either(r.Extras.CORS != nil, ", also from "+corsText(r.Extras.CORS), "")

	switch {
	case r.Refusal != "" && wasServed && wider.Host == r.Host:
		c.Add(consequence.Outage, "%s is new and takes requests from %s, but is not served: %s", routeText(r), wider.URL(), r.Refusal)
	case r.Refusal != "":
		c.Add(consequence.Topology, "%s is new, but is not served: %s", routeText(r), r.Refusal)
	case wider != nil && (wider.Host == r.Host || !admitsAll(wider, r)):
		c.Add(consequence.Topology, "%s is new and goes to %s%s; it takes requests from %s%s", routeText(r), destinationText(r), clients,
			wider.URL(), consequence.Either(admitsAll(wider, r), "", ", which admits only "+clientsText(wider)))
	default:
		c.Add(consequence.Topology, "%s is new and goes to %s%s", routeText(r), destinationText(r), clients)
	}

	if r.Refusal == "" && lacksEndpoints(c, r.Backend) {
		c.Add(consequence.Degraded, "%s has no endpoints", routeText(r))
	}
	if login := r.Options.Login; r.Refusal == "" && login != nil && lacksEndpoints(c, login.Server) {
		c.Add(consequence.Degraded, "%s is closed, because its login server has no endpoints", routeText(r))
	}
}

// removeRoute describes a route that goes. wider gets its requests, and may be nil.
func removeRoute(c *consequence.Comparison, r, wider *schema.Route) {
	if wider == nil || wider.Refusal != "" {
		if r.Refusal == "" {
			c.Add(consequence.Outage, "%s is no longer served", routeText(r))
		} else {
			c.Add(consequence.Other, "%s, which was not served, is removed", routeText(r))
		}
		return
	}

	isSameTarget := destinationText(r) == destinationText(wider)
	staysAvailable := r.Refusal != "" || (isSameTarget && admitsAll(wider, r) && (wider.TLS || !r.TLS))
	c.Add(consequence.HarmfulIf(!staysAvailable), "%s is removed; %s gets its requests, and sends them to %s%s", routeText(r), wider.URL(),
		destinationText(wider), consequence.Either(r.Refusal == "" && admitsAll(r, wider), "", " for "+clientsText(wider)))
}

// compareRoute compares the two versions of a route.
func compareRoute(c *consequence.Comparison, was, now *schema.Route) {
	name := routeText(now)

	switch {
	case was.Refusal == "" && now.Refusal != "":
		c.Add(consequence.Outage, "%s is no longer served: %s", routeText(was), now.Refusal)
		return
	case was.Refusal != "" && now.Refusal == "":
		c.Add(consequence.Topology, "%s is now served, and goes to %s for %s", name, destinationText(now), clientsText(now))
		if lacksEndpoints(c, now.Backend) {
			c.Add(consequence.Degraded, "%s has no endpoints", name)
		}
		return
	case now.Refusal != "":
		return
	}

	if destinationText(was) != destinationText(now) {
		c.Add(consequence.Topology, "%s goes to %s instead of %s", name, destinationText(now), destinationText(was))
	}
	compareOptions(c, was, now)
	if hasEndpoints(c.Before, was.Backend) && !hasEndpoints(c.After, now.Backend) {
		if was.Backend.Service == now.Backend.Service || lacksEndpoints(c, now.Backend) {
			c.Add(consequence.Outage, "%s loses all its %s", name,
				consequence.Either(c.HidesContainers, "documented endpoints", "endpoints"))
		}
	}

	isOpening := was.Class == now.Class && !admitsAll(was, now) // compareRestrictions has it
	if !isOpening && (!slices.Equal(was.Allow, now.Allow) || !slices.Equal(was.Deny, now.Deny) || !haveSameLogins(was, now)) {
		c.Add(consequence.HarmfulIf(!admitsAll(now, was)), "%s %s", name, admissionText(was, now))
	}
	if was.MaxBody != now.MaxBody {
		c.Add(consequence.HarmfulIf(now.MaxBody != 0 && (was.MaxBody == 0 || now.MaxBody < was.MaxBody)), "%s accepts %s", name,
			consequence.Either(now.MaxBody == 0, "bodies of any size", fmt.Sprintf("bodies of up to %d bytes", now.MaxBody)))
	}
	if was.Timeouts != now.Timeouts {
		c.Add(consequence.Topology, "%s has %s", name, timeoutsText(now.Timeouts))
	}

	switch {
	case was.TLS && !now.TLS:
		c.Add(consequence.Outage, "%s is no longer served with HTTPS", routeText(was))
	case !was.TLS && now.TLS:
		c.Add(consequence.Topology, "%s is now served with HTTPS%s", name,
			consequence.Either(now.Redirect, ", and redirects plain HTTP", ", too"))
	case was.Redirect != now.Redirect:
		c.Add(consequence.Topology, "%s %s plain HTTP to HTTPS", name,
			consequence.Either(now.Redirect, "now redirects", "no longer redirects"))
	}
}

// lacksEndpoints reports whether a backend is known to have no endpoints after the change.
func lacksEndpoints(c *consequence.Comparison, b schema.RouteBackend) bool {
	s, _ := services.FindBackend(c.After.Services, b)
	return s != nil && !hasEndpoints(c.After, b) && !c.HasUnknownEndpoints(s.Document)
}

// hasEndpoints reports whether a backend has a ready endpoint on any node.
func hasEndpoints(r consequence.Cluster, b schema.RouteBackend) bool {
	s, port := services.FindBackend(r.Services, b)
	if port == nil || b.ExternalName != "" {
		return b.ExternalName != "" // only a proxy knows its addresses
	}

	name := port.Name
	isReady := func(f services.Frontend) bool {
		return f.Kind == services.ClusterIP && f.PortName == name && f.Ready > 0
	}
	hasPort := func(e services.HeadlessEndpoint) bool {
		return slices.ContainsFunc(e.Ports, func(p services.HeadlessPort) bool { return p.Name == name })
	}
	return slices.ContainsFunc(s.Frontends, isReady) || slices.ContainsFunc(s.Headless, hasPort)
}

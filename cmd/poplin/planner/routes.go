package planner

import (
	"fmt"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/admission/changes"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/schema"
)

// maxRouteConsequences is how many consequences of each importance a plan has for routes and certificates.
const maxRouteConsequences = 100

// compareRoutes finds the URLs that appear, change or go, and the changes of their proxies and certificates.
func (c *comparison) compareRoutes(before, after *schema.Config) {
	first := len(c.found)
	c.compareRestrictions(before, after)
	c.compareProxies(before, after)
	c.comparePasswords(before, after)

	earlier, later := changes.NewRouter(before.Routes), changes.NewRouter(after.Routes)
	for _, now := range after.Routes {
		if was := changes.FindRoute(before.Routes, *now); was != nil {
			c.compareRoute(was, now)
		} else if was := movedRoute(now, before, after); was != nil {
			c.add(harmfulIf(was.Refusal == ""), "%s moves from the class %s to %s", now.URL(), was.Class, now.Class)
			c.compareRoute(was, now)
		} else {
			c.addRoute(now, earlier.RouteFor(now))
		}
	}
	for _, was := range before.Routes {
		if changes.FindRoute(after.Routes, *was) == nil && movedRoute(was, after, before) == nil {
			c.removeRoute(was, later.RouteFor(was))
		}
	}

	c.compareCertificates(before, after)
	c.found = append(c.found[:first], shorten(c.found[first:])...)
}

// compareRestrictions finds the URLs, and the paths of backends, that more clients can reach.
func (c *comparison) compareRestrictions(before, after *schema.Config) {
	for _, o := range changes.Openings(before, after) {
		c.add(outage, "%s %s", routeText(&o.Requests), admissionText(o.Was, o.Now))
	}

	// A bypass is not new if its host has reached the path before, by whichever route.
	type way struct{ class, host, application, lacks string }
	wayOf := func(b schema.RouteBypass) way { return way{b.Route.Class, b.Route.Host, b.Route.Application, b.Lacks} }

	earlier := map[way][]schema.RouteBypass{}
	for _, b := range before.Bypasses {
		earlier[wayOf(b)] = append(earlier[wayOf(b)], b)
	}

	bypassing := map[string]bool{}
	for _, b := range after.Bypasses {
		bypassing[routeText(b.Route)] = true
		if !slices.ContainsFunc(earlier[wayOf(b)], func(old schema.RouteBypass) bool { return old.HasPath(b.Path) }) {
			c.add(harmfulIf(!b.IsIntended), "%s%s", b, either(b.IsIntended, ", as "+schema.OpenPathsAnnotation+" intends", ""))
		}
	}

	c.compareApplications(before, after, bypassing)
}

// shorten replaces the consequences beyond maxRouteConsequences by one that counts them.
func shorten(list []Consequence) []Consequence {
	var out []Consequence
	var counts [other + 1]int
	for _, found := range list {
		if counts[found.importance]++; counts[found.importance] <= maxRouteConsequences {
			out = append(out, found)
		}
	}

	for i, count := range counts {
		if n := count - maxRouteConsequences; n > 0 {
			out = append(out, Consequence{What: fmt.Sprintf("and %d more changes of routes", n), Omitted: n, importance: importance(i)})
		}
	}
	return out
}

// movedRoute returns a route for the same URL in another class that only the first revision has, or nil.
func movedRoute(r *schema.Route, with, without *schema.Config) *schema.Route {
	key := *r
	for _, class := range with.Cluster.Ingress.Classes {
		key.Class = class.Name
		if found := changes.FindRoute(with.Routes, key); found != nil && changes.FindRoute(without.Routes, key) == nil {
			return found
		}
	}
	return nil
}

// routeText names a route. It has the class, because a private and a public one may have the same URL.
func routeText(r *schema.Route) string { return fmt.Sprintf("%s (class %s)", r.URL(), r.Class) }

func timeoutsText(t schema.RouteTimeouts) string {
	text := func(d time.Duration) string { return either(d == 0, "default", d.String()) }
	return fmt.Sprintf("new timeouts: connect %s, send %s, read %s", text(t.Connect), text(t.Send), text(t.Read))
}

// addRoute describes a new route. wider got its requests before, and may be nil.
func (c *comparison) addRoute(r, wider *schema.Route) {
	wasServed := wider != nil && wider.Refusal == ""
	clients := either(r.IsRestricted(), ", for "+clientsText(r), "") + either(r.Options.RateLimit != nil, ", with "+rateText(r), "")
	clients += either(r.Extras.CORS != nil, ", also from "+corsText(r.Extras.CORS), "")

	switch {
	case r.Refusal != "" && wasServed && wider.Host == r.Host:
		c.add(outage, "%s is new and takes requests from %s, but is not served: %s", routeText(r), wider.URL(), r.Refusal)
	case r.Refusal != "":
		c.add(topology, "%s is new, but is not served: %s", routeText(r), r.Refusal)
	case wider != nil && (wider.Host == r.Host || !changes.AdmitsAll(wider, r)):
		c.add(topology, "%s is new and goes to %s%s; it takes requests from %s%s", routeText(r), destinationText(r), clients,
			wider.URL(), either(changes.AdmitsAll(wider, r), "", ", which admits only "+clientsText(wider)))
	default:
		c.add(topology, "%s is new and goes to %s%s", routeText(r), destinationText(r), clients)
	}

	if r.Refusal == "" && c.lacksEndpoints(r.Backend) {
		c.add(degraded, "%s has no endpoints", routeText(r))
	}
	if login := r.Options.Login; r.Refusal == "" && login != nil && c.lacksEndpoints(login.Server) {
		c.add(degraded, "%s is closed, because its login server has no endpoints", routeText(r))
	}
}

// removeRoute describes a route that goes. wider gets its requests, and may be nil.
func (c *comparison) removeRoute(r, wider *schema.Route) {
	if wider == nil || wider.Refusal != "" {
		if r.Refusal == "" {
			c.add(outage, "%s is no longer served", routeText(r))
		} else {
			c.add(other, "%s, which was not served, is removed", routeText(r))
		}
		return
	}

	isSameTarget := destinationText(r) == destinationText(wider)
	staysAvailable := r.Refusal != "" || (isSameTarget && changes.AdmitsAll(wider, r) && (wider.TLS || !r.TLS))
	c.add(harmfulIf(!staysAvailable), "%s is removed; %s gets its requests, and sends them to %s%s", routeText(r), wider.URL(),
		destinationText(wider), either(r.Refusal == "" && changes.AdmitsAll(r, wider), "", " for "+clientsText(wider)))
}

// compareRoute compares the two versions of a route.
func (c *comparison) compareRoute(was, now *schema.Route) {
	name := routeText(now)

	switch {
	case was.Refusal == "" && now.Refusal != "":
		c.add(outage, "%s is no longer served: %s", routeText(was), now.Refusal)
		return
	case was.Refusal != "" && now.Refusal == "":
		c.add(topology, "%s is now served, and goes to %s for %s", name, destinationText(now), clientsText(now))
		if c.lacksEndpoints(now.Backend) {
			c.add(degraded, "%s has no endpoints", name)
		}
		return
	case now.Refusal != "":
		return
	}

	if destinationText(was) != destinationText(now) {
		c.add(topology, "%s goes to %s instead of %s", name, destinationText(now), destinationText(was))
	}
	c.compareOptions(was, now)
	if hasEndpoints(c.before, was.Backend) && !hasEndpoints(c.after, now.Backend) {
		if was.Backend.Service == now.Backend.Service || c.lacksEndpoints(now.Backend) {
			c.add(outage, "%s loses all its %s", name, either(c.hidesContainers, "documented endpoints", "endpoints"))
		}
	}

	isOpening := was.Class == now.Class && !changes.AdmitsAll(was, now) // compareRestrictions has it
	if !isOpening && (!slices.Equal(was.Allow, now.Allow) || !slices.Equal(was.Deny, now.Deny) || !haveSameLogins(was, now)) {
		c.add(harmfulIf(!changes.AdmitsAll(now, was)), "%s %s", name, admissionText(was, now))
	}
	if was.MaxBody != now.MaxBody {
		c.add(harmfulIf(now.MaxBody != 0 && (was.MaxBody == 0 || now.MaxBody < was.MaxBody)), "%s accepts %s", name,
			either(now.MaxBody == 0, "bodies of any size", fmt.Sprintf("bodies of up to %d bytes", now.MaxBody)))
	}
	if was.Timeouts != now.Timeouts {
		c.add(topology, "%s has %s", name, timeoutsText(now.Timeouts))
	}

	switch {
	case was.TLS && !now.TLS:
		c.add(outage, "%s is no longer served with HTTPS", routeText(was))
	case !was.TLS && now.TLS:
		c.add(topology, "%s is now served with HTTPS%s", name, either(now.Redirect, ", and redirects plain HTTP", ", too"))
	case was.Redirect != now.Redirect:
		c.add(topology, "%s %s plain HTTP to HTTPS", name, either(now.Redirect, "now redirects", "no longer redirects"))
	}
}

// lacksEndpoints reports whether a backend is known to have no endpoints after the change.
func (c *comparison) lacksEndpoints(b schema.RouteBackend) bool {
	s, _ := c.after.Backend(b)
	return s != nil && !hasEndpoints(c.after, b) && !c.hasUnknownEndpoints(s.Document)
}

// hasUnknownEndpoints reports whether a Service selects containers that the comparison lacks, or that the change itself starts.
func (c *comparison) hasUnknownEndpoints(s *schema.Service) bool {
	serves := func(p *schema.Project) bool {
		return p.Meta.Name.Namespace == s.Meta.Name.Namespace && len(p.Nodes) > 0 &&
			p.NameOnHost() == s.Selector["com.docker.compose.project"] && slices.Contains(p.Pods, s.Selector["com.docker.compose.service"])
	}

	isStarted := slices.ContainsFunc(c.projects, serves) && !slices.ContainsFunc(c.formerProjects, serves)
	return isStarted || (c.hidesContainers && len(s.Selector) > 0)
}

// Backend returns the Service of a route's backend, and its TCP port. Each is nil if it does not exist.
func (r Result) Backend(b schema.RouteBackend) (*services.Service, *schema.ServicePort) {
	byName := func(s *services.Service, name schema.Name) int { return s.Document.Meta.Name.Compare(name) }
	i, found := slices.BinarySearchFunc(r.Services, b.Service, byName)
	if !found {
		return nil, nil
	}

	s := r.Services[i]
	i = slices.IndexFunc(s.Document.Ports, func(p schema.ServicePort) bool {
		return p.Protocol == schema.TCP && (p.Port == b.Port.Number || b.Port.Name != "" && p.Name == b.Port.Name)
	})
	if i < 0 {
		return s, nil
	}
	return s, &s.Document.Ports[i]
}

// hasEndpoints reports whether a backend has a ready endpoint on any node.
func hasEndpoints(r Result, b schema.RouteBackend) bool {
	s, port := r.Backend(b)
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

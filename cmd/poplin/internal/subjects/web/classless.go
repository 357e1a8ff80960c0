package web

import (
	"fmt"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// classlessRoutes returns the routes of the Ingresses whose class the Cluster lacks, each with a Refusal. It leaves out those
// that a class serves too, as during a migration from another controller.
func classlessRoutes(c *schema.Config) []*schema.Route {
	var out []*schema.Route
	for _, in := range c.Classless {
		for _, r := range in.Routes {
			isServed := func(class schema.IngressClass) bool {
				r.Class = class.Name
				return lists.Search(c.Routes, &r) != nil
			}
			if slices.ContainsFunc(c.Cluster.Ingress.Classes, isServed) {
				continue
			}

			r.Class = in.Class
			r.Refusal = fmt.Sprintf("spec.ingress of the Cluster has no class %q", in.Class)
			if in.Class == "" {
				r.Refusal = "ingressClassName is missing, and no class is the default"
			}
			out = append(out, &r)
		}
	}
	return out
}

// classlessProblems reports the Ingresses whose class the Cluster lacks. The proxies answer 404 for their URLs.
func classlessProblems(snap round.Snapshot) (out []record.Problem) {
	c := snap.Inputs.Revision.Config
	classes := lists.Map(c.Cluster.Ingress.Classes, func(class schema.IngressClass) string { return class.Name })

	for _, route := range slices.CompactFunc(classlessRoutes(c), func(a, b *schema.Route) bool { return a.Document == b.Document }) {
		problem, _ := routeProblem(snap, route)
		problem.Remedy = fmt.Sprintf("set ingressClassName of %s %s to one of %s (%s); if another controller serves it, "+
			"add Ingress to spec.ignoreKinds", route.Kind, route.Document, record.JoinNames(classes), route.Place)
		out = append(out, problem)
	}
	return out
}

// missingClasses describes the classes that Ingresses name although the Cluster lacks them.
func (r lastRound) missingClasses() []api.RouteClass {
	var out []api.RouteClass
	for _, route := range classlessRoutes(r.config()) {
		i := slices.IndexFunc(out, func(class api.RouteClass) bool { return class.Name == route.Class })
		if i < 0 {
			i = len(out)
			out = append(out, api.RouteClass{Name: route.Class, Missing: true, Proxies: []api.Proxy{}, Certificates: []api.Certificate{}})
		}
		out[i].Routes = append(out[i].Routes, r.describeRoute(route))
	}
	return out
}

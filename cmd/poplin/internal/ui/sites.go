package ui

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// maxSites limits the sites, and the projects that are not ok, on the first screen.
const maxSites = 12

// Sites is the part of the first screen for which the daemon asks other nodes. It is not in Overview, which every view
// reads once a second, and which must not wait for a silent node.
type Sites struct {
	// Sites has the first of Total, the worst first. Working and Unknown count those of all whose level is Good and Pending.
	Sites   []Site `json:"sites"`
	Total   int    `json:"total"`
	Working int    `json:"working"`
	Unknown int    `json:"unknown"`

	// Projects counts all projects, and ProjectsOK those whose level is Good. Troubled has the first that need an operator.
	Projects   int              `json:"projects"`
	ProjectsOK int              `json:"projectsOK"`
	Troubled   []ProjectSummary `json:"troubled"`

	// Incomplete has the reasons why sites or projects may be missing.
	Incomplete []string `json:"incomplete"`
}

// Site is a host name with all its routes.
type Site struct {
	// URL has a path only if no route serves the root. Host has an asterisk if it is a wildcard.
	URL   string `json:"url"`
	Host  string `json:"host"`
	Level Level  `json:"level"`
	// Reason explains the level. A site that works may have one, too.
	Reason   string           `json:"reason"`
	Projects []ProjectSummary `json:"projects"`
}

// worstFirst orders levels by urgency.
func worstFirst(a, b Level) int {
	order := []Level{Critical, Warning, Pending, Good}
	return slices.Index(order, a) - slices.Index(order, b)
}

// readSites leaves out what the daemon fails to tell, and says so.
func readSites(ctx context.Context, d Daemon) (Sites, error) {
	alerts, err := d.Alerts(ctx)
	if err != nil {
		return Sites{}, err
	}

	var projects api.Projects
	var projectsErr error
	var asking sync.WaitGroup // both questions wait for silent nodes
	asking.Go(func() { projects, projectsErr = d.Projects(ctx) })
	routes, routesErr := d.Routes(ctx)
	asking.Wait()

	s := newSites(routes, alerts, projects.Projects, findOwners(ctx, d, routes, projects.Projects))
	if routesErr != nil {
		s.Incomplete = append(s.Incomplete, "The sites are not known: "+routesErr.Error())
	}
	if projectsErr != nil {
		s.Incomplete = append(s.Incomplete, "The projects are not known: "+projectsErr.Error())
	}
	return s, nil
}

func newSites(routes api.Routes, alerts api.Alerts, projects []api.Project, owners owners) Sites {
	problems := problemsBySubject(alerts)

	var sites []Site
	for host, routes := range routesByHost(routes) {
		sites = append(sites, newSite(host, routes, problems, owners))
	}

	projectLevel := func(s Site) Level {
		if len(s.Projects) == 0 {
			return Good
		}
		return s.Projects[0].Level
	}
	slices.SortFunc(sites, func(a, b Site) int {
		return cmp.Or(worstFirst(a.Level, b.Level), worstFirst(projectLevel(a), projectLevel(b)), cmp.Compare(a.Host, b.Host))
	})

	summaries := lists.Map(projects, summarize)
	slices.SortFunc(summaries, compareSummaries)
	troubled := lists.Filter(summaries, func(p ProjectSummary) bool { return p.Level == Critical || p.Level == Warning })

	return Sites{
		Sites:      sites[:min(len(sites), maxSites)],
		Total:      len(sites),
		Working:    lists.Count(sites, func(s Site) bool { return s.Level == Good }),
		Unknown:    lists.Count(sites, func(s Site) bool { return s.Level == Pending }),
		Projects:   len(summaries),
		ProjectsOK: lists.Count(summaries, func(p ProjectSummary) bool { return p.Level == Good }),
		Troubled:   troubled[:min(len(troubled), maxSites)],
	}
}

// siteRoute is a route with the parts of its URL, its class, and the certificate of its host.
type siteRoute struct {
	api.Route
	scheme, host string
	// path is the rest of the URL, such as "/api/*", " (default)" or " ~ PATTERN".
	path        string
	class       *api.RouteClass
	certificate api.Certificate
}

func routesByHost(report api.Routes) map[string][]siteRoute {
	hosts := map[string][]siteRoute{}
	for i := range report.Classes {
		class := &report.Classes[i]
		certificates := map[string]api.Certificate{}
		for _, c := range class.Certificates {
			certificates[c.Name] = c
		}

		for _, route := range class.Routes {
			r := siteRoute{Route: route, class: class}
			r.scheme, r.host, _ = strings.Cut(route.URL, "://")
			if end := strings.IndexAny(r.host, "/ "); end >= 0 {
				r.host, r.path = r.host[:end], r.host[end:]
			}

			if r.scheme == "https" {
				_, parent, _ := strings.Cut(r.host, ".")
				r.certificate = cmp.Or(certificates[r.host], certificates["*."+parent])
			}
			hosts[r.host] = append(hosts[r.host], r)
		}
	}
	return hosts
}

// entrance returns the URL at which a visitor begins. That of a pattern is the root of its host.
func (r siteRoute) entrance() string {
	if !strings.HasPrefix(r.path, "/") {
		return r.scheme + "://" + r.host
	}
	return r.scheme + "://" + r.host + strings.TrimSuffix(strings.TrimSuffix(r.path, "*"), "/")
}

// entranceOf returns the shortest URL of the routes of one host.
func entranceOf(routes []siteRoute) string {
	length := func(r siteRoute) int { return len(r.entrance()) - len(r.scheme) }
	compare := func(a, b siteRoute) int { return cmp.Or(length(a)-length(b), cmp.Compare(b.scheme, a.scheme)) }
	return slices.MinFunc(routes, compare).entrance()
}

// newSite gives a site the worst verdict of its routes. One route that works is evidence for those that nobody has asked for.
func newSite(host string, routes []siteRoute, problems map[string][]record.Problem, owners owners) Site {
	var findings []finding
	projects := map[schema.Name]ProjectSummary{}
	for _, r := range routes {
		own := r.verdict(routes, problems)
		if len(routes) > 1 && r.Failure != "" && own.reason == r.Failure {
			own.reason = strings.TrimSpace(r.path) + ": " + own.reason
		}
		findings = append(findings, own)

		for _, p := range owners[serviceOf(r.Route)] {
			projects[p.Name] = p
		}
	}

	if slices.ContainsFunc(routes, func(r siteRoute) bool { return r.Backend != "" && r.hasEvidence() }) {
		findings = slices.DeleteFunc(findings, func(f finding) bool { return f == unproven })
	}

	worst := slices.MinFunc(findings, compareFindings)
	return Site{entranceOf(routes), host, worst.level, worst.reason, slices.SortedFunc(maps.Values(projects), compareSummaries)}
}

// serviceOf returns the Service of a route, or the zero value for a redirect.
func serviceOf(r api.Route) schema.Name {
	name, _, _ := strings.Cut(r.Backend, ":")
	namespace, name, _ := strings.Cut(name, "/")
	return schema.Name{Namespace: namespace, Name: name}
}

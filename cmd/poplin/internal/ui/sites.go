package ui

import (
	"cmp"
	"context"
	"fmt"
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
	// Sites has the first of Total, the worst first. Working counts those of all whose level is Good.
	Sites   []Site `json:"sites"`
	Total   int    `json:"total"`
	Working int    `json:"working"`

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

// finding is one fact about a site.
type finding struct {
	level  Level
	reason string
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
	problems := map[string][]record.Problem{}
	for _, a := range slices.Concat(alerts.Alerts, alerts.Others) {
		problems[a.Problem.Subject] = append(problems[a.Problem.Subject], a.Problem)
	}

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

func newSite(host string, routes []siteRoute, problems map[string][]record.Problem, owners owners) Site {
	var total, failed uint64
	for _, r := range routes {
		total += r.Requests.Total
		failed += r.Requests.Errors
	}

	var findings []finding
	projects := map[schema.Name]ProjectSummary{}
	for _, r := range routes {
		own := r.judge(problems)
		if len(routes) > 1 && r.Failure != "" {
			own.reason = strings.TrimSpace(r.path) + ": " + own.reason
		}
		findings = append(findings, judgeProxies(r.class, problems), own, judgeCertificate(r.certificate, problems, total > failed))

		for _, p := range owners[serviceOf(r.Route)] {
			projects[p.Name] = p
		}
	}

	failures := fmt.Sprintf("%d of %s failed in the last 5 minutes", failed, schema.Plural(int(total), "request"))
	if failed > 0 && failed == total {
		findings = append(findings, finding{Warning, failures})
	}

	worst := slices.MinFunc(findings, func(a, b finding) int { return worstFirst(a.level, b.level) })
	if failed > 0 && worst.level == Good {
		worst.reason = failures
	}
	return Site{entranceOf(routes), host, worst.level, worst.reason, slices.SortedFunc(maps.Values(projects), compareSummaries)}
}

// serviceOf returns the Service of a route, or the zero value for a redirect.
func serviceOf(r api.Route) schema.Name {
	name, _, _ := strings.Cut(r.Backend, ":")
	namespace, name, _ := strings.Cut(name, "/")
	return schema.Name{Namespace: namespace, Name: name}
}

// judge returns the failure of a route, or a problem that names it. The subject of that is a document, which may have other hosts.
func (r siteRoute) judge(problems map[string][]record.Problem) finding {
	if r.Failure != "" {
		return finding{Critical, r.Failure}
	}

	_, document, _ := strings.Cut(r.Document, " ")
	for _, p := range problems["route "+document] {
		switch {
		case !strings.Contains(p.What, r.URL):
		case p.IsAlert():
			return finding{Critical, p.What}
		case p.Code == "route-only-errors":
			return finding{Warning, p.What}
		}
	}

	if r.ExternalName != "" && r.Requests.Total == 0 {
		return finding{Pending, "no recent request shows whether " + r.ExternalName + " answers"}
	}
	return finding{level: Good}
}

func judgeProxies(class *api.RouteClass, problems map[string][]record.Problem) finding {
	if !slices.ContainsFunc(class.Proxies, func(p api.Proxy) bool { return p.Running }) {
		return finding{Critical, "no proxy is running"}
	}

	own := problems["class "+class.Name]
	if p := lists.First(own, func(p record.Problem) bool { return p.Code == "proxy-unreachable" }); p.What != "" {
		return finding{Critical, p.What}
	}
	if p := lists.First(own, func(p record.Problem) bool { return p.Code == "proxy-lacks-family" }); p.What != "" {
		return finding{Warning, p.What}
	}

	if down := lists.Filter(class.Proxies, func(p api.Proxy) bool { return !p.Running }); len(down) > 0 {
		return finding{Warning, "no proxy is running on " + record.JoinNames(lists.Map(down, func(p api.Proxy) string { return p.Node }))}
	}
	if p := lists.First(class.Proxies, func(p api.Proxy) bool { return p.Uncounted != "" }); p.Uncounted != "" {
		return finding{Pending, fmt.Sprintf("requests of the proxy on %s are missing: %s", p.Node, p.Uncounted)}
	}
	return finding{level: Good}
}

// judgeCertificate combines the state at the proxy of this node with the alerts of all proxies. A node without a proxy
// cannot see that a certificate is pending, so it needs answered requests as evidence.
func judgeCertificate(c api.Certificate, problems map[string][]record.Problem, hasAnswered bool) finding {
	own := slices.Concat(problems["certificate "+c.Name], problems["certificate "+c.CoveredBy])
	missing := lists.First(own, func(p record.Problem) bool { return p.Code == "certificate-missing" })

	switch {
	case c.Name == "":
		return finding{level: Good}
	case c.State == "expired":
		return finding{Critical, "the certificate has expired"}
	case c.State == "failed":
		return finding{Critical, "no certificate: " + c.Failure}
	case missing.What != "":
		return finding{Critical, missing.What}
	case len(own) > 0:
		return finding{Warning, own[0].What}
	case c.State == "expiring":
		return finding{Warning, "the certificate expires soon"}
	case c.State == "pending":
		return finding{Pending, "the certificate has not arrived yet"}
	case c.State != "valid" && !hasAnswered:
		return finding{Pending, "no recent request, and only a node with a proxy knows the certificate"}
	}
	return finding{level: Good}
}

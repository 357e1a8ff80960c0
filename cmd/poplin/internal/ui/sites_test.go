package ui

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
)

// shop is a Daemon with one site that works, and its project.
type shop struct {
	Daemon
	class     api.RouteClass
	projects  []api.Project
	problems  []api.Alert
	selectors map[string]map[string]string

	routesErr, projectsErr error
	explained              int
}

func inDefault(name string) schema.Name { return schema.Name{Namespace: "default", Name: name} }

// probed returns a route whose endpoints pass a probe.
func probed(r api.Route) api.Route {
	r.Reach, r.Probed = api.Passes, true
	return r
}

func newShop() *shop {
	route := api.Route{URL: "https://shop.test/*", Document: "Ingress default/shop", Backend: "default/web:80"}
	return &shop{
		class: api.RouteClass{
			Name:         "public",
			Proxies:      []api.Proxy{{Node: "a", Running: true}},
			Routes:       []api.Route{probed(route)},
			Certificates: []api.Certificate{{Name: "shop.test", State: "valid"}},
		},
		projects: []api.Project{{
			Name: inDefault("shop"), ComposeName: "store",
			Hosts: []api.ProjectHost{{Node: "a", State: api.ProjectOK, Services: []schema.Name{inDefault("web")}}},
		}},
	}
}

func (s *shop) Alerts(context.Context) (api.Alerts, error) {
	return api.Alerts{Alerts: s.problems}, nil
}

func (s *shop) Routes(context.Context) (api.Routes, error) {
	if s.routesErr != nil {
		return api.Routes{}, s.routesErr
	}
	return api.Routes{Classes: []api.RouteClass{s.class}}, nil
}

func (s *shop) Projects(context.Context) (api.Projects, error) {
	if s.projectsErr != nil {
		return api.Projects{}, s.projectsErr
	}
	return api.Projects{Projects: s.projects}, nil
}

func (s *shop) BriefExplainService(_ context.Context, _, name string) (api.ServiceExplanation, error) {
	s.explained++
	return api.ServiceExplanation{Selector: s.selectors[name]}, nil
}

func (s *shop) report(code record.ProblemCode, subject, what string) {
	s.problems = append(s.problems, api.Alert{Problem: record.Problem{Code: code, Subject: subject, What: what}.WithSeverity()})
}

func (s *shop) add(url, failure string) {
	route := api.Route{URL: url, Document: "Ingress default/shop", Backend: "default/x:80", Failure: failure}
	s.class.Routes = append(s.class.Routes, probed(route))
}

var siteCases = []struct {
	change func(*shop)
	want   string // for each site, without https://shop.test: URL level: reason [project state]
}{
	{func(*shop) {}, "good [shop ok]"},
	{func(s *shop) { s.class.Routes = nil }, ""},
	{func(s *shop) { s.class.Routes[0].Failure = "no ready endpoint" }, "critical: no ready endpoint [shop ok]"},
	{func(s *shop) { s.add("https://shop.test/api/*", "refused") }, "critical: /api/*: refused [shop ok]"},
	{func(s *shop) { s.class.Routes[0].URL = "https://shop.test/app/*" }, "/app good [shop ok]"},
	{func(s *shop) { s.add("http://z.test (default)", "refused") }, "http://z.test critical: refused; good [shop ok]"},
	{func(s *shop) { s.add("http://* ~ ^/a/b", "") }, "http://* good; good [shop ok]"},

	{func(s *shop) { s.class.Proxies = nil }, "critical: no proxy is running [shop ok]"},
	{func(s *shop) { s.class.Proxies = append(s.class.Proxies, api.Proxy{Node: "b"}) }, "warning: no proxy is running on b [shop ok]"},
	{func(s *shop) { s.class.Proxies[0].Uncounted = "silent" }, "pending: requests of the proxy on a are missing: silent [shop ok]"},
	{func(s *shop) { s.report("proxy-unreachable", "class public", "closed") }, "critical: closed [shop ok]"},
	{func(s *shop) { s.report("proxy-unreachable", "class private", "closed") }, "good [shop ok]"},

	{func(s *shop) {
		s.class.Routes[0].Requests = api.RouteRequests{Total: 9, Errors: 9}
	}, "warning: 9 of 9 requests failed in the last 5 minutes [shop ok]"},
	{func(s *shop) {
		s.class.Routes[0].Requests = api.RouteRequests{Total: 9, Errors: 1}
	}, "good: 1 of 9 requests failed in the last 5 minutes [shop ok]"},
	{func(s *shop) {
		s.add("http://a.test/*", "")
		s.report("route-failing", "route default/shop", "https://shop.test/* fails")
	}, "critical: /* fails [shop ok]; http://a.test good"},
	{func(s *shop) {
		s.class.Routes[0].ExternalName, s.class.Routes[0].Probed = "nas", false
	}, "pending: no recent request shows whether nas answers [shop ok]"},

	{func(s *shop) { s.class.Routes[0].Probed = false }, "pending: no recent request or probe has succeeded [shop ok]"},
	{func(s *shop) {
		s.class.Routes[0].Probed, s.class.Routes[0].Requests.Total = false, 3 // redirects to HTTPS
	}, "pending: no recent request or probe has succeeded [shop ok]"},
	{func(s *shop) {
		s.class.Routes[0].Probed, s.class.Routes[0].Requests = false, api.RouteRequests{Total: 1, Succeeded: true}
	}, "good [shop ok]"},
	{func(s *shop) {
		s.add("https://shop.test/api/*", "")
		s.class.Routes[1].Probed = false
	}, "good [shop ok]"},
	{func(s *shop) { s.class.Routes[0].Reach, s.class.Routes[0].Doubt = api.Unknown, "no port" }, "pending: no port [shop ok]"},
	{func(s *shop) { s.class.Routes[0].Reach, s.class.Routes[0].Doubt = api.Partly, "denied" }, "warning: denied [shop ok]"},
	{func(s *shop) {
		s.class.Missing, s.class.Proxies, s.class.Routes[0].Failure = true, nil, "no such class"
	}, "critical: no such class [shop ok]"},

	{func(s *shop) { s.class.Certificates[0].State = "expired" }, "critical: the certificate has expired [shop ok]"},
	{func(s *shop) { s.class.Certificates[0].State = "pending" }, "pending: the certificate has not arrived yet [shop ok]"},
	{func(s *shop) {
		s.class.Certificates[0] = api.Certificate{Name: "*.test", State: "failed", Failure: "no DNS"}
	}, "critical: no certificate: no DNS [shop ok]"},
	{func(s *shop) { s.report("certificate-missing", "certificate shop.test", "b lacks it") }, "critical: b lacks it [shop ok]"},
	{func(s *shop) { s.report("certificate-expiring", "certificate shop.test", "soon") }, "warning: soon [shop ok]"},
	{func(s *shop) {
		s.class.Certificates[0].State = "unknown"
	}, "pending: no recent request, and only a node with a proxy knows the certificate [shop ok]"},
	{func(s *shop) {
		s.class.Certificates[0].State = "unknown"
		s.class.Routes[0].Requests = api.RouteRequests{Total: 1, Succeeded: true}
	}, "good [shop ok]"},

	{func(s *shop) {
		s.add("http://a.test/*", "")
		s.projects[0].Hosts = append(s.projects[0].Hosts, api.ProjectHost{Node: "b", State: api.ProjectFailed})
	}, "good [shop failed]; http://a.test good"},
	{func(s *shop) { s.projects[0].Hosts[0].Services = nil }, "good"},
	{func(s *shop) {
		s.projects[0].Hosts[0] = api.ProjectHost{Node: "a", State: api.ProjectStopped}
		s.selectors = map[string]map[string]string{"web": {composeProjectLabel: "store"}}
	}, "good [shop stopped]"},

	{func(s *shop) { s.projectsErr = errors.New("404") }, "good; The projects are not known: 404"},
	{func(s *shop) { s.routesErr = errors.New("404") }, "The sites are not known: 404"},
}

func TestSites(t *testing.T) {
	for i, c := range siteCases {
		daemon := newShop()
		c.change(daemon)
		sites, err := readSites(t.Context(), daemon)
		check(t, err)

		var parts []string
		for _, s := range sites.Sites {
			text := strings.TrimSuffix(fmt.Sprintf("%s %s: %s", s.URL, s.Level, s.Reason), ": ")
			for _, p := range s.Projects {
				text += fmt.Sprintf(" [%s %s]", p.Name.Name, p.State)
			}
			parts = append(parts, strings.TrimSpace(strings.ReplaceAll(text, "https://shop.test", "")))
		}
		if got := strings.Join(append(parts, sites.Incomplete...), "; "); got != c.want {
			t.Errorf("case %d:\n got %s\nwant %s", i, got, c.want)
		}
	}
}

// TestViewsAgree checks that a site with one route has the verdict of that route.
func TestViewsAgree(t *testing.T) {
	for i, c := range siteCases {
		daemon := newShop()
		if c.change(daemon); len(daemon.class.Routes) != 1 || daemon.routesErr != nil {
			continue
		}

		sites, err := readSites(t.Context(), daemon)
		check(t, err)
		routes, err := readRoutes(t.Context(), daemon)
		check(t, err)

		want := RouteVerdict{sites.Sites[0].Level, sites.Sites[0].Reason}
		if got := routes.Verdicts["public "+daemon.class.Routes[0].URL]; got != want {
			t.Errorf("case %d: got %v, want %v", i, got, want)
		}
	}
}

func TestManySites(t *testing.T) {
	daemon := newShop()
	daemon.projects[0].Hosts[0].State = api.ProjectFailed
	for i := range 500 {
		route := api.Route{URL: fmt.Sprintf("http://%d.test/*", i), Backend: fmt.Sprint("default/s", i)}
		daemon.class.Routes = append(daemon.class.Routes, probed(route))
	}
	daemon.add("http://z.test/*", "refused")
	daemon.selectors = map[string]map[string]string{"x": {composeProjectLabel: "store"}}

	s, err := readSites(t.Context(), daemon)
	check(t, err)
	if len(s.Sites) != maxSites || s.Total != 502 || s.Working != 501 || daemon.explained != maxSelectors {
		t.Errorf("%d of %d sites, %d working, %d selectors read", len(s.Sites), s.Total, s.Working, daemon.explained)
	}
	if first := s.Sites[0]; first.Host != "z.test" || len(first.Projects) != 1 {
		t.Errorf("the first site is %+v", first)
	}
}

func TestTroubledProjects(t *testing.T) {
	daemon := newShop()
	for _, state := range []api.ProjectState{api.ProjectPaused, api.ProjectStopped, api.ProjectDeploying, api.ProjectFailed} {
		hosts := []api.ProjectHost{{Node: "a", State: api.ProjectOK}, {Node: "b", State: state}}
		daemon.projects = append(daemon.projects, api.Project{Name: inDefault(string(state)), Hosts: hosts})
	}

	s, err := readSites(t.Context(), daemon)
	check(t, err)

	want := []ProjectSummary{
		{inDefault("failed"), api.ProjectFailed, Critical, []string{"b"}},
		{inDefault("stopped"), api.ProjectStopped, Warning, []string{"b"}},
	}
	if diff := cmp.Diff(want, s.Troubled); diff != "" || s.Projects != 5 || s.ProjectsOK != 2 {
		t.Errorf("%d of %d projects are ok\n%s", s.ProjectsOK, s.Projects, diff)
	}
}

func TestProjectURLs(t *testing.T) {
	daemon := newShop()
	daemon.add("http://a.test/*", "")
	for _, url := range []string{"http://a.test/shop/cart/*", "http://a.test/shop/*"} {
		daemon.class.Routes = append(daemon.class.Routes, api.Route{URL: url, Backend: "default/web:80"})
	}

	list, err := readProjects(t.Context(), daemon)
	check(t, err)
	if diff := cmp.Diff(map[schema.Name][]string{inDefault("shop"): {"http://a.test/shop", "https://shop.test"}}, list.URLs); diff != "" {
		t.Error(diff)
	}

	daemon.routesErr = errors.New("404")
	if list, err := readProjects(t.Context(), daemon); err != nil || len(list.Projects.Projects) != 1 {
		t.Errorf("without routes: %+v, %v", list, err)
	}
}

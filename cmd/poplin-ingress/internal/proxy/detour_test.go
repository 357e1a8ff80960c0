package proxy

import (
	"bufio"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/schema"
)

func TestRewriteLeadsAroundNoRestriction(t *testing.T) {
	t.Parallel()
	services := usualServices(t)
	strip := toApp("a", "/x/(.*)", "rewrite-target: /$1")

	for name, c := range map[string]struct {
		rules []rule
		want  map[string]string
	}{
		"into a login": {[]rule{strip, toApp("a", "/admin", withLogin)},
			map[string]string{"a/x/admin": "403", "a/x/ADMIN;a/b": "403", "a/x/administer": "a/administer"}},
		"into ranges": {[]rule{strip, toApp("a", "/admin", withRange)}, map[string]string{"a/x/admin/": "403"}},
		"into ranges that admit": {[]rule{strip, toApp("a", "/admin", "allowlist-source-range: 127.0.0.1")},
			map[string]string{"a/x/admin": "a/admin"}},
		"into an exception": {[]rule{strip, toApp("a", "/", withLogin), toApp("a", "/api")},
			map[string]string{"a/x/api/b": "a/api/b", "a/x/b": "403"}},
		"from another host": {[]rule{toApp("a", "/x/(.*)", "rewrite-target: /$1", openPaths+"/"),
			toApp("b", "/admin", withLogin), toApp("c", "/", withLogin)},
			map[string]string{"a/x/admin": "403", "a/x/b": "a/b"}},
		"by the Host header": {[]rule{toApp("a", "/", "upstream-vhost: b:80"), toApp("b", "/", withLogin)}, map[string]string{"a/": "403"}},
		"of another backend": {[]rule{strip, {"a", "/", "other", []string{withLogin}}}, map[string]string{"a/x/admin": "a/admin"}},
		"hidden by another backend": {[]rule{strip, toApp("a", "/"), {"a", "/metrics", "other", []string{withRange}}},
			map[string]string{"a/x/metrics": "403", "a/x/b": "a/b"}},
		"to the target of a login": {[]rule{toApp("a", "/"), toApp("a", "/x(/.*)", "rewrite-target: /inner/$1", withLogin)},
			map[string]string{"a/inner/b": "403", "a/inner": "403", "a/innermost": "a/innermost"}},
		"an exempt part": {[]rule{toApp("a", "/x/(.*)", "rewrite-target: /$1", withLogin),
			toApp("a", "/x/api(/|$)(.*)", "rewrite-target: /api/$2")},
			map[string]string{"a/x/api": "a/api/", "a/x/api/b": "a/api/b", "a/x/b": "401", "a/x/api/..%2Fb": "400"}},
		"an exempt part of two hosts": {[]rule{
			toApp("a", "/x/(.*)", "rewrite-target: /v1/$1", withLogin), toApp("a", "/x/(api/.*)", "rewrite-target: /v1/$1"),
			toApp("b", "/x/(.*)", "rewrite-target: /v1/$1", withLogin), toApp("b", "/x/(api/.*)", "rewrite-target: /v1/$1"),
		}, map[string]string{"a/x/api/b": "a/v1/api/b", "b/x/b": "401"}},
		"a protected part": {[]rule{strip, toApp("a", "/x/(admin.*)", "rewrite-target: /$1", withLogin)},
			map[string]string{"a/x/admin": "401", "a/x/b": "a/b"}},
		"during a redirect": {[]rule{strip, toApp("a", "/admin", withLogin, "temporal-redirect: /")},
			map[string]string{"a/x/admin": "403"}},
		"after a wrong group": {[]rule{toApp("a", "/"), toApp("a", "/x/(.*)", withLogin, "rewrite-target: /admin/$2")},
			map[string]string{"a/admin/b": "403"}},
		"not the start page": {[]rule{toApp("a", "/"), toApp("a", "/x", withLogin, "rewrite-target: /")}, map[string]string{"a/": "a/"}},
		"by case, into ranges": {[]rule{toApp("a", "/"), toApp("a", "/admin", withRange)},
			map[string]string{"a/ADMIN": "403", "a/Admin/users": "403", "a/Administer": "a/Administer"}},
		"by case, into ranges that admit": {[]rule{toApp("a", "/"), toApp("a", "/admin", "allowlist-source-range: 127.0.0.1")},
			map[string]string{"a/ADMIN": "a/ADMIN"}},
		"by case, with a route of its own": {[]rule{toApp("a", "/Admin"), toApp("a", "/admin", withRange)},
			map[string]string{"a/Admin": "a/Admin", "a/admin": "403"}},
		"by case": {[]rule{toApp("a", "/"), toApp("a", "/admin", withLogin)},
			map[string]string{"a/Admin/": "403", "a/B": "a/B"}},
	} {
		t.Run(name, func(t *testing.T) { startProxy(t, parsedTable(t, services, c.rules...)).expectAnswers(c.want) })
	}
}

func TestRefusedLoginStillGuardsItsPaths(t *testing.T) {
	t.Parallel()
	table := everything(startEndpoint(t, echo("app")).Endpoint)
	table.Routes = append(table.Routes, ingress.Route{Match: schema.MatchPrefix, Path: "/admin", Refused: true, Guarded: true})

	startProxy(t, table).expectAnswers(map[string]string{"a/admin": "503", "a/ADMIN": "403", "a/B": "a/B"})
}

// pathsInApplications returns what various servers make of a request's target. It shares no code with the proxy.
func pathsInApplications(target string) (all []string) {
	raw, _, _ := strings.Cut(target, "?")
	decode := func(s string) string { s, _ = url.PathUnescape(s); return s }
	withoutParameters := func(s string) string { return parameters.ReplaceAllString(s, "") }

	for _, p := range []string{decode(raw), decode(withoutParameters(raw)), withoutParameters(decode(raw))} {
		p = strings.ToLower(p)
		all = append(all, p, path.Clean(p), path.Clean(strings.ReplaceAll(p, `\`, "/")))
	}
	return all
}

// Whatever open routes stand beside the one that protects /admin of an application, only its users get there.
//
//gate:norace It sends one request at a time, through code that the other tests of logins cover.
func TestNoRequestPassesALogin(t *testing.T) {
	t.Parallel()
	services := usualServices(t)
	p := startProxy(t, new(ingress.Table))

	type guard struct {
		rule rule
		url  string
	}
	guards := rapid.SampledFrom([]guard{
		{toApp("a.test", "/admin", withLogin), "/admin/x"},
		{toApp("a.test", "/(admin|root)(/|$)", withLogin, "use-regex: true"), "/admin/x"},
		{toApp("a.test", "/panel(/|$)(.*)", withLogin, "rewrite-target: /admin/$2"), "/panel/x"},
		{toApp("a.test", "/panel(/.*)?$", withLogin, "rewrite-target: /admin$1"), "/panel/x"},
		{toApp("a.test", "/pub/(admin.*)", withLogin, "rewrite-target: /$1"), "/pub/admin/x"},
	})
	paths := rapid.SampledFrom([]string{"/", "/pub", "/pub(.*)", "/pub/(.*)", "/pub(/|$)(.*)", "/(.*)",
		"/(.*)/x/(.*)", `/.*\.css`, "/(..)(.*)"})
	targets := rapid.SampledFrom([]string{"", "", "/$1", "/$2", "/$2/$1", "/$1$2", "/ad$1", "/files/$1", "/admin", "/admin/$1", "/x?a=$1"})

	open := rapid.Custom(func(t *rapid.T) rule {
		r := toApp(rapid.SampledFrom([]string{"a.test", "a.test", "b.test"}).Draw(t, "host"), paths.Draw(t, "path"))
		target := targets.Draw(t, "target")
		r.annotations = []string{"rewrite-target: " + target}

		if strings.Contains(r.path, "*") {
			r.annotations = append(r.annotations, "use-regex: true")
		}
		if r.host == "b.test" && target == "" { // otherwise it is a site of its own
			r.annotations = append(r.annotations, "upstream-vhost: a.test")
		}
		return r
	})
	pieces := rapid.SampledFrom(strings.Fields(`/admin /pub /admin /pub /panel /x / /.. .. /. /%2e%2E %2F %5c \ ; %3B admin min
		/ADMIN /%61dmin .css %0A %3F ?`))

	served := 0
	get := p.getInProcess

	rapid.Check(t, func(rt *rapid.T) {
		g := guards.Draw(rt, "guard")
		p.SetTable(parsedTable(t, services, append(rapid.SliceOfN(open, 1, 4).Draw(rt, "open"), g.rule)...))
		if got := get("a.test", g.url, "session=ann").Target; got != "/admin/x" {
			rt.Fatalf("a user gets to %q", got)
		}

		for _, parts := range rapid.SliceOfN(rapid.SliceOfN(pieces, 1, 6), 40, 40).Draw(rt, "requests") {
			for _, host := range []string{"a.test", "b.test"} {
				target := "/" + strings.TrimPrefix(strings.Join(parts, ""), "/")
				got := get(host, target, "").Target
				served += min(len(got), 1)

				for _, p := range pathsInApplications(got) {
					if strings.HasPrefix(p+"/", "/admin/") {
						rt.Fatalf("%s%s arrives as %s", host, target, got)
					}
				}
			}
		}
	})

	if served < 100 {
		t.Errorf("only %d anonymous requests were served", served)
	}
}

// getInProcess returns what an endpoint has seen of a request, or the zero value.
func (p *testProxy) getInProcess(host, target, cookie string) (s seen) {
	request, err := http.ReadRequest(bufio.NewReader(strings.NewReader("GET " + target + " HTTP/1.1\r\nHost: " + host + "\r\n\r\n")))
	must(p.t, err)
	request.Header.Set("Cookie", cookie)

	response := httptest.NewRecorder()
	p.ServeHTTP(response, request)
	_ = json.Unmarshal(response.Body.Bytes(), &s)
	return s
}

func TestLongPathBesideRanges(t *testing.T) {
	t.Parallel()
	long := "a/img/https%3A%2F%2Fx.test%2Fa%252Fb;w=1//c%5Cd" + strings.Repeat("A", 7000)
	table := parsedTable(t, usualServices(t), toApp("a", "/"), toApp("a", "/admin", withRange))

	startProxy(t, table).expectAnswers(map[string]string{long: long})
}

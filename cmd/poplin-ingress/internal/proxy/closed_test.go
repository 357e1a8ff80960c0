package proxy

import (
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
)

const openPaths = "web.poplin/open-paths: "

func TestOtherRoutesDoNotServeAProtectedPath(t *testing.T) {
	t.Parallel()
	services := usualServices(t)
	admin, whole, www := toApp("a", "/admin", withPassword), toApp("a", "/", withLogin), toApp("www", "/")

	for name, c := range map[string]struct {
		rules []rule
		want  map[string]string
	}{
		"a second name": {[]rule{admin, www}, map[string]string{
			"www/": "www/", "www/administer": "www/administer", "www/admin": "403", "www/ADMIN/x": "403", "www/x/../admin": "403",
			"www/%61dmin;a": "403", "www/x/..%2Fadmin": "403", "a/admin": "401"}},
		"all names":          {[]rule{admin, toApp("", "/")}, map[string]string{"192.0.2.1/admin": "403", "192.0.2.1/": "192.0.2.1/"}},
		"of another backend": {[]rule{admin, {"www", "/", "other", nil}}, map[string]string{"www/admin": "www/admin"}},
		"by a rewrite": {[]rule{whole, toApp("www", "/x/(.*)", "rewrite-target: /files/$1")},
			map[string]string{"www/x/a": "403"}},
		"the target of a rewrite": {[]rule{toApp("a", "/p/(.*)", withLogin, "rewrite-target: /admin/$1"), www},
			map[string]string{"www/admin/a": "403", "www/p/a": "www/p/a"}},

		"open on purpose": {[]rule{admin, toApp("www", "/", openPaths+"/admin")}, map[string]string{"www/admin/x": "www/admin/x"}},
		"a part is open on purpose": {[]rule{whole, toApp("www", "/", openPaths+"/hooks, /api/")}, map[string]string{
			"www/hooks": "www/hooks", "www/api/a": "www/api/a", "www/hooksy": "403", "www/": "403", "www/hooks/..%2Fa": "403"}},
		"one alternative is open on purpose": {
			[]rule{toApp("a", "/(admin|root)", withLogin, "use-regex: true"), toApp("www", "/", openPaths+"/admin")},
			map[string]string{"www/admin.php": "www/admin.php", "www/root.php": "403"}},
		"open at the protected name": {[]rule{whole, toApp("a", "/api"), toApp("a", "/api/keys", withPassword), www},
			map[string]string{"www/api/a": "www/api/a", "www/api/keys": "403", "www/": "403"}},
		"a start page beside a rewrite to it": {[]rule{toApp("a", "/"), toApp("a", "/admin", withLogin, "rewrite-target: /"), www},
			map[string]string{"a/": "a/", "www/": "www/", "www/x": "www/x"}},
		"a site beside a rewrite to all of it": {[]rule{toApp("a", "/"), toApp("a", "/p/(.*)", withLogin, "rewrite-target: /$1")},
			map[string]string{"a/": "a/", "a/x": "a/x", "a/p/x": "401"}},
		"open at a name with ranges": {[]rule{whole, toApp("lan", "/", withRange), toApp("lan", "/api")},
			map[string]string{"lan/api/a": "lan/api/a", "lan/": "403", "a/api/a": "401"}},
		"open at one of two protected names": {[]rule{whole, toApp("b", "/", withLogin), toApp("a", "/api")},
			map[string]string{"a/api/a": "a/api/a", "b/api/a": "401"}},

		"ranges": {[]rule{toApp("a", "/admin", withRange), www}, map[string]string{"www/admin": "403"}},
		"ranges that admit": {[]rule{toApp("a", "/admin", "allowlist-source-range: 127.0.0.1"), www},
			map[string]string{"www/admin": "www/admin"}},
		"denied":              {[]rule{toApp("a", "/", "denylist-source-range: 127.0.0.1"), www}, map[string]string{"www/": "403"}},
		"others are denied":   {[]rule{toApp("a", "/", "denylist-source-range: 192.0.2.1"), www}, map[string]string{"www/": "www/"}},
		"ranges as a way in":  {[]rule{toApp("a", "/", withRange, openPaths+"/"), www}, map[string]string{"www/": "www/"}},
		"with its own ranges": {[]rule{whole, toApp("lan", "/", "allowlist-source-range: 127.0.0.1")}, map[string]string{"lan/": "lan/"}},

		"below an exact path": {[]rule{toApp("a", "/"), toApp("a", "/metrics", withLogin, "pathType: Exact")},
			map[string]string{"a/metrics/": "403", "a/metrics/a": "403", "a/metricsa": "a/metricsa"}},
		"by a rewrite that has only its first path left": {
			[]rule{toApp("a", "/admin", withLogin, "pathType: Exact"), toApp("a", "/pub", "rewrite-target: /admin/$1"),
				toApp("a", "/pub/(.*)", "use-regex: true")},
			map[string]string{"a/pub": "403", "a/pub/x": "a/pub/x"}},
		"by a rewrite that only drops a slash": {
			[]rule{toApp("*.test", "/", withLogin), toApp("a.test", "/admin", "pathType: Exact", "rewrite-target: /$1"),
				toApp("a.test", "/(..)(.*)", "rewrite-target: /admin", "use-regex: true")},
			map[string]string{"a.test/admin/": "403"}},
		"the rest of a segment": {
			[]rule{toApp("a", "/"), toApp("a", "/wp-login-help"), toApp("a", "/wp-login", withLogin, "pathType: ImplementationSpecific")},
			map[string]string{"a/wp-login.php": "403", "a/WP-Login.php": "403", "a/wp-login-help": "a/wp-login-help"}},
	} {
		t.Run(name, func(t *testing.T) { startProxy(t, parsedTable(t, services, c.rules...)).expectAnswers(c.want) })
	}
}

func TestWebDAVDoesNotWriteToAClosedPath(t *testing.T) {
	t.Parallel()
	p := startProxy(t, parsedTable(t, usualServices(t), toApp("a", "/admin", withPassword), toApp("www", "/")))

	equal(t, "into a closed path", p.ask("MOVE /a", "www", "Destination: /admin/a").StatusCode, http.StatusForbidden)
	equal(t, "elsewhere", p.ask("MOVE /a", "www", "Destination: /b").StatusCode, http.StatusOK)
}

// The route for /admin/.. is that for /, but an application may read it as a path below /admin.
func TestUncleanPathBelowAProtectedOneArrivesOnlyIfThatIsOpen(t *testing.T) {
	t.Parallel()
	services := usualServices(t)
	admin, start := toApp("a", "/admin", withLogin), toApp("www", "/", "pathType: Exact")

	for want, rules := range map[string][]rule{
		"/":         {admin, start, toApp("", "/admin")},
		"/admin/..": {admin, start, toApp("", "/admin", openPaths+"/")},
	} {
		equal(t, "the target", startProxy(t, parsedTable(t, services, rules...)).getInProcess("www", "/admin/..", "").Target, want)
	}
}

// rulesFor returns the rules that decide on a request: its own, and the one without a rewrite for the path that has arrived.
// What the second one opens is no secret at that host, whether a rewrite or an unclean path has led there.
func (p *testProxy) rulesFor(rules []rule, host, target, got string) []rule {
	ruleOf := func(r *route) rule {
		i, err := strconv.Atoi(strings.TrimPrefix(r.Document, "default/r"))
		must(p.t, err)
		return rules[i]
	}

	parsed, err := url.ParseRequestURI(target)
	must(p.t, err)
	requested, _ := newCleanPath(parsed)
	arrived, _ := decodePath(got)

	routes := p.state.Load().routes
	found := []rule{ruleOf(routes.find(host, requested.decoded))}
	if direct := routes.find(host, arrived); direct != nil && !direct.rewrites() {
		found = append(found, ruleOf(direct))
	}
	return found
}

// With several hosts for one Service and all path types, a protected path is reached without its login only through a route
// that says it is open, or that has source ranges of its own. Other paths are served. The parser's tests have the other two
// exceptions: a refused route, and the limit of the comparison.
//
//gate:norace It sends one request at a time, through code that the other tests of logins cover.
func TestLoginIsPassedOnlyWhereDocumentsSaySo(t *testing.T) {
	t.Parallel()
	services := usualServices(t)
	p := startProxy(t, new(ingress.Table))

	// protects matches the paths of the application that the author of a rule means to protect.
	type guard struct {
		rule     rule
		protects string
	}
	guards := rapid.SampledFrom([]guard{
		{toApp("", "/admin", withLogin), `^/admin(/|$)`},
		{toApp("", "/admin", withLogin, "pathType: Exact"), `^/admin(/|$)`},
		{toApp("", "/admin", withLogin, "pathType: ImplementationSpecific"), `^/admin`},
		{toApp("", "/admin/", withLogin, "pathType: ImplementationSpecific"), `^/admin/`},
		{toApp("", "/(admin|root)(/|$)", withLogin, "use-regex: true"), `^/(admin|root)(/|$)`},
		{toApp("", "/panel(/|$)(.*)", withLogin, "rewrite-target: /admin/$2"), `^/admin/`},
		{toApp("", "/", withLogin), `^/`},
	})
	hosts := rapid.SampledFrom([]string{"a.test", "a.test", "www.a.test", "b.test", "*.test", ""})
	pathTypes := rapid.SampledFrom([]string{"Prefix", "Exact", "ImplementationSpecific"})
	paths := rapid.SampledFrom([]string{"/", "/", "/pub", "/admin", "/admin/x", "/ADMIN", "/admin.php", "/pub/(.*)", "/(.*)",
		"/(.*)/x/(.*)", `/.*\.css`, "/(..)(.*)"})
	targets := rapid.SampledFrom([]string{"", "", "", "", "/$1", "/$2", "/ad$1", "/files/$1", "/admin", "/admin/$1"})
	const ownRanges = "allowlist-source-range: 127.0.0.1"
	intents := rapid.SampledFrom([]string{"", "", "", "", openPaths + "/", openPaths + "/admin/x", openPaths + "/root", ownRanges})
	pieces := rapid.SampledFrom(strings.Fields(`/admin /admin /admin /pub /panel /root /x / /.. ; %2F min /ADMIN /%61dmin .css .php`))

	open := rapid.Custom(func(t *rapid.T) rule {
		r := toApp(hosts.Draw(t, "host"), paths.Draw(t, "path"), "pathType: "+pathTypes.Draw(t, "type"))
		r.annotations = append(r.annotations, "rewrite-target: "+targets.Draw(t, "target"))
		if strings.Contains(r.path, "*") {
			r.annotations = append(r.annotations, "use-regex: true")
		}
		if intent := intents.Draw(t, "intent"); intent != "" {
			r.annotations = append(r.annotations, intent)
		}
		return r
	})

	hasRanges := func(r rule) bool { return slices.Contains(r.annotations, ownRanges) }

	// excuses reports whether a rule may send a path to the application without the login.
	excuses := func(r rule, path string) bool {
		prefix, isOpen := strings.CutPrefix(r.annotations[len(r.annotations)-1], openPaths)
		return hasRanges(r) || (isOpen && strings.HasPrefix(path, prefix))
	}

	var excused, closed, served int
	rapid.Check(t, func(rt *rapid.T) {
		g := guards.Draw(rt, "guard")
		protects := regexp.MustCompile(g.protects)

		var rules []rule
		guarded := rapid.SliceOfNDistinct(hosts, 1, 3, rapid.ID).Draw(rt, "guarded hosts")
		for _, g.rule.host = range guarded {
			rules = append(rules, g.rule)
		}

		// An open route is a deliberate exception if it takes a part of the paths that its host protects, with a login or with ranges.
		others := rapid.SliceOfN(open, 1, 4).Draw(rt, "open")
		for _, r := range others {
			isPart := g.rule.path == "/" || strings.HasPrefix(strings.ToLower(r.path), "/admin")
			hasRangesForGuard := func(o rule) bool { return o.host == r.host && o.path == g.rule.path && hasRanges(o) }
			isProtectedHost := slices.Contains(guarded, r.host) || (!hasRanges(r) && slices.ContainsFunc(others, hasRangesForGuard))
			if !isPart || !isProtectedHost {
				rules = append(rules, r)
			}
		}
		p.SetTable(parsedTable(t, services, rules...))

		for _, parts := range rapid.SliceOfN(rapid.SliceOfN(pieces, 1, 4), 30, 30).Draw(rt, "requests") {
			for _, host := range []string{"a.test", "www.a.test", "b.test", "c.test", "other"} {
				target := "/" + strings.TrimPrefix(strings.Join(parts, ""), "/")
				got := p.getInProcess(host, target, "").Target

				switch path := pathsInApplications(got)[0]; {
				case got == "":
					closed++
				case !protects.MatchString(path):
					served++
				case slices.ContainsFunc(p.rulesFor(rules, host, target, got), func(r rule) bool { return excuses(r, path) }):
					excused++
				default:
					rt.Fatalf("%s%s arrives as %s; the rules are %q", host, target, got, rules)
				}
			}
		}
	})

	if excused == 0 || closed == 0 || served < 100 {
		t.Errorf("%d requests have passed a login on purpose, %d were refused, and %d served", excused, closed, served)
	}
}

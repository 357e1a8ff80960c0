package parser_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/schema"
)

func TestRestrictionAmongTheLabelsClosesTheRoute(t *testing.T) {
	for labels, isClosed := range map[string]bool{
		password:                                         true,
		nginx + "auth-secret: users":                     true,
		"poplin/source-ranges: 198.51.100.7":             true,
		"haproxy.org/auth-type: basic-auth":              true,
		"kubernetes.io/ingress.class: private":           true,
		"kubernetes.io/ingress.class: nginx":             false,
		"kubernetes.io/ingress.class: poplin":            false,
		nginx + `limit-rps: "5"`:                         false,
		nginx + `enable-global-auth: "false"`:            false,
		"traefik.ingress.k8s.io/router.entrypoints: web": false,
		"app.kubernetes.io/component: auth, auth: basic": false,
	} {
		tree := bypassTree()
		tree["site.yaml"] = strings.Replace(site{service: "app", annotations: labels}.String(), "annotations", "labels", 1)

		config, diagnostics := newParser(t).Parse(filesOf(tree))
		if config == nil || len(config.Routes) != 1 || len(config.Unsafe) > 0 {
			t.Fatalf("%s: %v", labels, diagnostics)
		}

		refusal := config.Routes[0].Refusal
		if (refusal != "") != isClosed || (isClosed && !strings.Contains(refusal, "metadata.annotations")) {
			t.Errorf("%s: the refusal is %q", labels, refusal)
		}
	}
}

func TestIngressWithTLSAsksForNoLoginOverPlainHTTP(t *testing.T) {
	const (
		typo     = "tls: [{hosts: [wikki.test]}],"
		plain    = ", " + nginx + `ssl-redirect: "false"`
		wildcard = "tls: [{hosts: ['*.test']}],"
	)

	for name, c := range map[string]struct {
		site  site
		other site   // or zero
		class string // further fields
		want  string
	}{
		"a typo":               {site: site{annotations: password, spec: typo}, want: "refused"},
		"a login server":       {site: site{annotations: nginx + "auth-url: http://web/", spec: typo}, want: "refused"},
		"on purpose":           {site: site{annotations: password + plain, spec: typo}, want: "plain"},
		"no login":             {site: site{spec: typo}, want: "plain"},
		"no tls":               {site: site{annotations: password}, want: "plain"},
		"all hosts":            {site: site{annotations: password, host: "''", spec: typo}, want: "redirected"},
		"a part of a wildcard": {site: site{annotations: password, host: "'*.test'", spec: typo}, want: "redirected"},
		"another wildcard":     {site: site{annotations: password, host: "'*.a.test'", spec: typo}, want: "refused"},
		"a proxy in front":     {site: site{annotations: password, spec: typo}, class: "trustedProxies: [192.0.2.0/24]", want: "redirected"},
		"another's tls":        {site{annotations: password, spec: typo}, site{name: "z", path: "/z", spec: "tls: [{}],"}, "", "redirected"},
		"another's wildcard":   {site{annotations: password, spec: typo}, site{name: "z", host: "z.test", spec: wildcard}, "", "redirected"},
	} {
		tree := routedTree()
		tree["cluster.yaml"] = strings.Replace(tree["cluster.yaml"], "default: true}", "default: true, "+c.class+"}", 1)
		tree["site.yaml"] = c.site.String()
		if c.other.name != "" {
			tree["other.yaml"] = c.other.String()
		}

		config, diagnostics := newParser(t).Parse(filesOf(tree))
		if config == nil {
			t.Fatalf("%s: %v", name, diagnostics)
		}

		route, got := config.Routes[0], "plain"
		if route.Redirect {
			got = "redirected"
		}
		if strings.Contains(route.Refusal, `ssl-redirect: "false"`) && strings.Contains(fmt.Sprint(diagnostics), "is not served") {
			got = "refused"
		}
		if got != c.want {
			t.Errorf("%s: %s, want %s: %q, %v", name, got, c.want, route.Refusal, diagnostics)
		}
	}
}

func TestWhichBypassesAreClosed(t *testing.T) {
	const (
		admin = "a.test Prefix /admin app " + password
		www   = "www.a.test Prefix / app"
	)

	var tooMany []string
	for i := range 500 {
		tooMany = append(tooMany, fmt.Sprintf(`z%d.test Prefix /(a|b)/v[0-9]+/p%d/ other %s%d, %suse-regex: "true"`, i, i, password, i, nginx))
	}

	for name, c := range map[string]struct {
		routes   []string
		isClosed bool
	}{
		"a second name":       {[]string{admin, www}, true},
		"another class":       {[]string{admin, www + " kubernetes.io/ingress.class: private"}, true},
		"the same pods":       {[]string{admin, "www.a.test Prefix / twin"}, true},
		"a refused guard":     {[]string{admin + ", " + nginx + "server-snippet: x", www}, false},
		"a guard of two":      {[]string{admin + ", " + nginx + "server-snippet: x", "b" + admin, www}, true},
		"its own ranges":      {[]string{admin, www + " " + privateRange}, false},
		"its own login":       {[]string{admin, www + " " + nginx + "auth-url: http://other/"}, false},
		"too many to compare": {append(tooMany, admin, www), false},
	} {
		config, diagnostics := newParser(t).Parse(filesOf(bypassTree(c.routes...)))
		if config == nil || (len(config.Unsafe) > 0) != (len(c.routes) > 500) {
			t.Fatalf("%s: %.500v", name, diagnostics)
		}

		i := slices.IndexFunc(config.Bypasses, func(b schema.RouteBypass) bool { return b.Route.Host == "www.a.test" })
		if i < 0 {
			t.Fatalf("%s: the bypass is not found", name)
		}

		b, text := config.Bypasses[i], fmt.Sprint(diagnostics)
		if b.IsClosed != c.isClosed || (len(b.Route.Closed) > 0) != c.isClosed || strings.Contains(text, "get 403") != c.isClosed {
			t.Errorf("%s: %+v, with %.500v", name, b, text)
		}
		if strings.Contains(text, "no such way is closed") != (len(c.routes) > 500) {
			t.Errorf("%s: %.500v", name, text)
		}
	}
}

// Each step is the next tree of one parser, in which only the Pod changes.
func TestPodOfTwoServicesClosesPathsOfBoth(t *testing.T) {
	tree := bypassTree("a.test Prefix /admin app "+password, "www.a.test Prefix / tier")
	tree["tier.yaml"] = "{apiVersion: v1, kind: Service, metadata: {name: tier}, spec: {selector: {tier: web}, ports: [{port: 80}]}}"
	p := newParser(t)

	for _, labels := range []string{"tier: web", "tier: web, a: b", "a: b"} {
		tree["pod.yaml"] = "{apiVersion: v1, kind: Pod, metadata: {name: both, labels: {" + labels + "}}, spec: {nodeName: a}}"

		config, diagnostics := p.Parse(filesOf(tree))
		if config == nil || (len(config.Routes[1].Closed) > 0) != strings.Contains(labels, ",") {
			t.Errorf("%s: %v", labels, diagnostics)
		}
	}
}

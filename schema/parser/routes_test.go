package parser_test

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	gocmp "github.com/google/go-cmp/cmp"

	"github.com/poplin-net/poplin/schema"
)

// routesFile is the file of a case with the expected routes and certificates.
const routesFile = "routes"

// routesText has a line for each route and certificate. config may be nil.
func routesText(config *schema.Config) []byte {
	if config == nil {
		return nil
	}

	var b bytes.Buffer
	for _, r := range config.Routes {
		fmt.Fprintf(&b, "%s %s by %s: %s\n", r.Class, r.URL(), r.Document, routeEffect(r))
	}
	for _, c := range config.Certificates {
		fmt.Fprintf(&b, "%s certificate %s, secret %q, at %s\n", c.Class, c.Name, c.Secret, c.Place)
	}

	return b.Bytes()
}

func routeEffect(r *schema.Route) string {
	if r.Refusal != "" {
		return "refused: " + r.Refusal
	}

	text := fmt.Sprintf("%s %s:%s", r.Backend.Protocol, r.Backend.Service, cmp.Or(r.Backend.Port.Name, fmt.Sprint(r.Backend.Port.Number)))
	if r.Redirect {
		text += " redirect"
	}
	if len(r.Allow) > 0 {
		text += fmt.Sprint(" allow ", r.Allow)
	}
	if len(r.Deny) > 0 {
		text += fmt.Sprint(" deny ", r.Deny)
	}
	if r.MaxBody > 0 {
		text += fmt.Sprint(" body ", r.MaxBody)
	}
	if r.Timeouts != (schema.RouteTimeouts{}) {
		text += fmt.Sprint(" timeouts ", r.Timeouts)
	}
	if r.Backend.ExternalName != "" {
		text += " at " + r.Backend.ExternalName
	}
	if r.Options != (schema.RouteOptions{}) {
		options, _ := json.Marshal(r.Options)
		text += " " + strings.NewReplacer(`"`, "", `\u0026`, "&").Replace(string(options))
	}

	return text
}

// routedTree returns a tree with a class, its proxy and the Service web.
func routedTree() map[string]string {
	return map[string]string{
		"cluster.yaml": strings.Replace(base, "overlay:", "ingress: {classes: [{name: poplin, default: true}]}, overlay:", 1),
		"web.yaml": `--- {apiVersion: v1, kind: Pod, metadata: {name: proxy, labels: {poplin/ingress-class: poplin}}, spec: {nodeName: a}}
--- {apiVersion: v1, kind: Service, metadata: {name: web}, spec: {selector: {poplin/ingress-class: poplin}, ports: [{port: 80}]}}
`,
	}
}

// site is an Ingress with one route.
type site struct{ name, annotations, host, path, service, spec string }

func (s site) String() string {
	return fmt.Sprintf(`--- {apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: %s, annotations: {%s}}, spec: {%s
  rules: [{host: %s, http: {paths: [{path: '%s', pathType: ImplementationSpecific,
    backend: {service: {name: %s, port: {number: 80}}}}]}}]}}
`, cmp.Or(s.name, "site"), s.annotations, s.spec, cmp.Or(s.host, "a.test"), cmp.Or(s.path, "/"), cmp.Or(s.service, "web"))
}

// onlyRoute parses a site, and returns its route and the warnings.
func onlyRoute(t *testing.T, s site) (*schema.Route, schema.Diagnostics) {
	t.Helper()
	tree := routedTree()
	tree["site.yaml"] = s.String()

	config, diagnostics := newParser(t).Parse(filesOf(tree))
	if config == nil || len(config.Routes) != 1 {
		t.Fatalf("%s: want one route: %v", s, diagnostics)
	}
	return config.Routes[0], diagnostics
}

const (
	nginx    = "nginx.ingress.kubernetes.io/"
	password = nginx + "auth-type: basic, " + nginx + "auth-secret: users"
)

func TestAnnotationsThatRefuse(t *testing.T) {
	for want, annotations := range map[string][]string{
		"a login": {
			nginx + "auth-signin: /x", nginx + `enable-global-auth: "true"`,
			"nginx.org/basic-auth-secret: x", "nginx.com/jwt-key: x", "haproxy-ingress.github.io/oauth: x", "example.com/forward-auth: x",
			"alb.ingress.kubernetes.io/auth-type: oidc", "ingress.kubernetes.io/auth-type: basic", "auth: basic",
		},
		"client certificates": {
			nginx + "auth-tls-secret: x", "haproxy.org/client-ca: x", "traefik.ingress.kubernetes.io/router.tls.options: x",
		},
		"another proxy": {
			nginx + "configuration-snippet: deny all;", nginx + "server-snippet: x", "konghq.com/plugins: x",
			"traefik.ingress.kubernetes.io/router.middlewares: x",
		},
		"a firewall or a rate limit": {
			nginx + `limit-connections: "5"`, nginx + `enable-modsecurity: "true"`, "alb.ingress.kubernetes.io/wafv2-acl-arn: x",
		},
		"selects the network": {"traefik.ingress.kubernetes.io/router.entrypoints: lan", "alb.ingress.kubernetes.io/scheme: internal"},
		"seems to restrict": {
			nginx + "whitelist-source-ranges: 10.0.0.0/8", "nginx.ingres.kubernetes.io/whitelist-source-range: 10.0.0.0/8",
			"whitelist-source-range: 10.0.0.0/8", "alb.ingress.kubernetes.io/inbound-cidrs: 10.0.0.0/8",
			"poplin.io/source-ranges: 10.0.0.0/8", "poplin/source-range: 10.0.0.0/8", nginx + "limit-whitelist: 10.0.0.0/8",
		},
		"has no range": {`poplin/source-ranges: ""`, `poplin/source-ranges: " , "`, nginx + "allowlist-source-range: null"},
		"is not a range": {
			`poplin/source-ranges: "10.0.0.0/8, 10.0.0.256"`, nginx + "denylist-source-range: all", "haproxy.org/allow-list: patterns/ips",
		},
		"differs from another": {"poplin/source-ranges: 10.0.0.0/8, haproxy.org/whitelist: 192.0.2.0/24"},
		"forbids plain HTTP":   {`kubernetes.io/ingress.allow-http: "false"`, `traefik.ingress.kubernetes.io/router.tls: "true"`},
		"is no URL":            {nginx + "auth-url: x", nginx + "permanent-redirect: x", nginx + "rewrite-target: //x"},
		"basic":                {nginx + "auth-secret: x", nginx + "auth-type: null"},
		"in quotes":            {nginx + "limit-rps: 5", nginx + "use-regex: true"},
		"needs a password":     {"poplin/user-header: X-User"},
		"name of a header": {
			password + ", poplin/user-header: Host", password + ", poplin/user-header: cookie", password + `, poplin/user-header: ""`,
		},
		"lacks its prefix": {`limit-rps: "5"`},
		"demands all":      {nginx + "satisfy: any"},
		"rewrites paths":   {"ingress.kubernetes.io/rewrite-target: /x", `konghq.com/strip-path: "true"`},
		"is unknown": {
			nginx + `ssl-passthrough: "true"`, "ingress.pomerium.io/policy: x", nginx + "aut-url: x", nginx + "satisfi: x",
			nginx + "block-user-agents: x", nginx + "allowed-countries: x", nginx + `proxy-ssl-verify: "on"`, nginx + "whitlist-source: x",
			nginx + "whitelst: x", nginx + "office: 10.0.0.0/8", nginx + "require-group: x", "route.openshift.io/termination: passthrough",
			"networking.gke.io/v1beta1.FrontendConfig: x", "zalando.org/skipper-filter: x", "example.com/firewall: x",
		},
		"the body size":        {nginx + "proxy-body-size: lots", nginx + `proxy-body-size: "-1"`},
		"the backend protocol": {nginx + "backend-protocol: FCGI"},
		`must be "true" or`:    {nginx + "ssl-redirect: never"},
	} {
		for _, annotation := range annotations {
			route, diagnostics := onlyRoute(t, site{annotations: annotation})
			saysSo := func(d schema.Diagnostic) bool {
				return strings.Contains(d.Message, " is not served: ") && d.File == "site.yaml"
			}
			if !strings.Contains(route.Refusal, want) || !slices.ContainsFunc(diagnostics, saysSo) {
				t.Errorf("%s: refusal %q, want %q; %v", annotation, route.Refusal, want, diagnostics)
			}
		}
	}
}

func TestAnnotationsThatAreServed(t *testing.T) {
	for annotation, c := range map[string]struct{ effect, warning string }{
		"rewrite-target: /x":                                    {warning: "write " + nginx},
		"cert-manager.io/private-key-size: x":                   {},
		"external-dns.alpha.kubernetes.io/internal-hostname: x": {},
		"gethomepage.dev/widget.password: x":                    {},
		"meta.helm.sh/release-name: x":                          {},
		"example.com/author: x":                                 {},
		"description: x":                                        {},
		`kubernetes.io/tls-acme: "true"`:                        {warning: "only plain HTTP"},
		nginx + "proxy-buffer-size: 8k":                         {},
		nginx + `use-regex: "false"`:                            {},
		nginx + `proxy-body-size: "0"`:                          {},

		nginx + `proxy-read-timeout: "3600"`:  {effect: " timeouts {0s 0s 1h0m0s}"},
		nginx + `proxy-send-timeout: "5"`:     {effect: " timeouts {0s 5s 0s}"},
		"nginx.org/proxy-connect-timeout: 2m": {effect: " timeouts {2m0s 0s 0s}"},
		nginx + "proxy-read-timeout: long":    {warning: "not a number of seconds"},
		"haproxy.org/timeout-queue: 5s":       {warning: "has no effect"},
		nginx + "affinity: cookie":            {},
		nginx + "affinity: ip":                {warning: "has no effect"},
		nginx + "session-cookie-name: route":  {warning: "it needs affinity"},
		nginx + `hsts: "true"`:                {warning: "has no effect"},
		nginx + `enable-cors: "true"`:         {},
		`haproxy.org/enable-cors: "true"`:     {warning: "write " + nginx + "enable-cors"},

		"traefik.ingress.k8s.io/router.entrypoints: websecure":                         {warning: "only plain HTTP"},
		`traefik.ingress.kubernetes.io/router.entrypoints: "http,https"`:               {},
		nginx + `priority: "10"`:                                                       {},
		nginx + "auth-signin-redirect-param: back":                                     {warning: "it needs auth-url"},
		nginx + "auth-cache-key: $remote_user":                                         {},
		nginx + "enable-brotli: x":                                                     {warning: "does not know it"},
		nginx + "custom-headers: default/headers":                                      {warning: "has no effect"},
		nginx + `limit-connections: "0"`:                                               {},
		nginx + "enable-modsecurity: false":                                            {warning: "in quotes"},
		nginx + "proxy-read-timeout: 60":                                               {" timeouts {0s 0s 1m0s}", "in quotes"},
		"gethomepage.dev/weight: 10":                                                   {warning: "in quotes"},
		"gethomepage.dev/widget.fields: [a, b]":                                        {warning: "must be a string"},
		"example.com/revision: 3":                                                      {warning: "in quotes"},
		nginx + `proxy-ssl-server-name: "on"`:                                          {warning: "has no effect"},
		nginx + `configuration-snippet: ""`:                                            {warning: "it is empty"},
		nginx + "enable-rewrite-log: true":                                             {warning: "in quotes"},
		nginx + "auth-keepalive: 10":                                                   {warning: "in quotes"},
		nginx + "proxy-body-size: 1Mi":                                                 {effect: " body 1048576"},
		nginx + `enable-cors: "true", ` + nginx + "cors-allow-origins: https://b.test": {warning: "is misspelled"},
		"route.openshift.io/termination: edge":                                         {},
		`konghq.com/strip-path: "false"`:                                               {},
		"web.poplin/open-paths: [/a, /b]":                                              {warning: "must be a string"},
		"web.poplin/open-path: /":                                                      {warning: "did you mean web.poplin/open-paths"},
		"web.poplin/open-paths: admin":                                                 {warning: "prefixes of the backend's paths"},
		nginx + "proxy-redirect-from: http://a/":                                       {warning: "it needs proxy-redirect-to"},
		nginx + "proxy-redirect-from: 'off'":                                           {},
		nginx + "cors-allow-origin: https://b.test":                                    {warning: "it needs enable-cors"},
		nginx + "app-root: $request_uri":                                               {warning: "a path below /"},
		nginx + "app-root: /$is_args$args":                                             {warning: "a path below /"},

		"poplin/source-ranges: 10.0.0.1/8":                              {" allow [10.0.0.0/8]", "has host bits"},
		`haproxy.org/allow-list: "2001:db8::1,"`:                        {effect: " allow [2001:db8::1/128]"},
		"haproxy.org/deny-list: 10.0.0.0/8":                             {effect: " deny [10.0.0.0/8]"},
		"traefik.ingress.kubernetes.io/whitelist-source-range: 1.2.3.4": {effect: " allow [1.2.3.4/32]"},
		"nginx.org/client-max-body-size: 1g":                            {effect: " body 1073741824"},
		nginx + `force-ssl-redirect: "true"`:                            {" redirect", "has no certificate"},
	} {
		route, diagnostics := onlyRoute(t, site{annotations: annotation})
		if got, want := routeEffect(route), "http default/web:80"+c.effect; got != want {
			t.Errorf("%s: %q, want %q", annotation, got, want)
		}
		if (len(diagnostics) > 0) != (c.warning != "") || !strings.Contains(fmt.Sprint(diagnostics), c.warning) {
			t.Errorf("%s: %v, want the warning %q", annotation, diagnostics, c.warning)
		}
	}

	route, _ := onlyRoute(t, site{annotations: `kubernetes.io/ingress.allow-http: "false"`, spec: "tls: [{secretName: a}],"})
	if route.Refusal != "" || !route.Redirect {
		t.Errorf("allow-http with a redirect: %+v", route)
	}
}

// A refused pattern with a restriction must take all the requests that it matches.
func TestRestrictedPatternsAreBlocked(t *testing.T) {
	for pattern, want := range map[string]string{
		"/admin(/|$)(.*)": "/admin", "^/admin/.*": "/admin", "/admin/*": "/admin", "/admin$": "/admin", "/admin(/.*)?": "/admin",
		"/api/v[12]/users": "/api", "/a/b/(x|y)": "/a/b", "/a/b/?": "/a/b", "/a/b/?c": "/a", "/a/b/*c": "/a", "/v1.0/admin/*": "/",
		"/admin.*": "/", "/a/b|/c": "/", "/(a|b)": "/", `.*\.php`: "/", "(?i)/admin": "/",
	} {
		route, _ := onlyRoute(t, site{path: pattern, annotations: "poplin/source-ranges: 10.0.0.0/8"})
		if route.Refusal == "" || route.Match != schema.MatchPrefix || route.Path != want {
			t.Errorf("%s: %+v, want a refusal of %s", pattern, route, want)
		}
	}
}

// TestRoutesAfterUpdates compares a parser that follows random changes with a new one.
func TestRoutesAfterUpdates(t *testing.T) {
	g := generator{rand.New(rand.NewPCG(1, 2))}
	tree, p := routedTree(), newParser(t)
	before := &schema.Config{}

	for step := range 100 {
		g.changeRoutes(tree)
		got, gotDiagnostics := p.Parse(filesOf(tree))
		want, wantDiagnostics := newParser(t).Parse(filesOf(tree))

		if got == nil || !slices.Equal(wantDiagnostics, gotDiagnostics) || !reflect.DeepEqual(want, got) {
			diff := gocmp.Diff(wantDiagnostics, gotDiagnostics) + diffConfigs(want, got)
			t.Fatalf("step %d: %v (-fresh +updated):\n%s", step, gotDiagnostics, diff)
		}

		isSame := reflect.DeepEqual(before.Routes, got.Routes)
		if got.Cluster == before.Cluster && (isSame && len(got.Routes) > 0 && &before.Routes[0] != &got.Routes[0] ||
			!keeps(before.Certificates, got.Certificates) || !keeps(before.Ingresses, got.Ingresses)) {
			t.Fatalf("step %d: an unchanged list is another slice", step)
		}
		before = got
	}
}

func (g generator) changeRoutes(tree map[string]string) {
	i := g.IntN(6)
	name := fmt.Sprint("s", i)

	switch g.IntN(12) {
	case 0:
		tree["cluster.yaml"] = g.one(routedTree()["cluster.yaml"], routedTree()["cluster.yaml"], routedTree()["cluster.yaml"], base)
		tree["cluster.yaml"] = strings.Replace(tree["cluster.yaml"], "overlay:", g.one("", "networkPolicy: enforce, ")+"overlay:", 1)
	case 1:
		delete(tree, g.one("site-", "service-", "proxy-")+name+".yaml")
	case 2, 3:
		tree["service-"+name+".yaml"] = fmt.Sprintf("{apiVersion: v1, kind: Service, metadata: {name: %s}, spec: {ports: [{port: %s}]}}",
			name, g.one("80", "81"))
	case 4:
		tree["proxy-"+name+".yaml"] = fmt.Sprintf("{apiVersion: v1, kind: Pod, metadata: {name: %s, labels: {poplin/ingress-class: %s}}, "+
			"spec: {nodeName: %[1]s}}", name, g.one("poplin", "other"))
	default:
		tree["site-"+name+".yaml"] = site{
			name: g.one(name, name, "s0"), host: g.one("a.test", "b.test"), path: g.one("/", "/a", "/a/*"),
			service:     g.one("web", "s1", "s2"),
			annotations: g.one("", "", "poplin/source-ranges: 10.0.0.0/8", nginx+"auth-url: x"),
			spec:        g.one("", "", "tls: [{secretName: "+name+"}],", "ingressClassName: other,", "unknown: 1,"),
		}.String()
	}
}

func TestWinnerDoesNotDependOnFiles(t *testing.T) {
	for _, order := range [][]string{{"a", "b"}, {"b", "a"}} {
		tree := routedTree()
		tree["1.yaml"] = site{name: order[0]}.String()
		tree["2.yaml"] = site{name: order[1]}.String()

		if config, _ := newParser(t).Parse(filesOf(tree)); len(config.Routes) != 1 || config.Routes[0].Document.Name != "a" {
			t.Errorf("files %v: %s", order, routesText(config))
		}
	}
}

func TestFaultyCopyWinsOnlyIfItRestricts(t *testing.T) {
	for annotations, winner := range map[string]string{"": "b", "poplin/source-ranges: 10.0.0.0/8": "a"} {
		tree := routedTree()
		tree["sites.yaml"] = site{name: "a", service: "missing", annotations: annotations}.String() + site{name: "b"}.String()

		if config, _ := newParser(t).Parse(filesOf(tree)); len(config.Routes) != 1 || config.Routes[0].Document.Name != winner {
			t.Errorf("with the annotations %q: %s", annotations, routesText(config))
		}
	}
}

func TestWarningsAboutUnreachableSites(t *testing.T) {
	const proxy = "--- {apiVersion: v1, kind: Pod, metadata: {name: b, labels: {poplin/ingress-class: poplin}, namespace: edge}, " +
		"spec: {nodeName: b, containers: [{ports: [%s]}]}}\n"
	const http, https = "{containerPort: 80, hostPort: 80}", "{containerPort: 443, hostPort: 443}"

	for _, c := range []struct{ ports, tlsHost, want string }{
		{http + "," + https, "a.test", ""},
		{http + "," + https, "'*.test'", ""},
		{http + "," + https, "b.test", "no rule has the host b.test, and tls lacks a.test"},
		{http, "a.test", "no visitor reaches port 443"},
		{"", "a.test", "no visitor reaches this proxy"},
	} {
		tree := routedTree()
		tree["site.yaml"] = fmt.Sprintf(proxy, c.ports) + site{spec: "tls: [{secretName: s, hosts: [" + c.tlsHost + "]}],"}.String()

		_, diagnostics := newParser(t).Parse(filesOf(tree))
		if got := fmt.Sprint(diagnostics); (len(diagnostics) == 0) != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%+v: %s", c, got)
		}
	}
}

// BenchmarkRoutes changes one of 1,000 Ingresses.
func BenchmarkRoutes(b *testing.B) {
	tree := routedTree()
	for i := range 1000 {
		name := fmt.Sprint("s", i)
		tree[name+".yaml"] = site{name: name, host: name + ".test", spec: "tls: [{secretName: a}],"}.String()
	}

	files := slices.SortedFunc(slices.Values(filesOf(tree)), func(a, b schema.File) int { return cmp.Compare(a.Path, b.Path) })
	p := newParser(b)
	p.Parse(files)

	for i := 0; b.Loop(); i++ {
		files[1].Content = []byte(site{name: "s0", path: fmt.Sprint("/", i)}.String())
		p.Parse(files)
	}
}

func TestLargeIngressIsRefused(t *testing.T) {
	route, _ := onlyRoute(t, site{path: "/a/" + strings.Repeat("b", 2000)})
	if route.Path != "/a" || !strings.Contains(route.Refusal, "the limit is 1024") {
		t.Errorf("a long path: %+v", route)
	}

	var ranges, hosts []string
	for i := range 1001 {
		ranges = append(ranges, fmt.Sprintf("10.%d.%d.1", i/256, i%256))
		hosts = append(hosts, fmt.Sprintf("{host: h%d.test}", i))
	}
	route, _ = onlyRoute(t, site{annotations: fmt.Sprintf("poplin/source-ranges: %q", strings.Join(ranges, ","))})
	if !strings.Contains(route.Refusal, "more than 1000 ranges") {
		t.Errorf("many ranges: %+v", route)
	}

	tree := routedTree()
	tree["site.yaml"] = fmt.Sprintf(`{apiVersion: networking.k8s.io/v1, kind: Ingress,
  metadata: {name: a, annotations: {poplin/source-ranges: %q}},
  spec: {defaultBackend: {service: {name: web, port: {number: 80}}}, rules: [%s]}}`,
		strings.Join(ranges[:200], ","), strings.Join(hosts, ","))

	config, _ := newParser(t).Parse(filesOf(tree))
	if len(config.Routes) != 1002 || slices.ContainsFunc(config.Routes, func(r *schema.Route) bool { return r.Refusal == "" }) {
		t.Errorf("many routes with ranges: %d routes, the first is %+v", len(config.Routes), config.Routes[0])
	}
}

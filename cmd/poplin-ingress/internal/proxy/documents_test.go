package proxy

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/parser"
)

// rule is an Ingress with one path. Annotations have the form "NAME: VALUE", without the prefix of ingress-nginx.
// The name "pathType" sets that field.
type rule struct {
	host, path, service string
	annotations         []string
}

func toApp(host, path string, annotations ...string) rule {
	return rule{host, path, "app", annotations}
}

const (
	withLogin = "auth-url: http://login.default.svc/verify"
	withRange = "allowlist-source-range: 192.0.2.0/24"

	withPassword = "auth-secret: users"
	asAnn        = "Authorization: Basic YW5uOnNlc2FtZQ==" // ann:sesame
	annsHash     = "$2a$04$bgBzAf5.0yKD74m6qy0iYuRSBZg0yhmdOFntfWC8OVgIEU6EXiH1G"
)

// parsedTable returns the table for some rules, after its way through JSON. Each Service has one endpoint.
func parsedTable(t testing.TB, services map[string]*testEndpoint, rules ...rule) *ingress.Table {
	t.Helper()
	table, _ := parsedTableAndWarnings(t, services, rules...)
	return table
}

func parsedTableAndWarnings(t testing.TB, services map[string]*testEndpoint, rules ...rule) (*ingress.Table, schema.Diagnostics) {
	t.Helper()
	table := &ingress.Table{Backends: map[string][]ingress.Endpoint{}, Identities: map[string][]string{}}
	table.Restricted = map[string]bool{}
	table.Passwords = map[string]map[string]string{"default/users": {"ann": annsHash}}
	text := `{apiVersion: poplin/v1alpha1, kind: Cluster, metadata: {name: test},
 spec: {podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16], ingress: {classes: [{name: poplin, default: true}]}}}`

	for name, e := range services {
		text += fmt.Sprintf("\n---\n{apiVersion: v1, kind: Service, metadata: {name: %s}, spec: {ports: [{port: 80}]}}", name)
		table.Backends["default/"+name+":80"] = []ingress.Endpoint{e.Endpoint}
	}

	for i, r := range rules {
		annotations, pathType := "", "Prefix"
		for _, a := range r.annotations {
			switch name, value, _ := strings.Cut(a, ": "); {
			case name == "pathType":
				pathType = value
			case strings.Contains(name, "/"):
				annotations += fmt.Sprintf("%s: %q, ", name, value)
			default:
				annotations += fmt.Sprintf("nginx.ingress.kubernetes.io/%s: %q, ", name, value)
			}
		}
		if slices.Contains(r.annotations, withPassword) {
			annotations += "nginx.ingress.kubernetes.io/auth-type: basic"
		}
		text += fmt.Sprintf("\n---\n"+`{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: r%d, annotations: {%s}},
 spec: {rules: [{host: %q, http: {paths: [{path: %q, pathType: %s, backend: {service: {name: %s, port: {number: 80}}}}]}}]}}`,
			i, annotations, r.host, r.path, pathType, r.service)
	}

	config, diagnostics := parser.New().Parse([]schema.File{{Path: "all.yaml", Content: []byte(text)}})
	if config == nil {
		t.Fatal(diagnostics)
	}

	table.Routes = lists.Map(config.Routes, ingress.NewRoute)
	for _, r := range config.Routes {
		if r.Refusal != "" {
			t.Fatalf("%s is refused: %s", r.URL(), r.Refusal)
		}
		if r.IsRestricted() {
			table.Restricted[r.Application] = true
		}
		if r.Options.HasLogin() {
			table.Identities[r.Application] = append(table.Identities[r.Application], ingress.IdentityHeaders(r.Options)...)
		}
	}

	encoded, err := json.Marshal(table)
	must(t, err)
	table = new(ingress.Table)
	must(t, json.Unmarshal(encoded, table))
	return table, diagnostics
}

// usualServices starts the Services app and other, which echo, and login.
func usualServices(t *testing.T) map[string]*testEndpoint {
	return map[string]*testEndpoint{
		"app": startEndpoint(t, echo("app")), "other": startEndpoint(t, echo("other")), "login": startEndpoint(t, checkSession),
	}
}

// expectAnswers sends GET for each "HOST/PATH". The result is what the endpoint has seen, or the status and any Location.
func (p *testProxy) expectAnswers(want map[string]string, headers ...string) {
	p.t.Helper()
	for url, result := range want {
		host, path, _ := strings.Cut(url, "/")
		r := p.ask("GET /"+path, host, headers...)

		got := strings.TrimSpace(fmt.Sprint(r.StatusCode, " ", r.Header.Get("Location")))
		if r.seen.Target != "" {
			got = r.seen.Host + r.seen.Target
		}
		equal(p.t, url, got, result)
	}
}

package proxy

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
)

const (
	withCORS     = "enable-cors: true"
	withOrigins  = "cors-allow-origin: https://App.test:443/, https://*.apps.test:8443"
	forPreflight = "Access-Control-Request-Method: PUT"
)

func corsOf(r reply) string {
	origin := strings.Join(r.Header.Values(allowOriginHeader), ",")
	return strings.TrimSpace(fmt.Sprint(r.StatusCode, " ", origin, " ", r.Header.Get("Access-Control-Allow-Credentials")))
}

func TestCORS(t *testing.T) {
	t.Parallel()
	services := usualServices(t)
	services["own"] = startEndpoint(t, func(w http.ResponseWriter, _ *http.Request) { w.Header().Set(allowOriginHeader, "https://own.test") })

	p := startProxy(t, parsedTable(t, services,
		toApp("all", "/", withCORS, openPaths+"/"), toApp("password", "/", withCORS, withOrigins, withPassword),
		toApp("login", "/", withCORS, withOrigins, withLogin, "cors-allow-credentials: false"),
		toApp("far", "/", withCORS, withOrigins, withRange), toApp("mistake", "/", withCORS, "cors-allow-origin: app.test", openPaths+"/"),
		rule{"own", "/", "own", []string{withCORS}}, rule{"listed", "/", "own", []string{withCORS, withOrigins}}))

	for _, c := range []struct{ host, origin, preflight, get string }{
		{"all", "https://b.test", "204 *", "200 *"},
		{"password", "https://app.test", "204 https://app.test true", "401 https://app.test true"},
		{"password", "https://a.apps.test:8443", "204 https://a.apps.test:8443 true", "401 https://a.apps.test:8443 true"},
		{"password", "https://a.b.apps.test:8443", "401", "401"},
		{"password", "https://a.apps.test", "401", "401"},
		{"password", "https://app.test.b.test", "401", "401"},
		{"password", "http://app.test", "401", "401"},
		{"password", "null", "401", "401"},
		{"login", "https://app.test", "204 https://app.test", "401 https://app.test"},
		{"far", "https://app.test", "403 https://app.test true", "403 https://app.test true"},
		{"mistake", "https://app.test", "200", "200"},
		{"own", "https://app.test", "200 https://own.test", "200 https://own.test"},
		{"listed", "https://app.test", "204 https://app.test true", "200 https://app.test true"},
	} {
		equal(t, "preflight of "+c.origin+" at "+c.host, corsOf(p.ask("OPTIONS /", c.host, "Origin: "+c.origin, forPreflight)), c.preflight)
		equal(t, "GET of "+c.origin+" at "+c.host, corsOf(p.ask("GET /", c.host, "Origin: "+c.origin)), c.get)
	}

	preflight := p.ask("OPTIONS /", "password", "Origin: https://app.test", forPreflight)
	equal(t, "methods", preflight.Header.Get("Access-Control-Allow-Methods"), "GET, PUT, POST, DELETE, PATCH, OPTIONS")
	equal(t, "headers", strings.Contains(preflight.Header.Get("Access-Control-Allow-Headers"), "Authorization"), true)

	equal(t, "OPTIONS of WebDAV", p.ask("OPTIONS /", "password", "Origin: https://app.test").StatusCode, 401)
	equal(t, "OPTIONS with the password", p.ask("OPTIONS /", "password", asAnn).seen.Endpoint, "app")
	equal(t, "Vary without an origin", p.ask("GET /", "password", asAnn).Header.Get("Vary"), "Origin")
}

func TestCORSOpensNoRestrictedPath(t *testing.T) {
	t.Parallel()
	const near = "allowlist-source-range: 127.0.0.1"
	table, warnings := parsedTableAndWarnings(t, usualServices(t),
		toApp("password", "/", withCORS, withPassword), toApp("near", "/", withCORS, near, "cors-allow-origin: https://a.test, *"),
		toApp("open", "/", withCORS, openPaths+"/"), toApp("open", "/admin", near))
	p := startProxy(t, table)

	equal(t, "warnings", strings.Count(fmt.Sprint(warnings), "needs explicit origins"), 2)
	equal(t, "preflight", corsOf(p.ask("OPTIONS /", "password", "Origin: https://b.test", forPreflight)), "401")
	for url, want := range map[string]string{"password/": "200", "near/": "200", "open/": "200 *", "open/ADMIN": "200"} {
		host, path, _ := strings.Cut(url, "/")
		equal(t, url, corsOf(p.ask("GET /"+path, host, "Origin: https://b.test", asAnn)), want)
	}
}

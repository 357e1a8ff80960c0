package proxy

import (
	"net/url"
	"testing"
)

func TestRewrites(t *testing.T) {
	t.Parallel()
	p := startProxy(t, parsedTable(t, usualServices(t),
		toApp("strip", "/app(/|$)(.*)", "rewrite-target: /$2", "x-forwarded-prefix: /app"),
		toApp("same", "/", "rewrite-target: /"),
		toApp("fixed", "/old", "rewrite-target: /new?"),
		toApp("query", "/user/(.*)", "rewrite-target: /index.php?user=$1"),
		toApp("files", "/static(.*)", "rewrite-target: /public/$1"),
		toApp("regex", "/v[0-9]+/", "use-regex: true"),
		toApp("vhost", "/", "upstream-vhost: inner.test:8080"),
	))

	p.expectAnswers(map[string]string{
		"strip/app":                   "strip/",
		"strip/APP/x/?a=%2F&b":        "strip/x/?a=%2F&b",
		"strip/%61pp/a%2Fb%3F%25%0A":  "strip/a%2Fb%3F%25%0A",
		"strip/app/%C3%A4%FF":         "strip/%C3%A4%FF",
		"strip/x/../app//y":           "strip/y",
		"strip/apple":                 "404",
		"same/a//b":                   "same/a//b",
		"fixed/old/x?a":               "fixed/new",
		"query/user/a&admin=1?b=2":    "query/index.php?user=a%26admin%3D1&b=2",
		"files/static/a..b":           "files/public/a..b",
		"files/static../secret":       "400",
		"files/static%2e%2E%2Fsecret": "400",
		"files/static..;/secret":      "400",
		"regex/V12/a":                 "regex/V12/a",
		"regex/x/v1/":                 "404",
		"vhost/a":                     "inner.test:8080/a",
	})
	equal(t, "X-Forwarded-Prefix", p.ask("GET /app", "strip").seen.Header.Get("X-Forwarded-Prefix"), "/app")
	equal(t, "X-Forwarded-Host", p.ask("GET /", "vhost").seen.Header.Get("X-Forwarded-Host"), "vhost")

	routes := &p.state.Load().routes
	equal(t, "probed path", routes.find("strip", "/app").probedTarget(url.URL{Path: "/app"}).Path, "/")
	equal(t, "probes avoid a fixed target", routes.find("fixed", "/old").watched.HidesRoot(), true)
}

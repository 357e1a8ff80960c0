package proxy

import (
	"net/http"
	"net/url"
	"testing"
)

func TestRedirectsOfBackends(t *testing.T) {
	t.Parallel()
	services := map[string]*testEndpoint{"app": startEndpoint(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Location", r.FormValue("to"))
		w.Header().Set("Refresh", "5; URL="+r.FormValue("to"))
		w.WriteHeader(http.StatusFound)
	})}
	replacing := func(host, from, to string) rule {
		return toApp(host, "/", "proxy-redirect-from: "+from, "proxy-redirect-to: "+to)
	}

	table := parsedTable(t, services, replacing("port", "http://$host:8080/", "$scheme://$host/"), replacing("path", "/", "/wiki/"),
		replacing("root", "http://app", "/"), replacing("pattern", `~*^http://([^:]+):\d+(/.*)$`, "https://$1$2"),
		replacing("mistake", "~(", "/"), toApp("tls", "/", "force-ssl-redirect: true"), toApp("tls", "/plain"))
	table.TrustedProxies = prefixes("127.0.0.1/32")
	p := startProxy(t, table)

	for _, c := range []struct{ host, from, want string }{
		{"port", "http://port:8080/docs/?a=b", "https://port/docs/?a=b"},
		{"port", "http://other:8080/", "http://other:8080/"},
		{"path", "/login", "/wiki/login"},
		{"path", "https://sso.test/", "https://sso.test/"},
		{"root", "http://app//b.test/", "/b.test/"},
		{"pattern", "HTTP://a.test:81/b", "https://a.test/b"},
		{"pattern", "/b", "/b"},
		{"mistake", "/b", "/b"},
		{"tls", "http://tls/docs/", "https://tls/docs/"},
		{"tls", "http://tls", "https://tls"},
		{"tls", "http://tls:80/?a", "https://tls/?a"},
		{"tls", "http://tls/plain/", "http://tls/plain/"},
		{"tls", "http://tls.test/", "http://tls.test/"},
	} {
		header := p.ask("GET /?to="+url.QueryEscape(c.from), c.host, "X-Forwarded-Proto: https").Header
		equal(t, c.host+": "+c.from, header.Get("Location"), c.want)
		equal(t, "Refresh", header.Get("Refresh"), "5; URL="+c.want)
	}
}

func TestAppRootWithVariables(t *testing.T) {
	t.Parallel()
	p := startProxy(t, parsedTable(t, usualServices(t),
		toApp("a", "/", "app-root: /start$is_args$args"), toApp("b", "/", "app-root: /start$request_uri")))

	p.expectAnswers(map[string]string{"a/?x=1": "302 http://a/start?x=1", "a/": "302 http://a/start", "b/?x": "302 http://b/start/?x"})
}

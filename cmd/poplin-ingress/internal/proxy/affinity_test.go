package proxy

import (
	"fmt"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
)

const withAffinity = "affinity: cookie"

// visitor keeps the last cookie that it has got.
type visitor struct{ cookie string }

// visit returns the name of the endpoint that has answered.
func (v *visitor) visit(p *testProxy, path string) string {
	r := p.ask("GET "+path, "a", "Cookie: other=1; "+v.cookie)
	for _, c := range r.Cookies() {
		v.cookie = c.Name + "=" + c.Value
	}
	return r.seen.Endpoint
}

func startReplicas(t *testing.T, names ...string) (all []ingress.Endpoint) {
	for _, name := range names {
		all = append(all, startEndpoint(t, echo(name)).Endpoint)
	}
	return all
}

func TestVisitorStaysAtOneEndpoint(t *testing.T) {
	t.Parallel()
	services := usualServices(t)
	apps, others := startReplicas(t, "0", "1", "2", "3"), startReplicas(t, "x", "y")

	tableWith := func(endpoints ...ingress.Endpoint) *ingress.Table {
		table := parsedTable(t, services, toApp("a", "/", withAffinity), toApp("a", "/more", withAffinity),
			rule{"a", "/api", "other", []string{withAffinity}})
		table.Backends["default/app:80"], table.Backends["default/other:80"] = endpoints, others
		return table
	}
	first, second := startProxy(t, tableWith(apps[:3]...)), startProxy(t, tableWith(apps[2], apps[1], apps[0], apps[3]))

	var ann, bob visitor
	equal(t, "the first visits", ann.visit(first, "/more")+bob.visit(first, "/")+ann.visit(first, "/api"), "01x")
	for range 4 {
		for _, p := range []*testProxy{first, second} {
			equal(t, "further visits", ann.visit(p, "/")+ann.visit(p, "/api")+ann.visit(p, "/more")+bob.visit(p, "/more"), "0x01")
		}
	}
	equal(t, "cookies for a visitor who stays", len(first.ask("GET /", "a", "Cookie: "+ann.cookie).Cookies()), 0)

	first.SetTable(tableWith(apps[1:3]...))
	moved := ann.visit(first, "/")
	first.SetTable(tableWith(apps...))
	for range 4 {
		equal(t, "visits after an endpoint was not ready", ann.visit(first, "/")+ann.visit(first, "/api"), moved+"x")
	}

	stranger := visitor{"INGRESSCOOKIE=127.0.0.1:1..%zz"}
	if stranger.visit(first, "/") == "" {
		t.Error("a visitor with an invalid cookie is not served")
	}
}

func TestVisitorLeavesAnEndpointThatRefuses(t *testing.T) {
	t.Parallel()
	listener := listen(t)
	table := parsedTable(t, usualServices(t), toApp("a", "/", withAffinity))
	closing := serveEndpoint(t, listener, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Connection", "close")
		echo("0")(w, r)
	})
	table.Backends["default/app:80"] = append([]ingress.Endpoint{closing.Endpoint}, startReplicas(t, "1", "2")...)
	p := startProxy(t, table)

	var ann visitor
	equal(t, "the first visits", ann.visit(p, "/")+ann.visit(p, "/"), "00")

	must(t, listener.Close())
	moved := ann.visit(p, "/")
	if moved != "1" && moved != "2" {
		t.Fatalf("the visitor gets to %q", moved)
	}
	equal(t, "further visits", ann.visit(p, "/")+ann.visit(p, "/"), moved+moved)
}

func TestAttributesOfTheAffinityCookie(t *testing.T) {
	t.Parallel()
	services := usualServices(t)
	value := regexp.MustCompile(`=[0-9a-f]{12}[^;]*`)

	for _, c := range []struct {
		annotations []string
		want        string
	}{
		{[]string{withAffinity, "affinity-mode: persistent"}, "INGRESSCOOKIE; Path=/; HttpOnly"},
		{[]string{withAffinity, "session-cookie-name: a;b", "session-cookie-max-age: soon"}, "INGRESSCOOKIE; Path=/; HttpOnly"},
		{[]string{"haproxy.org/cookie-persistence: server"}, "server; Path=/; HttpOnly"},
		{[]string{"session-cookie-name: route"}, ""},
		{[]string{
			withAffinity, "session-cookie-name: route", "session-cookie-path: /shop", "session-cookie-domain: a.test",
			"session-cookie-expires: 60", "session-cookie-samesite: None", "session-cookie-secure: true",
		}, "route; Path=/shop; Domain=a.test; Max-Age=60; HttpOnly; Secure; SameSite=None"},
	} {
		p := startProxy(t, parsedTable(t, services, toApp("", "/", c.annotations...)))
		equal(t, fmt.Sprint(c.annotations), value.ReplaceAllString(p.ask("GET /", "a").Header.Get("Set-Cookie"), ""), c.want)
	}

	p := startProxy(t, parsedTable(t, services, toApp("", "/", withAffinity)))
	equal(t, "over HTTPS", value.ReplaceAllString(p.client("h2").do("GET", "/", nil).Header.Get("Set-Cookie"), ""),
		"INGRESSCOOKIE; Path=/; HttpOnly; Secure")
}

// Many Ingresses give the cookie the name of the application's own session.
func TestAffinityLeavesTheCookieOfTheApplication(t *testing.T) {
	t.Parallel()
	table := parsedTable(t, usualServices(t), toApp("a", "/", withAffinity, "session-cookie-name: JSESSIONID"))

	var replicas []ingress.Endpoint
	for _, name := range []string{"0", "1", "2"} {
		replicas = append(replicas, startEndpoint(t, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/login" {
				w.Header().Set("Set-Cookie", "JSESSIONID=session; Path=/")
			}
			echo(name)(w, r)
		}).Endpoint)
	}
	table.Backends["default/app:80"] = replicas
	p := startProxy(t, table)

	site := &url.URL{Scheme: "http", Host: "a", Path: "/"}
	for _, paths := range []string{"/login / / /", "/ /login / / /"} {
		jar, err := cookiejar.New(nil)
		must(t, err)

		var first, cookies string
		for i, path := range strings.Fields(paths) {
			cookies = ""
			for _, c := range jar.Cookies(site) {
				cookies += c.String() + "; "
			}

			r := p.ask("GET "+path, "a", "Cookie: "+cookies+"other=1")
			jar.SetCookies(site, r.Cookies())
			if i == 0 {
				first = r.seen.Endpoint
			}
			equal(t, "the endpoint for "+paths, r.seen.Endpoint, first)
		}
		equal(t, "the session is among "+cookies, strings.Contains(cookies, "JSESSIONID=session;"), true)
	}

	// An application may adopt any value as the ID of a new session.
	given := map[string]bool{}
	for range 6 {
		given[p.ask("GET /", "a").Header.Get("Set-Cookie")] = true
	}
	equal(t, "distinct cookies of six visitors", len(given), 6)
}

func TestWebsocketGetsAndFollowsTheAffinityCookie(t *testing.T) {
	t.Parallel()
	table := parsedTable(t, usualServices(t), toApp("a", "/", withAffinity))

	var replicas []ingress.Endpoint
	for _, name := range []string{"0", "1"} {
		replicas = append(replicas, startEndpoint(t, func(w http.ResponseWriter, _ *http.Request) {
			conn, _, err := http.NewResponseController(w).Hijack()
			if err == nil {
				fmt.Fprintf(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nReplica: %s\r\n\r\n", name)
				conn.Close()
			}
		}).Endpoint)
	}
	table.Backends["default/app:80"] = replicas
	p := startProxy(t, table)

	first := p.ask("GET /", "a", "Connection: Upgrade", "Upgrade: websocket")
	cookie, _, _ := strings.Cut(first.Header.Get("Set-Cookie"), ";")
	second := p.ask("GET /", "a", "Connection: Upgrade", "Upgrade: websocket", "Cookie: "+cookie)
	equal(t, "the replicas", first.Header.Get("Replica")+second.Header.Get("Replica"), "00")
}

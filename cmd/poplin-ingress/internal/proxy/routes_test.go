package proxy

import (
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"path"
	"regexp"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/cmd/poplin-ingress/internal/outage"
	"github.com/poplin-net/poplin/schema"
)

func TestMatchingOrder(t *testing.T) {
	t.Parallel()
	table := &ingress.Table{Backends: map[string][]ingress.Endpoint{}}
	for _, text := range []string{
		"a.test prefix /app", "a.test prefix /app/v2", "a.test exact /app/v2", "a.test exact /dir/", "a.test prefix /ü x",
		"a.test default ", "*.test prefix /app/v2/long", "*.test prefix /wild", "*.test default ", "root.test prefix /",
		" prefix /wild/long", " prefix /all", " default ",
	} {
		parts := strings.SplitN(text, " ", 3)
		table.Routes = append(table.Routes, ingress.Route{Host: parts[0], Match: schema.PathMatch(parts[1]), Path: parts[2], Backend: text})
		table.Backends[text] = []ingress.Endpoint{startEndpoint(t, echo(text)).Endpoint}
	}
	p := startProxy(t, table)

	for _, c := range []struct{ host, path, want string }{
		{"a.test", "/app", "a.test prefix /app"},
		{"a.test", "/app/", "a.test prefix /app"},
		{"a.test", "/app/v22?/app/v2", "a.test prefix /app"},
		{"A.Test.:8080", "/%61pp/x", "a.test prefix /app"},
		{"a.test", "/app/v2", "a.test exact /app/v2"},
		{"a.test", "/app/v2/", "a.test prefix /app/v2"},
		{"a.test", "/app/v2/long", "a.test prefix /app/v2"},
		{"a.test", "/dir/", "a.test exact /dir/"},
		{"a.test", "/%C3%BC%20x/y", "a.test prefix /ü x"},
		{"a.test", "/dir", "a.test default "},
		{"a.test", "/apple", "a.test default "},
		{"a.test", "/App", "a.test default "},
		{"a.test", "/wild/long", "*.test prefix /wild"},
		{"a.test", "/all", " prefix /all"},
		{"root.test", "/all", "root.test prefix /"},
		{"b.test", "/app", "*.test default "},
		{"x.b.test", "/wild", " default "},
		{"test", "/wild", " default "},
		{"[::1]:80", "/wild/long", " prefix /wild/long"},
	} {
		r := p.ask("GET "+c.path, c.host)
		equal(t, c.host+c.path, r.seen.Endpoint, c.want)
		equal(t, "Host", r.seen.Host, c.host)
	}
}

func TestAnswersOfTheProxy(t *testing.T) {
	t.Parallel()
	table := tableOf([]ingress.Route{
		{Host: "a.test", Match: schema.MatchPrefix, Path: "/"},
		{Host: "a.test", Match: schema.MatchPrefix, Path: "/login", Refused: true},
		{Host: "a.test", Match: schema.MatchPrefix, Path: "/empty", Backend: "none"},
		{Host: "tls.test", Match: schema.MatchPrefix, Path: "/", Redirect: true},
		{Host: "private.test", Match: schema.MatchPrefix, Path: "/", Redirect: true, Allow: prefixes("10.0.0.0/8")},
	}, startEndpoint(t, echo("web")).Endpoint)
	p := startProxy(t, table)

	for _, c := range []struct {
		start, host string
		want        int
	}{
		{"GET /", "b.test", 404},
		{"GET /login/x", "a.test", 503},
		{"GET /empty", "a.test", 503},
		{"POST /", "tls.test", 308},
		{"GET /", "private.test", 403},
		{"CONNECT " + table.Backends[""][0].Address.String(), "a.test", 405},
		{"GET http://" + table.Backends[""][0].Address.String() + "/", "a.test", 404},
		{"GET http://private.test", "a.test", 403},
		{"GET http:login", "a.test", 400},
		{"GET *", "a.test", 400},
		{"GET /a%00", "a.test", 400},
		{"GET /" + strings.Repeat("a", maxPath), "a.test", 414},
		{"GET /", "a.test:80:80", 400},
		{"GET /", "a.test:x", 400},
		{"GET /", "a.test..", 400},
		{"GET /", "*.test", 400},
		{"GET /", "b.test,a.test", 400},
	} {
		equal(t, c.start+" "+c.host, p.ask(c.start, c.host).body, fmt.Sprintln(c.want, http.StatusText(c.want)))
	}

	equal(t, "Location", p.ask("GET //a/../b%2Fc?x=%zz;y", "TLS.test:8080").Header.Get("Location"), "https://tls.test//a/../b%2Fc?x=%zz;y")
	equal(t, "absolute form", p.ask("GET http://user:secret@a.test/x", "b.test").seen.Target, "/x")
	for _, host := range []string{"private.test", "tls.test", "b.test"} {
		equal(t, "challenge for "+host, p.ask("GET "+challengePath, host).body, "proof")
	}

	p.SetTable(tableOf([]ingress.Route{{Match: schema.MatchDefault, Redirect: true}}, table.Backends[""]...))
	equal(t, "redirect of h2c", p.client("h2c").do("GET", "/", nil).StatusCode, 308)
	equal(t, "no redirect with TLS", p.client("h2").do("GET", "/", nil).seen.Header.Get("X-Forwarded-Proto"), "https")
}

var guardedRoutes = []ingress.Route{
	{Match: schema.MatchPrefix, Path: "/"},
	{Match: schema.MatchPrefix, Path: "/admin", Refused: true},
	{Match: schema.MatchPrefix, Path: "/admin/public"},
	{Match: schema.MatchExact, Path: "/api/key", Refused: true},
	{Match: schema.MatchPrefix, Path: "/same", Document: "default/same"},
	{Match: schema.MatchPrefix, Path: "/small", MaxBody: 1},
	{Match: schema.MatchPrefix, Path: "/other", Backend: "other"},
	{Host: "b.test", Match: schema.MatchPrefix, Path: "/", Refused: true},
}

// pathCases have the target that the endpoint gets, or the status of the proxy's answer.
var pathCases = map[string]string{
	"/a/./b//c/../d/":             "/a/./b//c/../d/",
	"/a/b/..":                     "/a/b/..",
	"/../../x":                    "/x",
	"/admin/%2E%2e/x":             "/x",
	"/a/.../..b/.c":               "/a/.../..b/.c",
	"/%41%c3%bc?a=/../b;c&%zz":    "/%41%c3%bc?a=/../b;c&%zz",
	"/x?":                         "/x?",
	"/api/group%2Fproject":        "/api/group%2Fproject",
	"/api/a%2fb/ü|":               "/api/a%2fb/ü|",
	"/go/https%3A%2F%2Fa.test%2F": "/go/https%3A%2F%2Fa.test%2F",
	"/files/a%2F..%2Fb":           "/files/a%2F..%2Fb",
	"/shop;jsessionid=1/cart":     "/shop;jsessionid=1/cart",
	`/a\b`:                        `/a\b`,
	"/admin/public/a%2Fb":         "/admin/public/a%2Fb",
	"/admin#":                     "/admin%23",
	"/%2561dmin":                  "/%2561dmin",

	"//bucket//key":        "//bucket//key",
	"/admin/public//a":     "/admin/public//a",
	"/same;jsessionid=1":   "/same;jsessionid=1",
	"/same%2Fa":            "/same%2Fa",
	"/other;a":             "400",
	"/small;a":             "400",
	"//b.test/x":           "/b.test/x",
	"//u@%42.test.:80/x":   "/u@%42.test.:80/x",
	`/\b.test/x`:           "/%5Cb.test/x",
	"/a%2f../../x":         "/x",
	"/;/../x":              "/x",
	`/..\x`:                "/..%5Cx",
	"//other":              "/other",
	"//x/admin":            "/x/admin",
	"/admin//public":       "/admin/public",
	"/api/key/.":           "/api/key/",
	"/admin\xa0":           "/admin%A0",
	`/a%5Cb\..\admin`:      "/a%5Cb%5C..%5Cadmin",
	"/x/../admin/%2e%2e/y": "/y",

	"//admin":                  "503",
	"/x/../admin":              "503",
	"/x/%2e%2E/%61dmin/":       "503",
	"/admin/public/.%2e/users": "503",
	"/api//./key":              "503",

	"/admin%2Fusers":                "400",
	"/%2fadmin":                     "400",
	"/x/..%2Fadmin":                 "400",
	"/x%2F%2e%2e/admin":             "400",
	`/admin\users`:                  "400",
	"/x/..%5cadmin":                 "400",
	"/admin;x/users":                "400",
	"/admin%3Bx":                    "400",
	"/;x/admin":                     "400",
	"/x/..;/admin":                  "400",
	"/admin/public/..;/users":       "400",
	"/api;a%2Fb/key":                "400",
	"/api%2Fkey":                    "400",
	"/x%2F%2F..%2Fadmin":            "400",
	"/x%2F..%2Fapi%2F%2F..%2Fkey;a": "400",
}

func TestPaths(t *testing.T) {
	t.Parallel()
	table := tableOf(guardedRoutes, startEndpoint(t, echo("web")).Endpoint)
	table.Backends["other"] = table.Backends[""]
	p := startProxy(t, table)

	for target, want := range pathCases {
		r := p.ask("GET "+target, "a.test")
		got := r.seen.Target
		if r.StatusCode != http.StatusOK {
			got = fmt.Sprint(r.StatusCode)
		}
		equal(t, target, got, want)
	}
}

var parameters = regexp.MustCompile(`;[^/]*`)

// readAsServer reads an escaped path as one of 32 kinds of servers would.
func readAsServer(escaped string, kind int) string {
	if kind&1 != 0 {
		escaped = parameters.ReplaceAllString(escaped, "")
	}
	if kind&2 != 0 {
		escaped = strings.NewReplacer("%2F", "%252F", "%2f", "%252f").Replace(escaped)
	}

	decoded, _ := url.PathUnescape(escaped)
	if kind&4 != 0 {
		decoded = strings.ReplaceAll(decoded, `\`, "/")
	}
	if kind&8 != 0 {
		decoded = parameters.ReplaceAllString(decoded, "")
	}
	if kind&16 == 0 {
		return decoded
	}

	if last := decoded[strings.LastIndex(decoded, "/")+1:]; last == "" || last == "." || last == ".." {
		return strings.TrimSuffix(path.Clean(decoded), "/") + "/"
	}
	return path.Clean(decoded)
}

// FuzzPaths checks that no server reads the path of a forwarded request as that of a refused route.
func FuzzPaths(f *testing.F) {
	for target := range pathCases {
		f.Add(target)
	}

	p := New(Options{Watcher: outage.NewWatcher(nil)})
	p.SetTable(tableOf(guardedRoutes))
	isBelow := func(path, prefix string) bool { return strings.HasPrefix(path+"/", prefix+"/") }

	f.Fuzz(func(t *testing.T, target string) {
		parsed, err := url.ParseRequestURI(target)
		if err != nil {
			return
		}
		x := &exchange{state: p.state.Load(), request: &http.Request{Method: "GET", Host: "a.test", URL: parsed}}
		if x.match() != 0 || x.route.Refused {
			return
		}

		sent, _, _ := strings.Cut(x.target().RequestURI(), "?")
		equal(t, "path that is sent", sent, x.forwarded)
		for kind := range 32 {
			if read := readAsServer(sent, kind); isBelow(read, "/admin") && !isBelow(read, "/admin/public") || read == "/api/key" {
				t.Fatalf("%q is forwarded as %q, which a server can read as %q", target, sent, read)
			}
		}
	})
}

var forgedHeaders = []string{
	"X-Forwarded-For: 10.9.9.9, 192.0.2.1", "X-Forwarded-For: 127.0.0.7", "X-Forwarded-Proto: https", "X-Forwarded-Host: b.test",
	"X-Forwarded-Port: 8443", "X-Forwarded-User: root", "X-Real-IP: 10.9.9.9", "Forwarded: for=192.0.2.1",
	"X_Forwarded_For: 10.9.9.9", "x-forwarded_ssl: on", "X_REAL_IP: 10.9.9.9", "Proxy: http://b.test",
	"X.Forwarded.For: 10.9.9.9", "X-Real~IP: 10.9.9.9",
	"Connection: X-Forwarded-For, X-Real-IP, X-Forwarded-Proto",
}

func TestForwardingHeaders(t *testing.T) {
	t.Parallel()
	web := startEndpoint(t, echo("web")).Endpoint
	p := startProxy(t, everything(web))

	untrusted := fmt.Sprint(http.Header{
		"X-Forwarded-For": {"127.0.0.1"}, "X-Forwarded-Proto": {"http"}, "X-Forwarded-Host": {"a.test"}, "X-Forwarded-Port": {"80"},
		"X-Real-Ip": {"127.0.0.1"},
	})
	equal(t, "untrusted", fmt.Sprint(p.ask("GET /", "a.test", forgedHeaders...).seen.Header), untrusted)

	table := everything(web)
	table.TrustedProxies = prefixes("127.0.0.0/8")
	table.Routes[0].Redirect = true
	p.SetTable(table)

	equal(t, "trusted", fmt.Sprint(p.ask("GET /", "a.test", forgedHeaders...).seen.Header), fmt.Sprint(http.Header{
		"X-Forwarded-For": {"10.9.9.9, 192.0.2.1, 127.0.0.7, 127.0.0.1"}, "X-Forwarded-Proto": {"https"}, "X-Forwarded-Host": {"b.test"},
		"X-Forwarded-Port": {"8443"}, "X-Real-Ip": {"192.0.2.1"}, "X-Forwarded-User": {"root"}, "Forwarded": {"for=192.0.2.1"},
	}))
	equal(t, "trusted without TLS", p.ask("GET /", "a.test", "X-Forwarded-Proto: http").StatusCode, 308)

	table = everything(web)
	table.TrustedProxies, table.Hidden = prefixes("127.0.0.0/8"), []netip.Addr{netip.MustParseAddr("127.0.0.1")}
	p.SetTable(table)
	equal(t, "hidden", fmt.Sprint(p.ask("GET /", "a.test", forgedHeaders...).seen.Header), untrusted)
}

func TestSourceRanges(t *testing.T) {
	t.Parallel()
	table := tableOf([]ingress.Route{
		{Match: schema.MatchPrefix, Path: "/open"},
		{Match: schema.MatchPrefix, Path: "/allow", Allow: prefixes("127.0.0.0/29", "10.0.0.0/8", "fd00::/8"), Deny: prefixes("127.0.0.3/32")},
		{Match: schema.MatchPrefix, Path: "/deny", Deny: prefixes("127.0.0.3/32", "192.0.2.0/24")},
	}, startEndpoint(t, echo("web")).Endpoint)
	table.TrustedProxies, table.Hidden = prefixes("127.0.0.4/31"), []netip.Addr{netip.MustParseAddr("127.0.0.5")}
	p := startProxy(t, table)

	for _, c := range []struct{ peer, forwardedFor, admitted string }{
		{"127.0.0.2", "192.0.2.1", "/open/allow/deny"},
		{"127.0.0.3", "10.0.0.1", "/open"},
		{"127.0.0.9", "10.0.0.1", "/open/deny"},
		{"127.0.0.5", "10.0.0.1", "/open"},
		{"127.0.0.4", "192.0.2.1, 10.0.0.1:4000, 127.0.0.4", "/open/allow/deny"},
		{"127.0.0.4", "[fd00::1]:4000", "/open/allow/deny"},
		{"127.0.0.4", "10.0.0.1, ::ffff:192.0.2.1", "/open"},
		{"127.0.0.4", "10.0.0.1, 127.0.0.5", "/open"},
		{"127.0.0.4", "10.0.0.1, unknown", "/open"},
		{"127.0.0.4", "10.0.0.1,", "/open"},
	} {
		conn, admitted := dialFrom(t, c.peer, p.plain), ""
		for _, path := range []string{"/open", "/allow", "/deny"} {
			conn.send("GET "+path, "a.test", "X-Forwarded-For: "+c.forwardedFor)
			if status := conn.reply().StatusCode; status != http.StatusForbidden {
				equal(t, "status", status, http.StatusOK)
				admitted += path
			}
		}
		equal(t, c.peer+" for "+c.forwardedFor, admitted, c.admitted)
	}
}

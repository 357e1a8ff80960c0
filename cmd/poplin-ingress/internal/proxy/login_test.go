package proxy

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"testing"
)

// checkSession is a login server. The cookie "session" is the name of a user, or the status to answer with.
func checkSession(w http.ResponseWriter, r *http.Request) {
	w.Header()["Set-Cookie"] = []string{"a=1", "b=2"}
	w.Header().Set("Location", "https://login.test/")

	session, err := r.Cookie("session")
	if err != nil {
		w.Header().Set("WWW-Authenticate", "Bearer")
		w.WriteHeader(http.StatusUnauthorized)
	} else if status, err := strconv.Atoi(session.Value); err == nil {
		w.WriteHeader(status)
	} else {
		w.Header().Set("X-User", session.Value)
		w.WriteHeader(http.StatusAccepted)
	}
}

func TestLoginVerdicts(t *testing.T) {
	t.Parallel()
	p := startProxy(t, parsedTable(t, usualServices(t),
		toApp("a", "/", withLogin),
		toApp("b", "/", withLogin, "auth-signin: https://$host/oauth2/start?rd=$escaped_request_uri"),
		toApp("c", "/", withLogin, "auth-signin: https://login.test?rm=$request_method"),
		toApp("", "/any", withLogin, "auth-signin: https://$host/start"),
	))

	p.expectAnswers(map[string]string{
		"a/":            "401",
		"b/x?y=1&z":     "302 https://b/oauth2/start?rd=%2Fx%3Fy%3D1%26z",
		"b//evil.test":  "302 https://b/oauth2/start?rd=%2Fevil.test",
		"c:81/x":        "302 https://login.test?rm=GET&rd=http://c:81%2Fx",
		"evil.test/any": "302 /start?rd=%2Fany",
	})
	for session, want := range map[string]string{
		"ann": "a/", "204": "a/", "403": "403", "302": "302 https://login.test/", "301": "503", "404": "503", "500": "503",
		"429": "429", "431": "431",
	} {
		p.expectAnswers(map[string]string{"a/": want}, "Cookie: session="+session)
	}

	equal(t, "challenge", p.ask("GET /", "a").Header.Get("WWW-Authenticate"), "Bearer")
	equal(t, "cookies of a refusal", len(p.ask("GET /", "b").Cookies()), 2)
	equal(t, "cookies of a page", len(p.ask("GET /", "b", "Cookie: session=ann").Cookies()), 2)
	equal(t, "answer to an ACME server", p.ask("GET "+challengePath, "a").body, "proof")
}

func TestLoginServerSeesWhatTheEndpointGets(t *testing.T) {
	t.Parallel()
	questions := make(chan *http.Request, 1)
	services := usualServices(t)
	services["login"] = startEndpoint(t, func(w http.ResponseWriter, r *http.Request) {
		questions <- r.Clone(context.Background())
		for err := error(nil); err == nil; { // a page without an end
			_, err = w.Write(make([]byte, bufferSize))
		}
	})

	p := startProxy(t, parsedTable(t, services, rule{"a", "/oauth2", "login", nil},
		toApp("a", "/", "auth-url: https://$host/oauth2/auth?group=staff&url=$request_uri", openPaths+"/",
			"auth-snippet: # a comment\nproxy_set_header X-Site \"at $http_host\";")))

	c := p.dial()
	c.send("POST /public/../admin?a&group=all", "A.", "Content-Length: 4", "Cookie: c=1", "X-Original-URL: /public",
		"X_Forwarded_Uri: /public", "X-Forwarded-For: 10.0.0.1", "X_Site: b", "Remote-User: root",
		"Forwarded: for=10.0.0.1", "X-Forwarded-Prefix: /public")
	c.write("body")

	got, q := c.reply().seen, receive(t, questions)
	equal(t, "request", got.Target+" "+got.Body, "/admin?a&group=all body")
	equal(t, "question", q.Method+" "+q.Host+q.RequestURI, "GET a/oauth2/auth?group=staff&url=/admin?a%26group=all")

	for name, want := range map[string]string{
		"X-Original-Url": "http://a/admin?a&group=all", "X-Original-Method": "POST", "X-Forwarded-For": "127.0.0.1", "Cookie": "c=1",
		"X-Site": "at a", "X_Site": "", "X_Forwarded_Uri": "", "Remote-User": "", "Content-Length": "",
		"Forwarded": "", "X-Forwarded-Prefix": "",
	} {
		equal(t, name, strings.Join(q.Header.Values(name), ","), want)
	}
	equal(t, "status of a path with two readings", p.ask("GET /public/..%2Fadmin", "a").StatusCode, 400)
}

// Some servers read an underscore as a hyphen.
func TestVisitorCannotDescribeItsRequestToTheLoginServer(t *testing.T) {
	t.Parallel()
	questions := make(chan http.Header, 1)
	services := usualServices(t)
	services["login"] = startEndpoint(t, func(_ http.ResponseWriter, r *http.Request) { questions <- r.Header.Clone() })
	p := startProxy(t, parsedTable(t, services, toApp("a", "/", withLogin, openPaths+"/")))

	for name := range loginHeaders {
		p.ask("GET /admin", "a", name+": forged", strings.ReplaceAll(name, "-", "_")+": forged")
		if got := fmt.Sprint(receive(t, questions)); strings.Contains(got, "forged") {
			t.Errorf("%s: the login server gets %s", name, got)
		}
	}
}

func TestOnlyBrowsersAreSentToTheSignInPage(t *testing.T) {
	t.Parallel()
	services := usualServices(t)
	services["basic"] = startEndpoint(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("WWW-Authenticate", `Basic realm="x"`)
		w.WriteHeader(http.StatusUnauthorized)
	})
	services["silent"] = startEndpoint(t, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusUnauthorized) })

	const signIn = "auth-signin: https://login.test/"
	p := startProxy(t, parsedTable(t, services, toApp("a", "/", withLogin, signIn), toApp("b", "/", "auth-url: http://basic/", signIn),
		toApp("c", "/", "auth-url: http://silent/", signIn)))

	for _, c := range []struct{ method, host, header, want string }{
		{"GET", "a", "Accept: */*", "302 "}, {"POST", "a", "Accept: text/html", "302 "}, {"GET", "b", "Accept: text/html,*/*", "302 "},
		{"PUT", "a", "Accept: */*", "401 Bearer"}, {"PROPFIND", "a", "Depth: 1", "401 Bearer"},
		{"GET", "a", "Authorization: Bearer old", "401 Bearer"}, {"GET", "b", "Accept: */*", `401 Basic realm="x"`},
		{"GET", "c", "User-Agent: git/2.39.5", `401 Basic realm="c"`}, {"PUT", "c", "User-Agent: Mozilla/5.0", "401 "},
	} {
		r := p.ask(c.method+" /", c.host, c.header)
		equal(t, fmt.Sprint(c), fmt.Sprint(r.StatusCode, " ", r.Header.Get("WWW-Authenticate")), c.want)
	}
}

func TestGRPCGetsNoSignInPage(t *testing.T) {
	t.Parallel()
	p := startProxy(t, parsedTable(t, usualServices(t), toApp("", "/", withLogin, "auth-signin: https://login.test/")))

	for _, kind := range []string{"application/grpc", "application/grpc+proto", "application/grpc-web-text"} {
		for _, cookie := range []string{"a=b", "session=302"} { // with the second, the login server itself redirects
			r := p.client("h2").do("POST", "/shop.Orders/List", nil, "Content-Type", kind, "Cookie", cookie)
			equal(t, kind+" with "+cookie, r.StatusCode, http.StatusUnauthorized)
		}
	}
}

func TestLoginServersGetNoConflictingHeaders(t *testing.T) {
	t.Parallel()
	questions := make(chan http.Header, 1)
	services := usualServices(t)
	services["login"] = startEndpoint(t, func(_ http.ResponseWriter, r *http.Request) { questions <- r.Header.Clone() })

	for path, want := range map[string]string{
		"/api/auth/nginx":                    ",,/x",
		"/api/auth/traefik":                  ",,/x",
		"/outpost.goauthentik.io/auth/nginx": "http://a/x,,/x",
		"/verify":                            "http://a/x,/x,/x",
	} {
		p := startProxy(t, parsedTable(t, services, toApp("a", "/", "auth-url: http://login"+path, openPaths+"/")))
		p.ask("GET /x", "a", "X-Original-URL: forged", "X-Original-URI: forged")

		got := receive(t, questions)
		equal(t, path, got.Get("X-Original-Url")+","+got.Get("X-Original-Uri")+","+got.Get("X-Forwarded-Uri"), want)
	}
}

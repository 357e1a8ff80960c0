package proxy

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
)

const apacheRefusal = "<h1>Bad Gateway</h1>\n<p>Destination URI refers to different scheme or port (https://hostname:443)"

func TestMoveGetsTheDestinationThatTheServerTakes(t *testing.T) {
	t.Parallel()
	var requests atomic.Int32
	taking := func(scheme string, refusal int) *testEndpoint {
		return startEndpoint(t, func(w http.ResponseWriter, r *http.Request) {
			requests.Add(1)
			if destination := r.Header.Get("Destination"); strings.HasPrefix(destination, scheme+"://"+r.Host+"/") {
				io.WriteString(w, destination)
			} else {
				w.WriteHeader(refusal)
				if scheme == "http" && refusal == http.StatusBadGateway {
					io.WriteString(w, apacheRefusal)
				}
			}
		})
	}

	services := map[string]*testEndpoint{"apache": taking("http", 502), "nginx": taking("http", 400), "radicale": taking("https", 502)}
	p := startProxy(t, parsedTable(t, services, rule{"a", "/", "apache", nil}, rule{"n", "/", "nginx", nil}, rule{"r", "/", "radicale", nil},
		rule{"x", "/dav/(.*)", "apache", []string{"rewrite-target: /files/$1", "upstream-vhost: inner"}}))

	for _, c := range []struct{ method, host, destination, want string }{
		{"MOVE", "a", "https://a/new%20name", "200 http://a/new%20name after 2"},
		{"COPY", "n", "https://n:443/new", "200 http://n/new after 2"},
		{"MOVE", "a", "/new", "200 http://a/new after 2"},
		{"MOVE", "r", "https://r/new", "200 https://r/new after 1"},
		{"MOVE", "x", "https://x/dav/new", "200 http://inner/files/new after 2"},
		{"MOVE", "a", "https://elsewhere/new", "502 " + apacheRefusal + " after 1"},
		{"DELETE", "a", "https://a/new", "502 " + apacheRefusal + " after 1"},
	} {
		r := p.ask(c.method+" /dav/old", c.host, "Destination: "+c.destination)
		equal(t, c.method+" to "+c.destination, fmt.Sprint(r.StatusCode, " ", r.body, " after ", requests.Swap(0)), c.want)
	}
}

// TestMoveThatMayHaveBegunIsNotRepeated has an endpoint that is a gateway itself, and loses its server during the request.
func TestMoveThatMayHaveBegunIsNotRepeated(t *testing.T) {
	t.Parallel()
	var requests atomic.Int32
	pages := map[string]string{"/empty": "", "/short": "Bad Gateway", "/long": strings.Repeat("The server has gone. ", 500)}
	gateway := startEndpoint(t, func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		page, ok := pages[r.URL.Path]
		if !ok {
			panic(http.ErrAbortHandler)
		}
		w.WriteHeader(http.StatusBadGateway)
		io.WriteString(w, page)
	})
	p := startProxy(t, parsedTable(t, map[string]*testEndpoint{"gateway": gateway}, rule{"a", "/", "gateway", nil}))

	for _, method := range []string{"MOVE ", "COPY "} {
		for _, path := range []string{"/empty", "/short", "/long", "/crash"} {
			r := p.ask(method+path, "a", "Destination: https://a/new", "Idempotency-Key: 1")
			equal(t, method+path, fmt.Sprint(r.StatusCode, " after ", requests.Swap(0)), "502 after 1")
			if page, ok := pages[path]; ok {
				equal(t, "the page of "+path, r.body, page)
			}
		}
	}
}

func TestRefusalOfMoveIsNotCompressed(t *testing.T) {
	t.Parallel()
	echo := startEndpoint(t, func(w http.ResponseWriter, r *http.Request) { io.WriteString(w, r.Header.Get("Accept-Encoding")) })
	p := startProxy(t, parsedTable(t, map[string]*testEndpoint{"echo": echo}, rule{"a", "/", "echo", nil}))

	equal(t, "Accept-Encoding", p.ask("MOVE /old", "a", "Destination: https://a/new", "Accept-Encoding: gzip").body, "identity")
}

func TestMoveWritesToNoRestrictedPath(t *testing.T) {
	t.Parallel()
	p := startProxy(t, parsedTable(t, usualServices(t), toApp("a", "/", openPaths+"/"), toApp("a", "/admin", withLogin),
		toApp("a", "/dav/(.*)", "rewrite-target: /$1", openPaths+"/"), toApp("b", "/", withPassword), toApp("b", "/drop"),
		toApp("c", "/pub", openPaths+"/pub"), rule{"d", "/pub", "other", nil}))

	for _, c := range []struct {
		host, path, destination string
		want                    int
	}{
		{"a", "/x", "http://a/y", 200}, {"a", "/x", "http://a/admin/y", 403}, {"a", "/x", "https://other/ADMIN/y", 403},
		{"a", "/x", "/y/../admin/y", 403}, {"a", "/x", "admin/y", 403}, {"a", "/x", "/%61dmin%2Fy", 403}, {"a", "/x", "/admin/%zz", 403},
		{"a", "/x", "//admin/y", 403}, {"a", "/x", "http://a?/admin/y", 403},
		{"c", "/pub/x", "http://c/pub/y%2Fz", 200}, {"c", "/pub/x", "http://c/admin/y", 403}, {"c", "/pub/x", "/pub/..%2Fadmin/y", 403},
		{"d", "/pub/x", "/elsewhere", 200},
		{"a", "/dav/x", "/dav/admin/y", 403}, {"a", "/dav/x", "/dav/y", 200},
		{"b", "/drop/x", "/drop/y", 200}, {"b", "/drop/x", "/y", 403}, {"b", "/x", "/drop/y", 200},
	} {
		for _, method := range []string{"MOVE ", "COPY "} {
			equal(t, method+c.path+" to "+c.destination, p.ask(method+c.path, c.host, "Destination: "+c.destination, asAnn).StatusCode, c.want)
		}
	}
}

func TestMethodsOnFolderReachNoRestrictedPath(t *testing.T) {
	t.Parallel()
	p := startProxy(t, parsedTable(t, usualServices(t), toApp("a", "/"), toApp("a", "/share/private", withLogin), toApp("www", "/"),
		toApp("open", "/", openPaths+"/"), toApp("x", "/dav/(.*)", "rewrite-target: /$1")))

	for _, c := range []struct {
		request, host, header string
		want                  int
	}{
		{"DELETE /share", "a", "Depth: 0", 403}, {"DELETE /SHARE/", "a", "Depth: infinity", 403}, {"DELETE /", "a", "A: b", 403},
		{"DELETE /share", "www", "A: b", 403}, {"DELETE /dav/share", "x", "A: b", 403},
		{"MOVE /share", "a", "Destination: /new", 403}, {"COPY /share", "a", "Destination: /new", 403},
		{"MOVE /old", "a", "Destination: /share", 403},
		{"PROPFIND /share", "a", "Depth: infinity", 403}, {"PROPFIND /share", "a", "A: b", 403},

		{"PROPFIND /share", "a", "Depth: 1", 200}, {"GET /share", "a", "A: b", 200}, {"MOVE /share/x", "a", "Destination: /share/y", 200},
		{"DELETE /share/file", "a", "A: b", 200}, {"DELETE /sha", "a", "A: b", 200}, {"DELETE /share", "open", "A: b", 200},
	} {
		equal(t, fmt.Sprint(c), p.ask(c.request, c.host, c.header).StatusCode, c.want)
	}
}

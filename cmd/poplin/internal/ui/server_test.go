package ui

import (
	"context"
	"encoding/json"
	"io/fs"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/api"
)

// socket stands for the daemon, and records the requests that reach it.
type socket struct {
	*httptest.Server
	mu       sync.Mutex
	requests []string
}

// newPage returns a page whose daemon answers each request with an empty object.
func newPage(t *testing.T, hosts ...string) (http.Handler, *socket) {
	s := &socket{}
	s.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.requests = append(s.requests, r.Method+" "+r.RequestURI)
		w.Write([]byte("{}"))
	}))
	t.Cleanup(s.Close)

	client := api.NewClientOver(func(context.Context) (net.Conn, error) { return net.Dial("tcp", s.Listener.Addr().String()) })
	t.Cleanup(client.Close)
	return Handler(client, hosts), s
}

func (s *socket) take() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	requests := s.requests
	s.requests = nil
	return requests
}

func send(h http.Handler, method, host, target string, header ...string) *httptest.ResponseRecorder {
	r := httptest.NewRequest(method, target, nil)
	r.Host = host
	for pair := range slices.Chunk(header, 2) {
		r.Header.Set(pair[0], pair[1])
	}

	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w
}

func TestHostHeader(t *testing.T) {
	page, daemon := newPage(t, "poplin.example.com")
	for host, allowed := range map[string]bool{
		"127.0.0.1:8288": true, "[::1]:9000": true, "[::1]": true, "192.0.2.1": true, "localhost:1": true, "LOCALHOST.": true,
		"poplin.example.com": true, "Poplin.Example.com:443": true,
		"": false, "example.com": false, "localhost.example.com": false, "127.0.0.1.example.com:8288": false,
		"a.poplin.example.com": false, "example.com:localhost": false,
	} {
		for _, path := range []string{"/", "/api/overview"} {
			if got := send(page, "GET", host, path).Code; (got == http.StatusOK) != allowed {
				t.Errorf("%s with the host %q: status %d", path, host, got)
			}
		}
		if requests := daemon.take(); !allowed && len(requests) > 0 {
			t.Errorf("the host %q reached the daemon: %v", host, requests)
		}
	}
}

func TestToken(t *testing.T) {
	open, daemon := newPage(t)
	page := RequireToken("SECRET", open)

	for _, target := range []string{
		"/", "/main.js", "/api/overview", "/api/overview?token=SECRET", "//api/overview", "/OTHER/api/overview", "/SECRE/api/overview",
		"/SECRETS/api/overview", "/secret/api/overview", "/SECRETapi/overview", "/x/../SECRET/api/overview",
	} {
		response := send(page, "GET", "localhost", target)
		if body := response.Body.String(); response.Code != http.StatusForbidden || !strings.Contains(body, "`poplin ui` has printed") {
			t.Errorf("%s: status %d, %s", target, response.Code, body)
		}
	}
	if requests := daemon.take(); len(requests) > 0 {
		t.Errorf("requests without the token reached the daemon: %v", requests)
	}

	for _, target := range []string{"/SECRET/", "/SECRET/main.js", "/SECRET/api/overview"} {
		response := send(page, "GET", "localhost", target)
		if h := response.Header(); response.Code != http.StatusOK || h.Get("Referrer-Policy") != "no-referrer" || h.Get("Set-Cookie") != "" {
			t.Errorf("%s: status %d, %v", target, response.Code, h)
		}
	}

	if got := send(page, "GET", "localhost", "/SECRET").Header().Get("Location"); got != "/SECRET/" {
		t.Errorf("the address without its last slash leads to %q", got)
	}
	if got := send(page, "GET", "localhost", "/SECRET/api/history", "Sec-Fetch-Site", "cross-site").Code; got != http.StatusForbidden {
		t.Errorf("another site with the token: status %d", got)
	}
}

func TestOtherSites(t *testing.T) {
	page, _ := newPage(t)
	for site, want := range map[string]int{"cross-site": 403, "same-site": 403, "same-origin": 200, "none": 200} {
		if got := send(page, "GET", "localhost", "/api/history", "Sec-Fetch-Site", site).Code; got != want {
			t.Errorf("a request from %s: status %d, want %d", site, got, want)
		}
	}

	if got := send(page, "GET", "localhost", "/", "Sec-Fetch-Site", "cross-site").Code; got != http.StatusOK {
		t.Errorf("a link from another site: status %d", got)
	}
}

// TestOtherSitesOverPlainHTTP has the requests to addresses for which browsers send no Sec-Fetch-Site.
func TestOtherSitesOverPlainHTTP(t *testing.T) {
	const browser = "Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0"
	page, _ := newPage(t)

	for name, c := range map[string]struct {
		header []string
		want   int
	}{
		"the page":                   {[]string{"User-Agent", browser, "Poplin-Page", "1"}, 200},
		"a fetch of another site":    {[]string{"Origin", "http://other.example"}, 403},
		"a sandboxed frame":          {[]string{"Origin", "null"}, 403},
		"a site on another port":     {[]string{"Referer", "http://192.0.2.1:8080/"}, 403},
		"an image without a referer": {[]string{"User-Agent", browser}, 403},
		"the own origin":             {[]string{"User-Agent", browser, "Origin", "http://192.0.2.1:8288"}, 200},
		"curl":                       {[]string{"User-Agent", "curl/8.14.1"}, 200},
		"PowerShell":                 {[]string{"User-Agent", "Mozilla/5.0 (Windows NT 10.0; en-US) PowerShell/7.5.0"}, 200},
	} {
		if got := send(page, "GET", "192.0.2.1:8288", "/api/history", c.header...).Code; got != c.want {
			t.Errorf("%s: status %d, want %d", name, got, c.want)
		}
	}

	preflight := send(page, "OPTIONS", "192.0.2.1:8288", "/api/history", "Origin", "http://other.example")
	if preflight.Code < 400 || preflight.Header().Get("Access-Control-Allow-Origin") != "" {
		t.Errorf("another site may send the page's header: status %d, %v", preflight.Code, preflight.Header())
	}
}

// TestRoutes checks what each request becomes. None changes anything, and only a trace waits for a round.
func TestRoutes(t *testing.T) {
	page, daemon := newPage(t)
	for request, want := range map[string]string{
		"GET /api/overview":                      "GET /v1/status?brief, GET /v1/alerts, GET /v1/services?limit=5, GET /v1/pods?limit=100",
		"GET /api/pods?limit=9999&node=a&other=": "GET /v1/pods?limit=100&node=a",
		"GET /api/services?offset=50&limit=50":   "GET /v1/services?limit=50&offset=50",
		"GET /api/service?name=shop/web":         "GET /v1/explain/service/shop/web?brief",
		"GET /api/service?name=a/b%3Fc%23":       "GET /v1/explain/service/a/b%3Fc%23?brief",
		"GET /api/history":                       "GET /v1/history",
		"GET /api/policies":                      "GET /v1/policies",
		"GET /api/routes":                        "GET /v1/routes",
		"GET /api/projects":                      "GET /v1/projects",
		"GET /api/ports":                         "GET /v1/reports/ports",
		"GET /api/packet?to=10.0.0.1:80&from=a":  "GET /v1/explain/packet?from=a&to=10.0.0.1%3A80%2Ftcp",

		"GET /api/service?name=../..": "", "GET /api/service?name=../../../state": "", "GET /api/pods?offset=-1": "",
		"GET /v1/state": "", "GET /api/state": "", "GET /api/../v1/state": "", "GET /metrics": "",
		"POST /v1/reload": "", "POST /api/overview": "", "POST /api/ack": "", "DELETE /v1/containers/a": "",
	} {
		method, target, _ := strings.Cut(request, " ")
		send(page, method, "localhost", target)
		if got := strings.Join(daemon.take(), ", "); got != want {
			t.Errorf("%s reaches the daemon as %q, want %q", request, got, want)
		}
	}
}

func TestDaemonAway(t *testing.T) {
	page := Handler(api.NewClient(filepath.Join(t.TempDir(), "none")), nil)
	for target, isAway := range map[string]bool{"/api/overview": true, "/api/packet?to=no:such:port": false} {
		response := send(page, "GET", "localhost", target)

		var a answer[Overview]
		check(t, json.Unmarshal(response.Body.Bytes(), &a))
		if response.Code != http.StatusOK || a.Away != isAway || a.Error == "" || a.Value != nil {
			t.Errorf("%s: status %d, %s", target, response.Code, response.Body)
		}
	}
}

// TestFiles checks that the page names no other server, and has no way to turn text into markup.
func TestFiles(t *testing.T) {
	page, _ := newPage(t)
	names, err := fs.Glob(files, "page/*")
	check(t, err)

	forbidden := regexp.MustCompile(`https?://[^"]*|innerHTML|outerHTML|insertAdjacentHTML|document\.write|eval\(`)
	for _, name := range names {
		response := send(page, "GET", "localhost", strings.TrimSuffix(strings.TrimPrefix(name, "page"), "index.html"))
		if response.Code != http.StatusOK || !strings.Contains(response.Header().Get("Content-Security-Policy"), "default-src 'none'") {
			t.Errorf("%s: status %d, %v", name, response.Code, response.Header())
		}

		for _, found := range forbidden.FindAllString(response.Body.String(), -1) {
			if found != "http://www.w3.org/2000/svg" { // a name, which is never fetched
				t.Errorf("%s has %s", name, found)
			}
		}
	}
}

package outage_test

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/cmd/poplin-ingress/internal/outage"
	"github.com/poplin-net/poplin/schema"
)

// api is an application that passes probes, and fails otherwise.
var api = statuses{"/": 404, "/" + probeName: 404, "": 500}

// staticSite serves its start page itself, and fails otherwise.
var staticSite = statuses{"/": 200, "/" + probeName: 200, "": 500}

func keepEvidence(w *outage.Watcher) { w.Limits.Stale = time.Hour }

func TestServerErrors(t *testing.T) {
	t.Parallel()

	for name, c := range map[string]struct {
		before, after string // the paths that are visited
		app           statuses
		isOutage      bool
	}{
		"everything fails":            {"/", "/", statuses{"": 500}, true},
		"with new queries":            {"/a?#", "/b?#", statuses{"": 503}, true},
		"beside a scanner":            {"/", "/ /# /#", statuses{"/": 500, "": 404}, true},
		"all but the start page":      {manyURLs, manyURLs, statuses{"/": 200, "": 500}, true},
		"an API":                      {"/a", "*/a", statuses{"/a": 500, "": 404}, true},
		"new IDs":                     {"/o/#", "/o/#", api, true},
		"new IDs at the top":          {"/#", "/#", api, true},
		"queries that have worked":    {"/a /s?1 /s?2 /s?3", "/s?1 /s?2 /s?3", api, true},
		"new queries of many":         {"/s?#", "*/s?#", api, true},
		"behind a static page":        {"/ /graphql", "*/graphql", statuses{"/graphql": 500, "": 200}, true},
		"all but an icon":             {"/ /icon", "/ /icon /icon", statuses{"/icon": 200, "": 500}, true},
		"deep links and an icon":      {"/a /icon", "/a /icon", statuses{"/icon": 200, "": 500}, true},
		"a dead server behind nginx":  {"/ /css /o/1", "*/o/# */ */css", statuses{"/": 200, "/css": 200, "/" + probeName: 404, "": 502}, true},
		"the API of a static site":    {"/ /api/me /api/cart", "*/ */ */api/me */api/cart", staticSite, true},
		"one visitor of such a site":  {"/ /api/me /api/cart", "/ /api/me /api/cart", staticSite, false},
		"malformed IDs":               {"/o/1", "/o/x#", api, false},
		"malformed IDs of a crawler":  {"/api/o /api/o/1", "*/api/o/x#", api, false},
		"a scanner of a catch-all":    {"/a /b", "/wp-login.php", statuses{"/a": 200, "/b": 200, "": 500}, false},
		"other depths of an API":      {"/api/o/1", "/api/login", statuses{"": 500}, true},
		"502 for one client":          {"/ /o/1", "/o/# /", statuses{"/": 200, "/" + probeName: 404, "": 502}, false},
		"one URL beside a redirect":   {"/a", "/a", statuses{"/": 302, "/a": 500, "": 200}, false},
		"one URL beside a login":      {"/a /b", "/a", statuses{"/a": 500, "": 401}, false},
		"all that has ever worked":    {"/a /b", "/a /b", api, true},
		"bad IDs of one client":       {"/o/1", "/o/x#", statuses{"/": 200, "/o/1": 200, "/" + probeName: 404, "": 500}, false},
		"new queries of one client":   {"/s /s?#", "/s /s?#", api, false},
		"many scanners":               {"/a", "*/x /y /z", api, false},
		"one URL of a busy site":      {manyURLs, "/b /c /d /e */a", statuses{"/a": 500, "": 200}, false},
		"has never worked":            {"", "/", statuses{"": 500}, false},
		"one broken URL":              {"/", "/a", statuses{"/a": 500, "": 200}, false},
		"one URL that has worked":     {"/a", "/a", statuses{"/a": 500, "": 200}, false},
		"one broken URL of an API":    {manyURLs, "/h", statuses{"/h": 500, "": 404}, false},
		"broken queries":              {"/", "/?#", statuses{"/": 200, "": 500}, false},
		"a start page that never ran": {"/a", "/", statuses{"/": 500, "": 404}, false},
		"a scanner":                   {"/", "/#", statuses{"/": 200, "": 500}, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startWatched(t, works, func(w *outage.Watcher) {
				if c.isOutage {
					keepEvidence(w)
					w.Limits.Calm = 3 * time.Second // longer than one round of visits on a busy machine
				}
			})
			s.visit(c.before)
			s.deploy(c.app.serve)

			if !c.isOutage {
				s.awaitProbes(20, c.after)
				s.expectNoOutage()
				return
			}

			s.awaitOutage(ingress.ServerError, c.after)
			left := time.Now()
			s.awaitProbes(60, "")
			<-time.After(s.Limits.Calm - time.Since(left))
			s.awaitProbes(5, "")
			equal(t, "changes after the clients have left", s.changes.Load(), 1)

			// Only visitors can show the end of an outage that probes have missed.
			visitors := ""
			if s.Histories()[s.RouteStates()[0].RouteKey].PassesProbes {
				visitors = c.after
			}
			s.SetTable(everything(startEndpoint(t, works).Endpoint))
			s.awaitOutage("", visitors)
		})
	}
}

func TestEndpointThatDropsScanners(t *testing.T) {
	t.Parallel()
	var isDead atomic.Bool
	s := startWatched(t, func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/hook" || isDead.Load() {
			panic(http.ErrAbortHandler)
		}
	})

	s.visit("/hook")
	s.awaitProbes(40, "/wp-login.php")
	s.expectNoOutage()

	isDead.Store(true)
	s.awaitOutage(ingress.ConnectionClosed, "/hook")
}

func TestPathsThatCloseConnections(t *testing.T) {
	t.Parallel()
	s := startWatched(t, works)
	s.visit(manyURLs)

	s.deploy(func(_ http.ResponseWriter, r *http.Request) {
		if r.UserAgent() != probeName {
			panic(http.ErrAbortHandler)
		}
	})
	s.awaitOutage(ingress.ConnectionClosed, manyURLs)
}

func TestPathsThatHang(t *testing.T) {
	t.Parallel()
	s := startWatched(t, works, keepEvidence)
	s.visit(manyURLs)
	s.deploy(statuses{"/": 200, "/" + probeName: 404, "": hangs}.serve)

	for path := range strings.FieldsSeq(manyURLs) {
		client := s.dial()
		client.send("GET "+path, "site.example")
		time.AfterFunc(3*s.Limits.Prompt, func() { client.Close() })
	}
	s.awaitOutage(ingress.NoResponse, "")
}

func TestHealthCheckEndsNoOutage(t *testing.T) {
	t.Parallel()

	for name, c := range map[string]struct {
		paths string
		app   statuses
	}{
		"start page":    {"/", statuses{"/o/health": 200, "": 500}},
		"deep link":     {"/o/a", statuses{"/o/health": 200, "": 500}},
		"passed probes": {"*/o/#", statuses{"/o/health": 200, "/": 200, "": 500}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startWatched(t, works, keepEvidence)
			s.visit(c.paths)
			s.deploy(c.app.serve)
			s.awaitOutage(ingress.ServerError, c.paths)

			s.awaitProbes(60, "/o/health")
			equal(t, "changes", s.changes.Load(), 1)

			s.deploy(works)
			s.awaitOutage("", c.paths)
		})
	}
}

func TestClientsOverruleRejectedProbes(t *testing.T) {
	t.Parallel()

	for _, path := range []string{"/", "/a"} {
		s := startWatched(t, works, keepEvidence)
		s.visit(path)
		s.deploy(statuses{"": 500}.serve)
		s.awaitOutage(ingress.ServerError, path)

		s.deploy(func(w http.ResponseWriter, r *http.Request) {
			if r.UserAgent() == probeName {
				w.WriteHeader(http.StatusInternalServerError)
			}
		})
		s.awaitOutage("", path)
	}
}

func TestOutageEndsOnlyWithASuccess(t *testing.T) {
	t.Parallel()
	s := startWatched(t, works)
	s.visit(manyURLs)

	s.deploy(api.serve)
	s.awaitOutage(ingress.ServerError, manyURLs)

	// The visitors have left long ago, and the application has a new address and the same fault.
	left := time.Now()
	s.SetTable(everything(startEndpoint(t, func(w http.ResponseWriter, r *http.Request) { (*s.handler.Load())(w, r) }).Endpoint))
	for time.Since(left) < 2*s.Limits.Stale && s.changes.Load() == 1 {
		s.awaitProbes(5, "")
	}
	equal(t, "changes", s.changes.Load(), 1)

	// Nobody asks for the lost URLs any more.
	s.deploy(works)
	s.awaitOutage("", "/other")
}

func TestSectionsOutliveProcess(t *testing.T) {
	t.Parallel()
	old := startWatched(t, works)
	old.visit("/o/#")

	s := startWatched(t, api.serve, func(w *outage.Watcher) { w.Inherit(old.Watcher) })
	s.awaitOutage(ingress.ServerError, "/o/#")
}

func TestExactPathIsNotProbed(t *testing.T) {
	t.Parallel()
	s := startWatched(t, works, keepEvidence)
	routes := []ingress.Route{{Document: "default/web", Match: schema.MatchExact, Path: "/cron.php"}}
	s.SetTable(tableOf(routes, s.app.Endpoint))
	s.visit("/cron.php")

	s.deploy(func(w http.ResponseWriter, r *http.Request) {
		if r.UserAgent() == probeName && r.URL.Path != "/"+probeName {
			t.Errorf("a probe asks for %s", r.URL)
		}
		api.serve(w, r)
	})
	s.awaitOutage(ingress.ServerError, "/cron.php")

	s.deploy(works)
	s.awaitOutage("", "/cron.php")

	s.SetTable(tableOf(routes, closedPort(t)))
	s.visit("/cron.php")
	s.awaitOutage(ingress.ConnectionRefused, "")
}

func TestProbesBackOff(t *testing.T) {
	t.Parallel()

	for name, hint := range map[string]func(*watched){
		"a success":      func(s *watched) { s.visit("/a") },
		"a new endpoint": func(s *watched) { s.SetTable(everything(startEndpoint(s.t, works).Endpoint)) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startWatched(t, works, func(w *outage.Watcher) {
				w.Limits.Eager = 0
				w.Limits.Rest = time.Hour
			})
			s.visit("/")

			var probes atomic.Int32
			s.deploy(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/"+probeName {
					probes.Add(1)
				}
				statuses{"/health": 200, "": 500}.serve(w, r)
			})
			s.awaitOutage(ingress.ServerError, "/ /health")

			probes.Store(0)
			s.visit(strings.Repeat("/ /health ", 300))
			if count := probes.Load(); count > 1 {
				t.Errorf("%d further probes", count)
			}

			s.deploy(works)
			hint(s)
			s.awaitOutage("", "")
		})
	}
}

func TestBrokenURLDelaysNoOutage(t *testing.T) {
	t.Parallel()
	s := startWatched(t, statuses{"/a": 500, "": 200}.serve, func(w *outage.Watcher) {
		w.Limits.Eager = 0
		w.Limits.Rest = time.Hour
	})
	s.visit("/")
	s.awaitProbes(1, "/a")

	s.deploy(statuses{"": 502}.serve)
	s.awaitOutage(ingress.ServerError, "/a")
}

func TestStartPageThatRedirects(t *testing.T) {
	t.Parallel()

	for name, c := range map[string]struct {
		location, paths string
		isOutage        bool
	}{
		"to a login that fails":       {"/login?next=/", "/ /login", true},
		"with the name of the site":   {"http://site.example/login", "/ /login", true},
		"to another site":             {"http://other.example/login", "/ /login", false},
		"in a circle":                 {"/", "/ /login", false},
		"to what no client has asked": {"/login", "/ /a", false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			var isBroken atomic.Bool
			var probes atomic.Int32
			s := startWatched(t, func(w http.ResponseWriter, r *http.Request) {
				switch {
				case r.URL.Path == "/":
					http.Redirect(w, r, c.location, http.StatusFound)
				case r.URL.Path == "/"+probeName:
					probes.Add(1)
				case isBroken.Load():
					w.WriteHeader(http.StatusInternalServerError)
				}
			})
			s.visit(c.paths)
			isBroken.Store(true)

			s.awaitCount(&probes, 31, c.paths)
			equal(t, "an outage", s.outage().Cause == ingress.ServerError, c.isOutage)

			isBroken.Store(false)
			s.awaitOutage("", "")
		})
	}
}

package outage_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/cmd/poplin-ingress/internal/outage"
	"github.com/poplin-net/poplin/reconciler/hosttest"
	"github.com/poplin-net/poplin/schema"
)

// watched is a proxy that watches one application, whose handler a test replaces.
type watched struct {
	*testProxy
	app     *testEndpoint
	handler atomic.Pointer[http.HandlerFunc]
}

func startWatched(t *testing.T, handler http.HandlerFunc, changes ...func(*outage.Watcher)) *watched {
	s := new(watched)
	s.deploy(handler)
	s.app = startEndpoint(t, func(w http.ResponseWriter, r *http.Request) { (*s.handler.Load())(w, r) })

	hurry := func(w *outage.Watcher) {
		w.Limits.Pause = 10 * time.Millisecond
		w.Limits.Outage = 50 * time.Millisecond
		w.Limits.Calm = 500 * time.Millisecond
		w.Limits.Stale = 2 * time.Second
		w.Limits.Probe = 3 * time.Second
	}
	s.testProxy = startProxy(t, everything(s.app.Endpoint), append([]func(*outage.Watcher){hurry}, changes...)...)
	return s
}

func (s *watched) deploy(handler http.HandlerFunc) { s.handler.Store(&handler) }

// visit asks for paths, which are separated by spaces. A # stands for a number that differs each time.
// A path after a * is asked for by three clients.
func (s *watched) visit(paths string) {
	for path := range strings.FieldsSeq(paths) {
		clients := []string{"127.0.0.1"}
		path, isPopular := strings.CutPrefix(path, "*")
		if isPopular {
			clients = append(clients, "127.0.0.2", "127.0.0.3")
		}

		for _, client := range clients {
			c := dialFrom(s.t, client, s.plain)
			c.send("GET "+strings.ReplaceAll(path, "#", fmt.Sprint(time.Now().UnixNano())), "site.example")
			c.reply()
			c.Close()
		}
	}
}

func (s *watched) outage() ingress.Fault {
	if states := s.RouteStates(); len(states) > 0 {
		return states[0].Outage
	}
	return ingress.Fault{}
}

// awaitOutage visits paths until the outage has a cause.
func (s *watched) awaitOutage(cause ingress.Cause, paths string) {
	s.t.Helper()
	eventually(s.t, fmt.Sprintf("outage %q", cause), func() bool {
		s.visit(paths)
		return s.outage().Cause == cause
	})
}

// awaitProbes visits paths until the application has got further probes.
func (s *watched) awaitProbes(count int32, paths string) {
	s.t.Helper()

	var probes atomic.Int32
	handler := *s.handler.Load()
	s.deploy(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/"+probeName {
			probes.Add(1)
		} else if r.UserAgent() == probeName && r.RequestURI != "/" {
			s.t.Errorf("a probe repeats %s", r.RequestURI)
		}
		handler(w, r)
	})

	s.awaitCount(&probes, count, paths)
}

// awaitCount visits paths until a counter of probes has a value. Each probe has its own deadline, because the tests that
// run at once keep the processors busy.
func (s *watched) awaitCount(probes *atomic.Int32, count int32, paths string) {
	s.t.Helper()

	for seen := int32(0); seen < count; seen = probes.Load() {
		eventually(s.t, "a probe", func() bool {
			s.visit(paths)
			return probes.Load() > seen
		})
	}
}

// expectNoOutage waits for the end of the examination, which must have found nothing.
func (s *watched) expectNoOutage() {
	s.t.Helper()

	eventually(s.t, "the end of the suspicion", func() bool { return !s.IsSuspicious() || s.changes.Load() > 0 })
	equal(s.t, "changes of the outage", s.changes.Load(), 0)
}

// statuses is an application with a status for each URL. "" stands for all others.
type statuses map[string]int

const hangs = -1

func (s statuses) serve(w http.ResponseWriter, r *http.Request) {
	status, found := s[r.RequestURI]
	if !found {
		status = s[""]
	}

	if status == hangs {
		_, _ = io.Copy(io.Discard, r.Body)
		<-r.Context().Done()
		return
	}
	w.WriteHeader(status)
}

func works(http.ResponseWriter, *http.Request) {}

func closedPort(t *testing.T) ingress.Endpoint {
	return ingress.Endpoint{Address: hosttest.FreePort(t, "127.0.0.1"), Weight: 1}
}

const manyURLs = "/a /b /c /d /e /f /g /h"

// rawAnswer sends a text in place of a response, and closes the connection.
func rawAnswer(text string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		if conn, _, err := http.NewResponseController(w).Hijack(); err == nil {
			_, _ = io.WriteString(conn, text)
			conn.Close()
		}
	}
}

func TestUnreachableRoute(t *testing.T) {
	t.Parallel()

	for cause, damage := range map[ingress.Cause]func(*watched){
		ingress.ConnectionRefused: func(s *watched) { s.SetTable(everything(closedPort(s.t))) },
		ingress.ConnectionClosed:  func(s *watched) { s.deploy(rawAnswer("")) },
		ingress.InvalidResponse:   func(s *watched) { s.deploy(rawAnswer("-ERR unknown command\r\n")) },
		ingress.HandshakeFailed: func(s *watched) {
			table := everything(s.app.Endpoint)
			table.Routes[0].Protocol = schema.BackendHTTPS
			s.SetTable(table)
		},
	} {
		t.Run(string(cause), func(t *testing.T) {
			t.Parallel()
			s := startWatched(t, works)

			damage(s)
			s.visit("/")
			s.awaitOutage(cause, "")

			state := s.RouteStates()[0]
			equal(t, "last error", state.LastError, state.Outage)
			equal(t, "requests and errors", [...]uint32{state.Requests, state.Errors}, [...]uint32{1, 1})

			s.deploy(works)
			s.SetTable(everything(s.app.Endpoint))
			s.awaitOutage("", "")
		})
	}
}

func TestOutageKeepsItsCause(t *testing.T) {
	t.Parallel()
	s := startWatched(t, rawAnswer(""))
	s.awaitOutage(ingress.ConnectionClosed, "/")

	s.deploy(rawAnswer("goodbye\r\n"))
	s.awaitProbes(10, "")
	equal(t, "changes", s.changes.Load(), 1)
}

func TestAbortedUploadIsNoError(t *testing.T) {
	t.Parallel()
	arrived := make(chan struct{}, 1)
	s := startWatched(t, func(_ http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			arrived <- struct{}{}
			_, _ = io.Copy(io.Discard, r.Body)
		}
	})

	client := s.dial()
	client.send("POST /", "site.example", "Content-Length: 100000")
	client.write(strings.Repeat("x", 10000))
	receive(t, arrived)
	client.Close()

	eventually(t, "the end of the request", func() bool { return len(s.RouteStates()) > 0 })
	s.expectNoOutage()
	equal(t, "errors", s.RouteStates()[0].Errors, 0)
}

func TestRequestsWithoutResponse(t *testing.T) {
	t.Parallel()

	for name, c := range map[string]struct {
		before, request  string
		app              statuses
		leaves, isOutage bool
	}{
		"everything hangs":          {"/", "GET /a", statuses{"": hangs}, false, true},
		"has always hung":           {"", "GET /a", statuses{"": hangs}, true, true},
		"the start page hangs":      {"/", "GET /", statuses{"/": hangs, "": 404}, true, true},
		"a long poll":               {"/", "GET /a", statuses{"/a": hangs, "": 404}, false, false},
		"only long polls":           {"", "GET /a", statuses{"": hangs}, false, false},
		"a slow URL":                {"/", "GET /a", statuses{"/a": hangs, "": 200}, true, false},
		"a start page that is slow": {"/a", "GET /", statuses{"/": hangs, "": 404}, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startWatched(t, works)
			s.visit(c.before)

			var arrived atomic.Int32
			s.deploy(func(w http.ResponseWriter, r *http.Request) {
				arrived.Add(1)
				c.app.serve(w, r)
			})

			client := s.dial()
			client.send(c.request, "site.example")
			eventually(t, "the request", func() bool { return arrived.Load() > 0 })
			if c.leaves {
				client.Close()
			}

			if !c.isOutage {
				eventually(t, "a probe", func() bool { return arrived.Load() > 1 })
				s.expectNoOutage()
				return
			}

			s.awaitOutage(ingress.NoResponse, "")
			s.deploy(works)
			s.awaitOutage("", "")
		})
	}
}

func TestShortFailureIsNoOutage(t *testing.T) {
	t.Parallel()
	s := startWatched(t, works, func(w *outage.Watcher) { w.Limits.Outage = patience })
	s.visit(manyURLs)

	s.deploy(statuses{"": 503}.serve)
	s.awaitProbes(5, manyURLs)

	s.deploy(works)
	s.expectNoOutage()
}

func TestOneDeadEndpointIsNoOutage(t *testing.T) {
	t.Parallel()
	s := startWatched(t, statuses{"/a": 500, "": 200}.serve)
	s.SetTable(everything(closedPort(t), s.app.Endpoint))

	s.visit("/ / / /")
	equal(t, "errors", s.RouteStates()[0].Errors, 0)

	s.awaitProbes(20, "/a")
	s.expectNoOutage()
}

func TestGRPCServerIsNoOutage(t *testing.T) {
	t.Parallel()
	s := startWatched(t, func(w http.ResponseWriter, r *http.Request) {
		if r.ProtoMajor == 1 {
			panic(http.ErrAbortHandler)
		}
		w.WriteHeader(http.StatusUnsupportedMediaType)
	})

	s.awaitProbes(40, "/")
	s.expectNoOutage()
}

func TestOutageOfOnePath(t *testing.T) {
	t.Parallel()
	s := startWatched(t, works)

	table := everything(s.app.Endpoint)
	table.Routes = append(table.Routes, ingress.Route{Document: "default/web", Match: schema.MatchPrefix, Path: "/api", Backend: "api"})
	table.Backends["api"] = []ingress.Endpoint{closedPort(t)}
	s.SetTable(table)

	s.awaitOutage(ingress.ConnectionRefused, manyURLs+" /api")
	equal(t, "path", s.RouteStates()[0].Path, "/api")
	equal(t, "the other route", s.RouteStates()[1].Outage, ingress.Fault{})
}

func TestOutageOutlivesProcess(t *testing.T) {
	t.Parallel()
	restart := func(old *watched) *watched {
		return startWatched(t, statuses{"": 500}.serve, func(w *outage.Watcher) { w.Inherit(old.Watcher) })
	}

	s := startWatched(t, works)
	s.visit("/")

	s = restart(s)
	s.awaitOutage(ingress.ServerError, "/")

	s = restart(s)
	equal(t, "at the start", s.outage().Cause, ingress.ServerError)
	s.awaitProbes(5, "")
	equal(t, "after probes", s.outage().Cause, ingress.ServerError)

	s.deploy(works)
	s.awaitOutage("", "")
}

func TestOldRequestsAreNotCounted(t *testing.T) {
	t.Parallel()
	s := startWatched(t, statuses{"": 500}.serve)
	s.visit("/")

	later := s.StateAt(time.Now().Add(ingress.RecentMinutes * time.Minute))
	equal(t, "requests and errors", later.Requests+later.Errors, 0)
	equal(t, "last error", later.LastError.Status, 500)
}

func TestLostProbeIsNoOutage(t *testing.T) {
	t.Parallel()
	s := startWatched(t, works)
	s.visit("/")

	// The application loses a request and both of the first probe, and then works again.
	var arrived atomic.Int32
	s.deploy(func(_ http.ResponseWriter, r *http.Request) {
		if arrived.Add(1) <= 3 {
			<-r.Context().Done()
		}
	})

	s.dial().send("GET /", "site.example")
	eventually(t, "the probe", func() bool { return arrived.Load() >= 3 })
	s.expectNoOutage()
}

func TestOnlyARecentSuccessNamesItsEndpoint(t *testing.T) {
	t.Parallel()
	s := startWatched(t, statuses{"": 404}.serve)
	s.visit("/")
	equal(t, "a success after 404", s.StateAt(time.Now()).Succeeded.IsValid(), false)

	s.deploy(works)
	s.visit("/")
	eventually(t, "the success is reported", func() bool { return s.StateAt(time.Now()).Succeeded == s.app.Address })
	equal(t, "an old success", s.StateAt(time.Now().Add(ingress.RecentMinutes*time.Minute)).Succeeded.IsValid(), false)
}

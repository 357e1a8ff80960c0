package outage_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/cmd/poplin-ingress/internal/outage"
)

// breakOff is an application that sends the start of each page, and then dies or stalls. length is "" for a chunked page.
func breakOff(length string, stalls bool) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/"+probeName {
			w.WriteHeader(http.StatusNotFound)
			return
		}

		if length != "" {
			w.Header().Set("Content-Length", length)
		}
		_, _ = io.WriteString(w, "<html>")
		_ = http.NewResponseController(w).Flush()

		if stalls {
			<-r.Context().Done()
		}
		panic(http.ErrAbortHandler)
	}
}

// visitImpatiently is like visit, but all clients ask at once, and leave if nothing arrives for a while.
func (s *watched) visitImpatiently(paths string) {
	var clients sync.WaitGroup
	for path := range strings.FieldsSeq(paths) {
		path, isPopular := strings.CutPrefix(path, "*")
		for i := 1; i == 1 || (isPopular && i <= 3); i++ {
			c := dialFrom(s.t, fmt.Sprint("127.0.0.", i), s.plain)
			c.send("GET "+strings.ReplaceAll(path, "#", fmt.Sprint(time.Now().UnixNano())), "site.example", "Connection: close")

			clients.Go(func() {
				defer c.Close()

				for err := error(nil); err == nil; _, err = c.reader.ReadByte() {
					_ = c.SetReadDeadline(time.Now().Add(2 * s.Limits.Prompt))
				}
			})
		}
	}
	clients.Wait()
}

func TestPagesThatBreakOff(t *testing.T) {
	t.Parallel()

	for name, c := range map[string]struct {
		app   http.HandlerFunc
		cause ingress.Cause
	}{
		"cut":                 {breakOff("10000", false), ingress.ConnectionClosed},
		"cut and chunked":     {breakOff("", false), ingress.ConnectionClosed},
		"stalled":             {breakOff("10000", true), ingress.NoResponse},
		"stalled and chunked": {breakOff("", true), ingress.NoResponse},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startWatched(t, works, keepEvidence)
			s.visit("/")

			s.deploy(c.app)
			s.visitImpatiently("/")
			s.awaitOutage(c.cause, "")

			s.visitImpatiently("/")
			eventually(t, "an error", func() bool { return s.RouteStates()[0].LastError.Cause == c.cause })
			equal(t, "changes", s.changes.Load(), 1)

			s.deploy(works)
			s.awaitOutage("", "")
		})
	}
}

func TestStreamIsNoError(t *testing.T) {
	t.Parallel()
	restart := make(chan struct{})
	s := startWatched(t, func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, "data: hello\n\n")
		_ = http.NewResponseController(w).Flush()

		select {
		case <-r.Context().Done():
		case <-restart:
			panic(http.ErrAbortHandler)
		}
	})

	// The clients of the first streams leave, and the last stream outlasts them until its server stops.
	s.dial().send("GET /events", "site.example")
	s.visitImpatiently("*/ */events")
	close(restart)

	eventually(t, "the end of all streams", func() bool {
		states := s.RouteStates()
		return len(states) > 0 && states[0].Requests == 7
	})
	s.expectNoOutage()
	equal(t, "errors", s.RouteStates()[0].Errors, 0)
}

// idleStream is an application whose responses have a type and one event, and never end.
func idleStream(contentType string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", contentType)
		_, _ = io.WriteString(w, "data: hello\n\n")
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
	}
}

// openStream returns a client that has got the header of a response.
func (s *watched) openStream(path string) *rawConn {
	c := s.dial()
	c.send("GET "+path, "site.example")
	if _, err := http.ReadResponse(c.reader, nil); err != nil {
		s.t.Fatal(err)
	}
	return c
}

func TestStreamThatIsLeftAtOnceIsNoFastPage(t *testing.T) {
	t.Parallel()

	for _, contentType := range []string{"text/event-stream", "application/json"} {
		t.Run(contentType, func(t *testing.T) {
			t.Parallel()
			s := startWatched(t, idleStream(contentType))
			for range 2 * outage.FastScore {
				s.openStream("/").Close()
			}

			s.visitImpatiently("*/")
			s.visitImpatiently("*/")
			s.expectNoOutage()
			equal(t, "errors", s.RouteStates()[0].Errors, 0)
		})
	}
}

func TestOnlyNewStreamsEndAnOutage(t *testing.T) {
	t.Parallel()
	s := startWatched(t, works, keepEvidence)
	s.visit("/events")

	s.deploy(idleStream("application/json"))
	var old []*rawConn
	for range 8 {
		old = append(old, s.openStream("/events"))
	}
	opened := time.Now()

	s.deploy(api.serve)
	s.awaitOutage(ingress.ServerError, "*/events")
	for time.Since(opened) <= s.Limits.Prompt {
		s.awaitProbes(5, "/events")
	}

	for _, c := range old {
		c.Close()
	}
	s.awaitProbes(20, "")
	equal(t, "changes", s.changes.Load(), 1)

	s.deploy(idleStream("text/event-stream"))
	for range 8 {
		s.openStream("/events")
	}
	s.awaitOutage("", "")
}

func TestStartPageThatTakesAWhileIsProbed(t *testing.T) {
	t.Parallel()
	s := startWatched(t, works, func(w *outage.Watcher) { w.Limits.Probe = patience })
	s.deploy(func(w http.ResponseWriter, _ *http.Request) {
		_ = http.NewResponseController(w).Flush()
		<-time.After(s.Limits.Prompt)
	})
	s.visit("/")

	s.deploy(statuses{"/icon": 200, "/": 500, "": 404}.serve)
	s.awaitOutage(ingress.ServerError, "/ /icon")
}

func TestClientsThatGiveUp(t *testing.T) {
	t.Parallel()
	const regularly = 10

	for name, c := range map[string]struct {
		before, after string
		isOutage      bool
	}{
		"new IDs":                        {strings.Repeat("/o/# ", regularly), "/o/# /o/# /o/#", true},
		"the only URL of an API":         {strings.Repeat("/graphql ", regularly), "*/graphql", true},
		"a long poll that had an event":  {"/poll", "*/poll", false},
		"a long poll after a backlog":    {strings.Repeat("/poll?since=# ", regularly), "*/poll?since=#", false},
		"a long poll beside fast URLs":   {strings.Repeat("/api/me ", regularly), "*/api/poll", false},
		"a watch of a list that is fast": {strings.Repeat("/items ", regularly), "*/items?watch", false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startWatched(t, works, func(w *outage.Watcher) {
				if w.Limits.Stale = 5 * w.Limits.Prompt; c.isOutage {
					keepEvidence(w)
				}
			})
			s.visit(c.before)
			s.deploy(statuses{"/": 404, "/" + probeName: 404, "": hangs}.serve)

			s.visitImpatiently(c.after)
			s.visitImpatiently(c.after)
			if c.isOutage {
				s.awaitOutage(ingress.NoResponse, "")
				return
			}

			s.expectNoOutage()
		})
	}
}

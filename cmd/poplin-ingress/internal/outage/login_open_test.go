package outage_test

import (
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/cmd/poplin-ingress/internal/outage"
)

func TestLoginThatAdmitsEverybody(t *testing.T) {
	t.Parallel()
	var isOpen atomic.Bool
	isOpen.Store(true)

	services := usualServices(t)
	services["changing"] = startEndpoint(t, func(w http.ResponseWriter, r *http.Request) {
		if !isOpen.Load() {
			checkSession(w, r)
		}
	})
	services["choosy"] = startEndpoint(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("X-Forwarded-For") != "127.0.0.1" && r.Header.Get("X-Forwarded-Uri") != "/" {
			checkSession(w, r)
		}
	})

	services["admins"] = startEndpoint(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("X-Forwarded-Uri") == "/admin" {
			checkSession(w, r)
		}
	})

	p := startProxy(t, parsedTable(t, services, toApp("a", "/", "auth-url: http://changing/"), toApp("b", "/", "auth-url: http://choosy/"),
		toApp("*.c", "/", "auth-url: http://app/"), toApp("d", "/", withLogin),
		toApp("e", "/(admin|metrics)", "auth-url: http://admins/", "use-regex: true")), func(w *outage.Watcher) {
		w.Limits.Pause = 5 * time.Millisecond
		w.Limits.Calm = 5 * time.Millisecond
	})

	expectOpen := func(want string) {
		t.Helper()
		eventually(t, "the open logins are "+want, func() bool {
			if !p.HasCheckedLogins() {
				return false
			}

			var hosts []string
			for _, s := range p.RouteStates() {
				if s.LoginIsOpen {
					hosts = append(hosts, s.Host)
				}
			}
			return strings.Join(slices.Sorted(slices.Values(hosts)), " ") == want
		})
	}

	expectOpen("*.c a") // without any visitor

	isOpen.Store(false)
	p.expectAnswers(map[string]string{"a/": "401", "b/x": "b/x"})
	expectOpen("*.c")

	isOpen.Store(true)
	eventually(t, "the route closes", func() bool {
		c := p.dial()
		defer c.Close()

		c.send("GET /", "a")
		return c.reply().StatusCode == http.StatusServiceUnavailable
	})
	expectOpen("*.c a")

	p.SetTable(parsedTable(t, services, toApp("a", "/", withLogin)))
	expectOpen("")
}

func TestLoginThatAdmitsEverybodyClosesItsRoute(t *testing.T) {
	t.Parallel()
	var status, questions, failures atomic.Int32
	status.Store(http.StatusOK)

	services := usualServices(t)
	services["changing"] = startEndpoint(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Cookie") != "session=ann" {
			questions.Add(1)
			code := int(status.Load())
			if w.WriteHeader(code); code == http.StatusBadGateway {
				failures.Add(1)
			}
		}
	})
	services["tenants"] = startEndpoint(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("X-Forwarded-Host") != "public.d" {
			checkSession(w, r)
		}
	})

	table := parsedTable(t, services, toApp("a", "/", "auth-url: http://changing/"),
		toApp("b", "/", "auth-url: http://app/", "web.poplin/open-paths: /"), toApp("*.d", "/", "auth-url: http://tenants/"))

	// Even the first visitor is kept out, before the watcher has had its turn.
	fresh := startProxy(t, table, func(w *outage.Watcher) { w.Limits.Pause = time.Hour })
	fresh.expectAnswers(map[string]string{"a/": "503", "b/": "b/", "public.d/": "public.d/"}, "Cookie: any=thing")

	// So is the first one after a check that came before the server was up.
	status.Store(http.StatusBadGateway)
	early := startProxy(t, table, func(w *outage.Watcher) {
		w.Limits.Pause = 5 * time.Millisecond
		w.Limits.Calm = time.Hour
	})
	eventually(t, "the server is asked", func() bool { return failures.Load() > 0 })
	status.Store(http.StatusOK)
	early.expectAnswers(map[string]string{"a/": "503"})

	p := startProxy(t, table, func(w *outage.Watcher) {
		w.Limits.Pause = 5 * time.Millisecond
		w.Limits.Calm = 5 * time.Millisecond
	})
	isOpen := func() bool {
		return slices.ContainsFunc(p.RouteStates(), func(s ingress.RouteState) bool { return s.Host == "a" && s.LoginIsOpen })
	}
	eventually(t, "the login is known to be open", isOpen)

	// A server that cannot be asked about an anonymous visitor changes nothing.
	status.Store(http.StatusInternalServerError)
	asked := questions.Load()
	eventually(t, "the check goes on", func() bool { return questions.Load() > asked+3 })
	p.expectAnswers(map[string]string{"a/": "503"}, "Cookie: session=ann")

	status.Store(http.StatusUnauthorized)
	eventually(t, "the route opens without a visitor", func() bool { return !isOpen() })
	p.expectAnswers(map[string]string{"a/": "a/"}, "Cookie: session=ann")

	status.Store(http.StatusInternalServerError)
	p.expectAnswers(map[string]string{"a/": "a/"}, "Cookie: session=ann")

	// One public host does not close the others of a wildcard.
	for range 20 {
		p.expectAnswers(map[string]string{"public.d/": "public.d/", "private.d/": "401"})
	}
}

func TestBusyLoginServerDoesNotOpenItsRoute(t *testing.T) {
	t.Parallel()
	var isBusy atomic.Bool
	var refusals atomic.Int32

	services := usualServices(t)
	services["limited"] = startEndpoint(t, func(w http.ResponseWriter, r *http.Request) {
		if isBusy.Load() && r.Header["Cookie"] == nil {
			refusals.Add(1)
			w.WriteHeader(http.StatusTooManyRequests)
		}
	})

	p := startProxy(t, parsedTable(t, services, toApp("a", "/", "auth-url: http://limited/")), func(w *outage.Watcher) {
		w.Limits.Pause = 5 * time.Millisecond
		w.Limits.Calm = 5 * time.Millisecond
	})
	p.expectAnswers(map[string]string{"a/": "503"}, "Cookie: any=thing")

	isBusy.Store(true)
	eventually(t, "the check goes on", func() bool { return refusals.Load() > 1 })
	p.expectAnswers(map[string]string{"a/": "503"}, "Cookie: any=thing")
}

func TestEarlierLoginServerDoesNotVouchForItsSuccessor(t *testing.T) {
	t.Parallel()
	arrived, replaced := make(chan struct{}), make(chan struct{})

	services := usualServices(t)
	services["slow"] = startEndpoint(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Header["Cookie"] == nil {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		close(arrived)
		<-replaced
	})

	p := startProxy(t, parsedTable(t, services, toApp("a", "/", "auth-url: http://slow/")), func(w *outage.Watcher) {
		w.Limits.Pause = time.Hour
	})
	c := p.dial()
	defer c.Close()

	c.send("GET /", "a", "Cookie: session=ann")
	<-arrived
	p.SetTable(parsedTable(t, services, toApp("a", "/", "auth-url: http://app/")))
	close(replaced)
	c.reply()

	p.expectAnswers(map[string]string{"a/": "503"}, "Cookie: any=thing")
}

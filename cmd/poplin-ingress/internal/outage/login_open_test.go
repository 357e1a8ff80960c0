package outage_test

import (
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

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
	p.expectAnswers(map[string]string{"a/": "a/"})
	expectOpen("*.c a")

	p.SetTable(parsedTable(t, services, toApp("a", "/", withLogin)))
	expectOpen("")
}

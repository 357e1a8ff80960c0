package outage_test

import (
	"net/http"
	"net/netip"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/cmd/poplin-ingress/internal/outage"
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

func TestLoginOutage(t *testing.T) {
	t.Parallel()
	var isBroken atomic.Bool
	probes := make(chan struct{}, 1)

	services := usualServices(t)
	services["login"] = startEndpoint(t, func(w http.ResponseWriter, r *http.Request) {
		if isBroken.Load() || r.Header.Get("X-Forwarded-Host") != "a" {
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		if checkSession(w, r); r.UserAgent() == probeName && len(probes) == 0 {
			probes <- struct{}{}
		}
	})

	p := startProxy(t, parsedTable(t, services, toApp("", "/", withLogin)), func(w *outage.Watcher) {
		w.Limits.Pause = 5 * time.Millisecond
		w.Limits.Outage = 0
	})

	// One client's error is no outage.
	p.expectAnswers(map[string]string{"a/": "401"})
	p.expectAnswers(map[string]string{"unknown/": "503"})
	receive(t, probes)

	isBroken.Store(true)
	want := ingress.Fault{Cause: ingress.ServerError, Status: 502, Endpoint: services["login"].Address, IsOfLogin: true}
	eventually(t, "the outage begins", func() bool {
		p.expectAnswers(map[string]string{"a/": "503"}, "Cookie: session=ann")
		return p.RouteStates()[0].LoginOutage == want
	})

	isBroken.Store(false)
	eventually(t, "the outage ends without a visitor", func() bool { return p.RouteStates()[0].LoginOutage.Cause == "" })
	equal(t, "changes", p.changes.Load(), 2)
	equal(t, "connections to the application", services["app"].opened.Load(), 0)
}

// A login server that has lost its session store fails only for users with a session. Probes have none, so they still succeed.
func TestLoginOutageOfUsers(t *testing.T) {
	t.Parallel()
	table := parsedTable(t, usualServices(t), toApp("a", "/", withLogin))
	table.TrustedProxies = []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32")}
	p := startProxy(t, table, func(w *outage.Watcher) {
		w.Limits.Pause = 5 * time.Millisecond
		w.Limits.Outage = 0
	})

	for _, client := range []string{"192.0.2.1", "192.0.2.2", "192.0.2.3"} {
		p.expectAnswers(map[string]string{"a/": "401"})
		equal(t, "outage before "+client, p.RouteStates()[0].LoginOutage.Cause, "")
		p.expectAnswers(map[string]string{"a/": "503"}, "Cookie: session=500", "X-Forwarded-For: "+client)
	}
	eventually(t, "the outage begins", func() bool { return p.RouteStates()[0].LoginOutage.Status == 500 })

	p.expectAnswers(map[string]string{"a/": "a/"}, "Cookie: session=ann")
	eventually(t, "the outage ends", func() bool { return p.RouteStates()[0].LoginOutage.Cause == "" })
}

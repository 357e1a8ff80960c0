// Package outage finds the routes of a proxy that fail as a whole, and login servers that fail or admit everybody.
//
// The proxy tells each Route how its requests end (health.go). Failures raise a suspicion, and outage.go decides with
// probes whether the whole route fails. The proxy sends these as the Prober of the route: this package opens no connection.
//
// # When an outage begins and ends
//
// Probes ask for the route's own path, and for an unknown path below it. A 404 is a good answer. An outage begins in two ways:
//
//   - Both probes fail, or the route's own path has worked and now fails its probe. This outage ends when probes pass, or when
//     clients succeed where they had failed.
//   - Probes pass, but three quarters of all requests fail, for three clients or on three URLs that have worked. This outage ends
//     when clients succeed on the last failed path, or on two others. After Limits.Stale without a failure, any success ends it.
//
// The second way counts only the sections of a site that have worked (sections.go). So GET /orders/7 counts after a success of
// GET /orders/3, but GET /orders/abc counts only if a word has worked in that place.
//
// Silence ends no outage, and neither does a restart of the proxy, which passes each History on to its successor.
package outage

import (
	"cmp"
	"hash/maphash"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/schema/router"
	"github.com/poplin-net/poplin/schema/wake"
)

// Prompt is the time after which a response is late.
const Prompt = time.Second

// Limits say how long a Watcher waits.
type Limits struct {
	Prompt time.Duration // after which a request without a response raises a suspicion
	Probe  time.Duration // for the response to a probe
	Pause  time.Duration // between two probes of a route
	Outage time.Duration // for which a route must fail until that is reported
	Calm   time.Duration // after which a failed request is no longer recent
	Stale  time.Duration // after which a failed request is no evidence of an outage
	Eager  time.Duration // after which the probes of a route back off
	Rest   time.Duration // between two probes from then on
}

var defaultLimits = Limits{
	Prompt: Prompt,
	Probe:  6 * time.Second, // longer than the timeout of a TLS handshake
	Pause:  2 * time.Second,
	Outage: 6 * time.Second,
	Calm:   10 * time.Second,
	Stale:  10 * time.Minute,
	Eager:  time.Minute,
	Rest:   30 * time.Second,
}

// Watcher watches the routes of one proxy.
type Watcher struct {
	// Limits must not change after the first use.
	Limits Limits

	state     atomic.Pointer[state]
	seed      maphash.Seed
	inherited map[ingress.RouteKey]History // of the routes that no table has had yet
	suspected chan struct{}                // wakes Run
	probing   chan struct{}                // has an element for each running probe
}

// state is a table with its routes. It does not change.
type state struct {
	table *ingress.Table
	byKey map[ingress.RouteKey]*Route
}

// NewWatcher returns a watcher without routes. The histories are those of the previous process.
func NewWatcher(histories map[ingress.RouteKey]History) *Watcher {
	w := &Watcher{
		Limits: defaultLimits, seed: maphash.MakeSeed(), inherited: maps.Clone(histories),
		suspected: make(chan struct{}, 1), probing: make(chan struct{}, maxProbedRoutes),
	}
	w.state.Store(&state{table: new(ingress.Table)})
	return w
}

// NewRoute returns a route for the next call of SetTable. It keeps what is known about the key.
func (w *Watcher) NewRoute(key ingress.RouteKey, listed *ingress.Route, paths *router.Route, prober Prober) *Route {
	return &Route{Route: listed, paths: paths, prober: prober, health: w.healthOf(key)}
}

// healthOf returns the health that a route has in the current state, or else a new one.
func (w *Watcher) healthOf(key ingress.RouteKey) *health {
	if r := w.state.Load().byKey[key]; r != nil {
		return r.health
	}

	h := &health{watcher: w, history: w.inherited[key], speeds: speeds{}}
	delete(w.inherited, key)
	if h.history.Outage.Cause != "" {
		h.suspicion = newSuspicion()
		h.suspicion.losses.last = time.Now()
	}
	return h
}

// SetTable replaces the routes. Calls of it and of NewRoute must not overlap.
func (w *Watcher) SetTable(t *ingress.Table, routes map[ingress.RouteKey]*Route) {
	s := &state{table: t, byKey: routes}
	old := w.state.Swap(s)

	for _, r := range routes {
		s.noteLoginServer(r, old)
	}
	wake.Signal(w.suspected) // a route may have inherited an outage, or have a new login
}

// maxRouteStates keeps a report within the size that the daemon accepts.
const maxRouteStates = 5000

// RouteStates returns the states of the routes that have had recent requests or any error, the worst first.
func (w *Watcher) RouteStates() []ingress.RouteState {
	var all []ingress.RouteState
	for key, r := range w.state.Load().byKey {
		if s := r.health.state(time.Now()); s != (ingress.RouteState{}) {
			s.RouteKey = key
			all = append(all, s)
		}
	}

	slices.SortFunc(all, func(a, b ingress.RouteState) int {
		return cmp.Or(cmp.Compare(b.Outage.Cause+b.LoginOutage.Cause, a.Outage.Cause+a.LoginOutage.Cause), cmp.Compare(b.Errors, a.Errors))
	})
	return all[:min(len(all), maxRouteStates)]
}

// Histories returns the argument of NewWatcher for the next process.
func (w *Watcher) Histories() map[ingress.RouteKey]History {
	all := map[ingress.RouteKey]History{}
	for key, r := range w.state.Load().byKey {
		r.health.mu.Lock()
		if r.health.history != (History{}) {
			all[key] = r.health.history
		}
		r.health.mu.Unlock()
	}
	return all
}

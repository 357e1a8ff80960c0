package outage

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/wake"
)

// Run finds the routes that fail as a whole, until ctx ends. It calls changed when such an outage begins or ends.
//
// The requests of clients cannot show that alone: one client with a broken URL looks like a broken site, a long poll like
// an endpoint that hangs, and a site without clients like a repaired one. So they raise a suspicion, and probes test it.
// A route that passes its probes has an outage only if its losses are widespread.
func (w *Watcher) Run(ctx context.Context, changed func()) {
	var running sync.WaitGroup
	defer running.Wait()

	// The pause lets further requests dispel a suspicion, and limits how often clients can cause probes.
	for wake.Wait(ctx, w.suspected) && wake.Wait(ctx, time.After(w.Limits.Pause/2)) {
		for key, r := range w.state.Load().byKey {
			begin := func() *examination {
				return &examination{watcher: w, key: key, health: r.health, changed: changed, began: time.Now()}
			}

			if r.health.beginExamination() {
				running.Go(func() { begin().run(ctx) })
			}
			if r.health.beginLoginExamination() {
				running.Go(func() { begin().examineLogin(ctx) })
			}
			if r.health.beginLoginCheck(false) {
				running.Go(func() { begin().watchLogin(ctx) })
			}
		}
	}
}

func (h *health) beginExamination() bool {
	h.mu.Lock()
	defer h.mu.Unlock()

	if h.suspicion == nil || h.examining {
		return false
	}
	h.examining = true
	return true
}

// examination follows one route from a suspicion until the route works, or leaves the table.
type examination struct {
	watcher *Watcher
	key     ingress.RouteKey
	health  *health
	changed func()
	began   time.Time

	lastProbe time.Time
	probed    []ingress.Endpoint // those of the route at lastProbe
	since     time.Time          // from when probes have failed, or zero
	passed    int                // the findings in a row without a fault

	hasStartPage bool // the last probe of the route's own path got a page or a redirect
	hasFailed    bool // the last probe of the login server got no verdict
}

func (e *examination) run(ctx context.Context) {
	for e.step(ctx) && wake.Wait(ctx, time.After(e.watcher.Limits.Pause)) {
	}
}

// step probes the route if that is needed, and reports whether the examination goes on.
func (e *examination) step(ctx context.Context) bool {
	s, h := e.watcher.state.Load(), e.health
	r := s.byKey[e.key]
	if r == nil || r.health != h {
		return false
	}

	endpoints := s.table.Backends[r.Backend]
	isServed := !r.Refused && len(endpoints) > 0

	h.mu.Lock()
	q := probe{route: r, history: h.history, limits: e.watcher.Limits, needsRoot: h.needsRoot()}
	goesOn := e.judgeRequests(r, endpoints)
	isDue := goesOn && isServed && e.beginProbe(endpoints)
	h.mu.Unlock()

	if !isServed {
		e.since = time.Time{} // the daemon reports that, and the next endpoints may be no better
	}
	if !isDue {
		return goesOn
	}

	e.watcher.probing <- struct{}{}
	found := q.run(ctx, endpoints)
	<-e.watcher.probing

	endpoints = e.watcher.state.Load().table.Backends[r.Backend]
	if ctx.Err() != nil || !hasEndpointOf(endpoints, found.unknown.Fault) {
		return true
	}

	h.mu.Lock()
	defer h.mu.Unlock()
	return e.judgeRequests(r, endpoints) && e.judgeProbe(r, found, endpoints)
}

func hasEndpointOf(endpoints []ingress.Endpoint, f ingress.Fault) bool {
	return slices.ContainsFunc(endpoints, func(e ingress.Endpoint) bool { return e.Address == f.Endpoint })
}

// needsRoot reports whether a probe must ask for the route's own path. That costs the application more than an unknown
// path, so a slow request is no reason. Like all methods below, it needs health.mu.
func (h *health) needsRoot() bool {
	return h.history.Outage.Cause != "" || h.suspicion.fault.Cause != "" || (h.suspicion.abandoned && h.history.RootWorked)
}

// failsProbes reports whether the route has an outage that probes have found.
func (h *health) failsProbes() bool { return h.history.Outage.Cause != "" && !h.history.PassesProbes }

// trustsProbes reports whether probes ask for a URL that has worked. Other probes may fail in a healthy application.
func (h *health) trustsProbes(r *Route) bool { return h.history.RootWorked && !r.HidesRoot() }

// beginProbe reports whether a probe is due, and if so notes it.
func (e *examination) beginProbe(endpoints []ingress.Endpoint) bool {
	h, s, limits := e.health, e.health.suspicion, e.watcher.Limits

	isUndecided := !e.since.IsZero() && (e.passed > 0 || !h.failsProbes())
	hasNews := s.hasNews || !slices.Equal(endpoints, e.probed)
	isTroubled := h.history.Outage.Cause != "" || time.Since(s.all.lastFailure) < limits.Calm
	isRested := time.Since(e.began) < limits.Eager || time.Since(e.lastProbe) >= limits.Rest

	isDue := isUndecided || hasNews || (isTroubled && isRested)
	if isDue {
		s.hasNews = false
		e.lastProbe = time.Now()
		e.probed = endpoints
	}
	return isDue
}

// judgeRequests applies what the requests of clients show, and reports whether the examination goes on.
func (e *examination) judgeRequests(r *Route, endpoints []ingress.Endpoint) bool {
	h, s, limits := e.health, e.health.suspicion, e.watcher.Limits
	if r.Options.Location != nil || e.isDispelled(r) {
		e.end()
		return false
	}

	lacksUpstream := s.hasLostUpstream(limits.Calm)
	stillFails := lacksUpstream || s.all.successes&1 == 0

	switch {
	case h.history.Outage.Cause != "":
	case !s.all.nearlyAllFail() && !lacksUpstream:
		s.losses = losses{last: s.losses.last}
	case !s.losses.areWidespread(limits.Stale, e.hasStartPage):
	case e.hasPassed() && stillFails && hasEndpointOf(endpoints, s.losses.fault):
		e.setOutage(s.losses.fault, true)
	}
	return true
}

// hasPassed reports whether probes have been sent, and show no fault.
func (e *examination) hasPassed() bool { return e.passed > 0 && e.since.IsZero() }

// isDispelled reports whether the requests of clients end the suspicion and its outage.
func (e *examination) isDispelled(r *Route) bool {
	h, s, limits := e.health, e.health.suspicion, e.watcher.Limits
	isStale := time.Since(s.losses.last) > limits.Stale
	isCalm := time.Since(s.all.lastFailure) > limits.Calm

	switch {
	case h.failsProbes() && h.trustsProbes(r):
		return false
	case h.history.Outage.Cause != "":
		// Silence ends no outage. Once nobody has asked for what has failed for a long time, any success does.
		return s.hasRecovered(limits.Calm) || (isStale && s.all.hasRecovered(limits.Calm))
	case s.all.nearlyAllFail() && !s.hasRecovered(limits.Calm):
		return e.hasPassed() && isStale && (isCalm || s.fault.Cause == "")
	}

	// Static files and health checks may succeed in a broken application, so probes decide.
	isPartlyLost := s.root.nearlyAllFail() || s.hasLostSection()
	return !isPartlyLost || (e.hasPassed() && isCalm)
}

// judgeProbe applies the finding of a probe, and reports whether the examination goes on.
func (e *examination) judgeProbe(r *Route, found finding, endpoints []ingress.Endpoint) bool {
	h := e.health
	if found.root.Status != 0 {
		e.hasStartPage = r.Match != schema.MatchExact && found.root.Status < 400
	}

	fault, outage := e.probedFault(r, found), h.history.Outage
	if fault.Cause == "" {
		return e.pass(found, endpoints)
	}

	e.passed = 0
	if e.since.IsZero() {
		e.since = found.start
	}
	if areAlike(fault.Cause, outage.Cause) && hasEndpointOf(endpoints, outage) {
		fault = outage // keeps the text of the alert
	}
	if h.failsProbes() || time.Since(e.since) >= e.watcher.Limits.Outage {
		e.setOutage(fault, false)
	}
	return true
}

// areAlike reports whether one defect can show as both causes, depending on the timing.
func areAlike(a, b ingress.Cause) bool {
	areAmong := func(causes ...ingress.Cause) bool { return slices.Contains(causes, a) && slices.Contains(causes, b) }
	return a == b || areAmong(ingress.ConnectTimeout, ingress.ConnectFailed) || areAmong(ingress.ConnectionClosed, ingress.InvalidResponse)
}

// pass applies a finding without a fault, and reports whether the examination goes on.
func (e *examination) pass(found finding, endpoints []ingress.Endpoint) bool {
	h, s := e.health, e.health.suspicion
	if found.root.succeeded() {
		h.history.Worked = true
	}

	// An application that fails nearly always may pass once.
	e.passed++
	if e.passed == 1 && (s.fault.Cause == ingress.ServerError || h.history.Outage.Cause == ingress.ServerError) {
		return true
	}

	// What clients have seen while probes failed says nothing about the time after that.
	if !e.since.IsZero() {
		s.losses = losses{last: s.losses.last}
		e.since = time.Time{}
	}

	if h.failsProbes() {
		e.end()
		return false
	}

	isReplaced := h.history.PassesProbes && !hasEndpointOf(endpoints, h.history.Outage)
	if isReplaced && hasEndpointOf(endpoints, s.losses.fault) {
		e.setOutage(s.losses.fault, true)
	}
	return true
}

// probedFault returns the fault of the whole route that a probe shows, or zero.
func (e *examination) probedFault(r *Route, found finding) ingress.Fault {
	h, s, calm := e.health, e.health.suspicion, e.watcher.Limits.Calm
	root, isKnown := found.root.Fault, h.failsProbes()

	isFault := false
	switch {
	case root.Cause == "":

	case found.landing != section{}:
		// The target of a redirect may need a cookie, so clients must have lost it too.
		lost := s.failed[found.landing]
		isFault = (lost != nil && lost.nearlyAllFail()) || (isKnown && !s.succeeded.has(found.landing))

	case time.Since(s.root.lastSuccess) < calm && s.root.hasRecovered(calm):
	// Clients get the same URL, so the application rejects only probes.

	case isRejection(root) && !h.trustsProbes(r) && !isKnown && h.history.Sections != sectionSet{} && !s.isNearSuccess:
	// Only scanners and probes have failed, far from all that has worked.

	case found.root.Status == 0 && found.unknown.Status == 0 && s.lastAnswer.Before(found.start):
		// An endpoint for long polls may hold every request, and its clients wait.
		isFault = root.Cause != ingress.NoResponse || isKnown || s.abandoned || h.history.Prompt

	case root.Cause == ingress.NoResponse:
		isFault = h.trustsProbes(r) && (isKnown || s.abandoned)

	case h.history.Worked && (isKnown || s.fault.Cause != ""):
		// A path that has never worked may be the one broken URL of a site, so it needs a second sign.
		isConfirmed := s.all.nearlyAllFail() && s.hasLostSection() && s.fault.Cause == root.Cause
		isUnchanged := isKnown && h.history.Outage.Cause == root.Cause
		isFault = h.trustsProbes(r) || found.unknown.Fault.Cause == ingress.ServerError || isConfirmed || isUnchanged
	}

	if !isFault {
		return ingress.Fault{}
	}
	return root
}

// isRejection reports whether a healthy application may have the fault for each path that it does not know. Catch-all
// handlers answer 500, and nginx can close the connection.
func isRejection(f ingress.Fault) bool {
	return f.Status == http.StatusInternalServerError || f.Cause == ingress.ConnectionClosed
}

func (e *examination) end() {
	e.setOutage(ingress.Fault{}, false)
	e.health.suspicion = nil
	e.health.examining = false
}

func (e *examination) setOutage(fault ingress.Fault, passesProbes bool) {
	history := &e.health.history
	history.PassesProbes = passesProbes

	if history.Outage.Cause == "" {
		e.health.outageStart = time.Now()
	}
	if history.Outage != fault {
		history.Outage = fault
		e.changed()
	}
}

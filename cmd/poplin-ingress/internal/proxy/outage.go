package proxy

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/reconciler/wake"
)

// Watch finds the routes that fail as a whole, until ctx ends. It calls changed when such an outage begins or ends.
//
// The requests of clients cannot show that alone: one client with a broken URL looks like a broken site, a long poll like
// an endpoint that hangs, and a site without clients like a repaired one. So they raise a suspicion, and probes test it.
func (p *Proxy) Watch(ctx context.Context, changed func()) {
	var running sync.WaitGroup
	defer running.Wait()

	// The pause lets further requests dispel a suspicion, and limits how often clients can cause probes.
	for wake.Wait(ctx, p.suspected) && wake.Wait(ctx, time.After(p.limits.pause/2)) {
		for key, r := range p.state.Load().byKey {
			if r.health.beginExamination() {
				e := &examination{proxy: p, key: key, health: r.health, changed: changed}
				running.Go(func() { e.run(ctx) })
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
	proxy   *Proxy
	key     ingress.RouteKey
	health  *health
	changed func()

	since  time.Time // from when the route was found to fail, or zero
	passed int       // the findings in a row without a fault
}

func (e *examination) run(ctx context.Context) {
	for e.step(ctx) && wake.Wait(ctx, time.After(e.proxy.limits.pause)) {
	}
}

// step probes the route if that is needed, and reports whether the examination goes on.
func (e *examination) step(ctx context.Context) bool {
	s, h := e.proxy.state.Load(), e.health
	r := s.byKey[e.key]
	if r == nil || r.health != h {
		return false
	}

	h.mu.Lock()
	q := probe{route: r, history: h.history, limits: e.proxy.limits, needsRoot: h.needsRoot()}
	hasEnded := e.endIfClientsSucceed()
	h.mu.Unlock()
	if hasEnded {
		return false
	}

	if r.Refused || len(s.table.Backends[r.Backend]) == 0 {
		e.since = time.Time{}
		return true // the daemon reports that, and the next endpoints may be no better
	}

	e.proxy.probing <- struct{}{}
	found := q.run(ctx, s)
	<-e.proxy.probing

	endpoints := e.proxy.state.Load().table.Backends[r.Backend]
	if ctx.Err() != nil || !hasEndpointOf(endpoints, found.unknown.fault) {
		return true
	}

	h.mu.Lock()
	defer h.mu.Unlock()
	return !e.endIfClientsSucceed() && e.conclude(found, endpoints)
}

func hasEndpointOf(endpoints []ingress.Endpoint, f ingress.Fault) bool {
	return slices.ContainsFunc(endpoints, func(e ingress.Endpoint) bool { return e.Address == f.Endpoint })
}

// needsRoot reports whether a probe must ask for the route's own path. That costs the application more than an unknown
// path, so a slow request is no reason. Like all methods below, it needs health.mu.
func (h *health) needsRoot() bool {
	return h.history.Outage.Cause != "" || h.suspicion.fault.Cause != "" || (h.suspicion.abandoned && h.history.RootWorked)
}

func (e *examination) endIfClientsSucceed() (hasEnded bool) {
	s := e.health.suspicion
	hasOutage := e.health.history.Outage.Cause != ""

	hasEnded = s.hasRecovered(e.proxy.limits.calm) || (!hasOutage && !s.nearlyAllFail())
	if hasEnded {
		e.end()
	}
	return hasEnded
}

func (e *examination) end() {
	e.setOutage(ingress.Fault{}, false)
	e.health.suspicion = nil
	e.health.examining = false
}

// conclude applies the finding of a probe, and reports whether the examination goes on.
func (e *examination) conclude(found finding, endpoints []ingress.Endpoint) bool {
	h, limits := e.health, e.proxy.limits
	outage := h.history.Outage

	fault := h.probedFault(found)
	passesProbes := fault.Cause == ""
	if passesProbes {
		fault = h.clientsFault(found, limits)
	}

	if fault.Cause == "" || !hasEndpointOf(endpoints, fault) {
		return e.pass(found)
	}

	e.passed = 0
	if e.since.IsZero() {
		e.since = found.start
	}
	if areAlike(fault.Cause, outage.Cause) && hasEndpointOf(endpoints, outage) {
		fault = outage // keeps the text of the alert
	}
	if outage.Cause != "" || passesProbes || time.Since(e.since) >= limits.outage {
		e.setOutage(fault, passesProbes)
	}
	return true
}

// areAlike reports whether one defect can show as both causes, depending on the timing.
func areAlike(a, b ingress.Cause) bool {
	areAmong := func(causes ...ingress.Cause) bool { return slices.Contains(causes, a) && slices.Contains(causes, b) }
	return a == b || areAmong(ingress.ConnectTimeout, ingress.ConnectFailed) || areAmong(ingress.ConnectionClosed, ingress.InvalidResponse)
}

// pass applies a finding without a fault, and reports whether the examination goes on.
func (e *examination) pass(found finding) bool {
	h, s := e.health, e.health.suspicion
	if found.root.succeeded() {
		h.history.Worked = true
	}

	// An application that fails nearly always may pass once.
	e.passed++
	if e.passed == 1 && (s.fault.Cause == ingress.ServerError || h.history.Outage.Cause == ingress.ServerError) {
		return true
	}
	e.since = time.Time{}

	// While requests keep failing, further paths may turn out to be lost.
	if h.history.Outage.Cause == "" && s.fault.Cause != "" && time.Since(s.lastTrouble) < e.proxy.limits.calm {
		return true
	}
	e.end()
	return false
}

// probedFault returns the fault of the whole route that a probe shows, or zero.
func (h *health) probedFault(found finding) ingress.Fault {
	s, root := h.suspicion, found.root.fault
	isKnown := h.history.Outage.Cause != ""

	switch {
	case root.Cause == "":
		return ingress.Fault{}

	case found.root.status == 0 && found.unknown.status == 0:
		// An endpoint for long polls may hold every request, and its clients wait.
		mayBeSlow := root.Cause == ingress.NoResponse && !isKnown && !s.abandoned && !h.history.Prompt
		if !mayBeSlow && s.lastAnswer.Before(found.start) {
			return root
		}

	case root.Cause == ingress.NoResponse:
		if h.history.RootWorked && (isKnown || s.abandoned) {
			return root
		}

	// The route's own path may be the one broken URL of a site, so it needs a second sign.
	case h.history.Worked && (isKnown || s.fault.Cause != ""):
		hasLostPaths := s.lostCount > 0 && s.fault.Cause == root.Cause
		if h.history.RootWorked || found.unknown.fault.Cause != "" || hasLostPaths || h.history.Outage.Cause == root.Cause {
			return root
		}
	}
	return ingress.Fault{}
}

// clientsFault returns the fault of a route that passes its probes although the URLs that have worked fail, or zero.
// An application without its database may still have a start page, and an API has none at all.
func (h *health) clientsFault(found finding, l limits) ingress.Fault {
	s := h.suspicion

	working := 0
	for _, hash := range h.working {
		if hash != 0 {
			working++
		}
	}
	hasLostAll := s.lostCount > 0 && s.lostCount >= working && !found.root.succeeded()

	// What clients have seen during an outage that probes showed says nothing about the time after it.
	isOutdated := h.history.Outage.Cause != "" && !h.history.PassesProbes
	isCurrent := s.fault.Cause == ingress.ServerError && s.successes&1 == 0 && time.Since(s.lastTrouble) < l.calm
	isLasting := s.lastTrouble.Sub(s.firstLoss) >= l.outage

	switch {
	case (s.lostCount == manyPaths || hasLostAll) && isCurrent && isLasting && !isOutdated:
		return s.fault
	case h.history.PassesProbes:
		return h.history.Outage
	}
	return ingress.Fault{}
}

func (e *examination) setOutage(fault ingress.Fault, passesProbes bool) {
	history := &e.health.history
	history.PassesProbes = passesProbes

	if history.Outage != fault {
		history.Outage = fault
		e.changed()
	}
}

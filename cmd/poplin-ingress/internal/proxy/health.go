package proxy

import (
	"cmp"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/reconciler/wake"
)

// History is what a proxy has learned about a route, and passes on to its successor.
type History struct {
	// Worked says that an endpoint has answered with a status below 500, and Prompt that one has done so without delay.
	Worked bool `json:"worked,omitempty"`
	Prompt bool `json:"prompt,omitempty"`
	// RootWorked says that the route's own path has succeeded without delay.
	RootWorked bool `json:"rootWorked,omitempty"`
	GRPC       bool `json:"grpc,omitempty"`
	// Sections has those in which a request has succeeded.
	Sections sectionSet `json:"sections,omitzero"`

	// Host and Secure are those of the last request that succeeded, or else of the first one. Probes use them.
	Host   string `json:"host,omitempty"`
	Secure bool   `json:"secure,omitempty"`

	Outage ingress.Fault `json:"outage,omitzero"`
	// PassesProbes says that only the requests of clients show the outage, so probes cannot show its end.
	PassesProbes bool `json:"passesProbes,omitempty"`

	LoginOutage ingress.Fault `json:"loginOutage,omitzero"`
}

// health records how the requests for one route end. Its size does not depend on them.
type health struct {
	mu      sync.Mutex
	history History
	// working has the hashes of the last URLs that have succeeded without delay.
	working urlSet
	speeds  speeds
	// suspicion is nil until a request fails or waits. Proxy.Watch then examines the route.
	suspicion   *suspicion
	examining   bool
	outageStart time.Time // zero for an outage that a previous process has found
	login       loginHealth
	openLogin   openLogin

	minutes       [ingress.RecentMinutes]minute
	lastError     ingress.Fault
	lastErrorTime time.Time
}

type minute struct {
	number           int64 // since 1970
	requests, errors uint32
}

// isServerError reports whether a status blames the server. Any client can get 501 and 505 with an unusual request.
func isServerError(status int) bool {
	return status >= 500 && status != http.StatusNotImplemented && status != http.StatusHTTPVersionNotSupported
}

// record notes how an exchange has gone.
func (h *health) record(x *exchange, end ending) {
	now := time.Now()
	fault := ingress.Fault{Cause: x.cause, Endpoint: x.endpoint}
	v := visitOf(x)

	h.mu.Lock()
	defer h.mu.Unlock()

	h.recordVerdict(x)
	h.openLogin.noteVerdict(x)

	// A stream may be idle until its client leaves.
	hasStalled := end == stalled && (x.length >= 0 || h.hasWorked(v) || h.speeds.isFast(v.pattern))
	isUnanswered := x.status == statusClientClosed && x.endpoint.IsValid() && x.body.failure() == nil

	switch {
	case end == cut:
		fault.Cause = ingress.ConnectionClosed
		h.recordFailure(x, v, fault)
	case hasStalled || (isUnanswered && !x.answered):
		h.recordAbandoned(x, v)
		fault = h.history.Outage // without one, the client is merely impatient
	case x.answered:
		fault = ingress.Fault{}
		if x.status >= 500 {
			fault = ingress.Fault{Cause: ingress.ServerError, Endpoint: x.endpoint, Status: x.status}
		}
		h.recordAnswer(x, v, fault, end)
	case x.status == http.StatusBadGateway || x.status == http.StatusGatewayTimeout:
		h.recordFailure(x, v, fault)
	case x.status == http.StatusServiceUnavailable:
		fault = x.verdict.fault
	default:
		fault = ingress.Fault{}
	}

	number := now.Unix() / 60
	m := &h.minutes[uint64(number)%ingress.RecentMinutes]
	if m.number != number {
		*m = minute{number: number}
	}
	m.requests++

	if x.status >= 500 || fault.Cause != "" {
		m.errors++
		h.lastError = cmp.Or(fault, ingress.Fault{Cause: ingress.NotForwarded})
		h.lastErrorTime = now
	}
}

// recordAnswer notes the response of an endpoint. One with 4xx is neither a success nor a failure: a broken application
// still has 404 for a scanner.
func (h *health) recordAnswer(x *exchange, v visit, fault ingress.Fault, end ending) {
	if x.status < 500 {
		h.history.Worked = true
		h.history.Prompt = h.history.Prompt || x.latency < x.proxy.limits.prompt
	}

	if isServerError(x.status) {
		h.recordFailure(x, v, fault)
	} else if x.status < 400 {
		h.recordSuccess(x, v, end)
	}

	if s, answered := h.suspicion, x.start.Add(x.latency); s != nil && answered.After(s.lastAnswer) {
		s.lastAnswer = answered
	}
}

func (h *health) recordSuccess(x *exchange, v visit, end ending) {
	h.history.Sections.add(v.section)
	h.history.Sections.add(v.family)
	h.history.noteRequest(x)
	if end == whole {
		h.recordSpeed(x, v)
	}

	// The end of a long response says nothing about failures that came after its header.
	s, answered := h.suspicion, x.start.Add(x.latency)
	if s != nil && (answered.After(s.all.lastFailure) || time.Since(answered) < x.proxy.limits.prompt) {
		s.addSuccess(v)
	}
}

// recordSpeed notes how long a whole response has taken.
func (h *health) recordSpeed(x *exchange, v visit) {
	limits := &x.proxy.limits
	beganPromptly := x.latency < limits.prompt
	isPrompt := beganPromptly && !x.hasStreamedFor(limits.prompt)

	if isPrompt {
		h.working.add(v.url)
	} else {
		h.working.remove(v.url)
	}

	h.speeds.add(v.pattern, isPrompt)
	if v.isRoot {
		h.history.RootWorked = beganPromptly && !x.hasStreamedFor(limits.probe) && x.status != http.StatusSwitchingProtocols
	}
}

func (h *History) noteRequest(x *exchange) {
	if h.Host != x.host {
		h.Host = strings.Clone(x.host)
	}
	h.Secure = x.origin.secure
	h.GRPC = h.GRPC || (x.request.ProtoMajor == 2 && isGRPC(x.request))
}

func (h *health) recordFailure(x *exchange, v visit, fault ingress.Fault) {
	s := h.suspect(x)
	s.hasNews = s.hasNews || !areAlike(fault.Cause, s.fault.Cause)
	s.fault = fault
	s.isNearSuccess = s.isNearSuccess || h.history.Sections.has(v.family)

	h.recordLoss(x, v, fault)
}

// recordAbandoned notes that a client has left without a whole response. That is normal for a long poll, so it is a loss
// only for a request that is known to be fast.
func (h *health) recordAbandoned(x *exchange, v visit) {
	h.suspect(x).abandoned = true

	if time.Since(x.start) >= x.proxy.limits.prompt && (h.hasWorked(v) || h.speeds.isFast(v.pattern)) {
		h.recordLoss(x, v, ingress.Fault{Cause: ingress.NoResponse, Endpoint: x.endpoint})
	}
}

// hasWorked reports whether the very URL of a visit is known to have succeeded without delay.
func (h *health) hasWorked(v visit) bool {
	return h.working.has(v.url) || (v.isRoot && h.history.RootWorked)
}

// recordLoss notes a failure if its section has worked. Scanners cause failures in the others.
func (h *health) recordLoss(x *exchange, v visit, fault ingress.Fault) {
	if !h.history.Sections.has(v.section) {
		return
	}
	h.suspicion.addLoss(v, fault, h.hasWorked(v))

	l := &h.suspicion.losses
	l.last = time.Now()
	l.fault = fault
	if l.first.IsZero() {
		l.first = x.start
		return
	}
	if l.last.Sub(l.first) < x.proxy.limits.outage {
		return
	}

	if h.hasWorked(v) {
		l.urls.add(v.url)
	}
	if fault.Cause == ingress.NoResponse && !h.speeds.isFast(v.pattern) {
		return // all clients of one long poll may give up
	}

	l.clients.add(networkOf(x.origin.client))
	l.paths.add(v.path)
	if h.hasWorked(v) {
		isSpared := func(url uint64) bool { return url != 0 && !l.urls.has(url) }
		l.wholeRoute = x.route.Match == ingress.Exact || !slices.ContainsFunc(h.working[:], isSpared)
	}
}

// recordWait notes that an exchange has no response yet. It may never get one.
func (h *health) recordWait(x *exchange) {
	h.mu.Lock()
	defer h.mu.Unlock()

	h.suspect(x)
}

// suspect counts a request that has not succeeded, and has the route examined.
func (h *health) suspect(x *exchange) *suspicion {
	if h.suspicion == nil {
		h.suspicion = newSuspicion()
		wake.Signal(x.proxy.suspected)
	}
	if h.history.Host == "" {
		h.history.noteRequest(x)
	}

	h.suspicion.all.add(false)
	h.suspicion.hasNews = h.suspicion.hasNews || h.history.Outage.Cause == ""
	return h.suspicion
}

// isUnreachableFor reports whether connections have failed for longer than a limit, or always.
func (h *health) isUnreachableFor(limit time.Duration) bool {
	h.mu.Lock()
	defer h.mu.Unlock()

	isUnreachable := h.history.Outage.Cause == ingress.ConnectTimeout || h.history.Outage.Cause == ingress.HandshakeFailed
	return isUnreachable && (!h.history.Worked || time.Since(h.outageStart) > limit)
}

func (h *health) state(now time.Time) ingress.RouteState {
	h.mu.Lock()
	defer h.mu.Unlock()

	s := ingress.RouteState{LastError: h.lastError, LastErrorTime: h.lastErrorTime, Outage: h.history.Outage}
	s.LoginOutage = h.history.LoginOutage
	s.LoginIsOpen = h.openLogin.isOpen
	for _, m := range h.minutes {
		if age := now.Unix()/60 - m.number; age >= 0 && age < ingress.RecentMinutes {
			s.Requests += m.requests
			s.Errors += m.errors
		}
	}
	return s
}

// maxRouteStates keeps a report within the size that the daemon accepts.
const maxRouteStates = 5000

// RouteStates returns the states of the routes that have had recent requests or any error, the worst first.
func (p *Proxy) RouteStates() []ingress.RouteState {
	var all []ingress.RouteState
	for key, r := range p.state.Load().byKey {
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

// Histories returns the value of Options.Histories for the next process.
func (p *Proxy) Histories() map[ingress.RouteKey]History {
	all := map[ingress.RouteKey]History{}
	for key, r := range p.state.Load().byKey {
		r.health.mu.Lock()
		if r.health.history != (History{}) {
			all[key] = r.health.history
		}
		r.health.mu.Unlock()
	}
	return all
}

// healthOf returns the health that a route has in the old state, or else a new one.
func (p *Proxy) healthOf(key ingress.RouteKey, old *state) *health {
	if r := old.byKey[key]; r != nil {
		return r.health
	}

	h := &health{history: p.inherited[key], speeds: speeds{}}
	delete(p.inherited, key)
	if h.history.Outage.Cause != "" {
		h.suspicion = newSuspicion()
		h.suspicion.losses.last = time.Now()
	}
	return h
}

package outage

import (
	"cmp"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/wake"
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
	watcher *Watcher
	// visitorsCheck is held while a request waits for a check of the login.
	visitorsCheck sync.Mutex

	mu      sync.Mutex
	history History
	// working has the hashes of the last URLs that have succeeded without delay.
	working urlSet
	speeds  speeds
	// suspicion is nil until a request fails or waits. Watcher.Run then examines the route.
	suspicion   *suspicion
	examining   bool
	outageStart time.Time // zero for an outage that a previous process has found
	login       loginHealth
	openLogin   openLogin

	minutes       [ingress.RecentMinutes]minute
	lastError     ingress.Fault
	lastErrorTime time.Time
	// succeeded is the endpoint of the last success.
	succeeded     netip.AddrPort
	succeededTime time.Time
}

type minute struct {
	number           int64 // since 1970
	requests, errors uint32
}

// IsServerError reports whether a status blames the server. Any client can get 501 and 505 with an unusual request.
func IsServerError(status int) bool {
	return status >= 500 && status != http.StatusNotImplemented && status != http.StatusHTTPVersionNotSupported
}

// Record notes how an exchange has gone.
func (r *Route) Record(x *Exchange, end Ending) {
	h := r.health
	x.route = r

	now := time.Now()
	fault := ingress.Fault{Cause: x.Cause, Endpoint: x.Endpoint}
	v := visitOf(x)

	h.mu.Lock()
	defer h.mu.Unlock()

	h.recordVerdict(x)
	h.noteVerdict(x)

	// A stream may be idle until its client leaves.
	hasStalled := end == Stalled && (x.Length >= 0 || h.hasWorked(v) || h.speeds.isFast(v.pattern))

	switch {
	case end == Cut:
		fault.Cause = ingress.ConnectionClosed
		h.recordFailure(x, v, fault)
	case hasStalled || (x.IsAbandoned && !x.Answered):
		h.recordAbandoned(x, v)
		fault = h.history.Outage // without one, the client is merely impatient
	case x.Answered:
		fault = ingress.Fault{}
		if x.Status >= 500 {
			fault = ingress.Fault{Cause: ingress.ServerError, Endpoint: x.Endpoint, Status: x.Status}
		}
		h.recordAnswer(x, v, fault, end)
	case x.Status == http.StatusBadGateway || x.Status == http.StatusGatewayTimeout:
		h.recordFailure(x, v, fault)
	case x.Status == http.StatusServiceUnavailable:
		fault = x.Verdict.Fault
	default:
		fault = ingress.Fault{}
	}

	number := now.Unix() / 60
	m := &h.minutes[uint64(number)%ingress.RecentMinutes]
	if m.number != number {
		*m = minute{number: number}
	}
	m.requests++

	if x.Status >= 500 || fault.Cause != "" {
		m.errors++
		h.lastError = cmp.Or(fault, ingress.Fault{Cause: ingress.NotForwarded})
		h.lastErrorTime = now
	} else if x.Answered && x.Status < 400 {
		h.succeeded = x.Endpoint
		h.succeededTime = now
	}
}

// recordAnswer notes the response of an endpoint. One with 4xx is neither a success nor a failure: a broken application
// still has 404 for a scanner.
func (h *health) recordAnswer(x *Exchange, v visit, fault ingress.Fault, end Ending) {
	if x.Status < 500 {
		h.history.Worked = true
		h.history.Prompt = h.history.Prompt || x.Latency < h.watcher.Limits.Prompt
	}

	if IsServerError(x.Status) {
		h.recordFailure(x, v, fault)
	} else if x.Status < 400 {
		h.recordSuccess(x, v, end)
	}

	if s, answered := h.suspicion, x.Start.Add(x.Latency); s != nil && answered.After(s.lastAnswer) {
		s.lastAnswer = answered
	}
}

func (h *health) recordSuccess(x *Exchange, v visit, end Ending) {
	h.history.Sections.add(v.section)
	h.history.Sections.add(v.family)
	h.history.noteRequest(x.Site)
	if end == Whole {
		h.recordSpeed(x, v)
	}

	// The end of a long response says nothing about failures that came after its header.
	s, answered := h.suspicion, x.Start.Add(x.Latency)
	if s != nil && (answered.After(s.all.lastFailure) || time.Since(answered) < h.watcher.Limits.Prompt) {
		s.addSuccess(v)
	}
}

// recordSpeed notes how long a whole response has taken.
func (h *health) recordSpeed(x *Exchange, v visit) {
	limits := &h.watcher.Limits
	beganPromptly := x.Latency < limits.Prompt
	isPrompt := beganPromptly && !x.HasStreamedFor(limits.Prompt)

	if isPrompt {
		h.working.add(v.url)
	} else {
		h.working.remove(v.url)
	}

	h.speeds.add(v.pattern, isPrompt)
	if v.isRoot {
		h.history.RootWorked = beganPromptly && !x.HasStreamedFor(limits.Probe) && x.Status != http.StatusSwitchingProtocols
	}
}

func (h *History) noteRequest(site Site) {
	if h.Host != site.Host {
		h.Host = strings.Clone(site.Host)
	}
	h.Secure = site.Secure
	h.GRPC = h.GRPC || site.GRPC
}

func (h *health) recordFailure(x *Exchange, v visit, fault ingress.Fault) {
	s := h.suspect(x.Site)
	s.hasNews = s.hasNews || !areAlike(fault.Cause, s.fault.Cause)
	s.fault = fault
	s.isNearSuccess = s.isNearSuccess || h.history.Sections.has(v.family)

	h.recordLoss(x, v, fault)
}

// recordAbandoned notes that a client has left without a whole response. That is normal for a long poll, so it is a loss
// only for a request that is known to be fast.
func (h *health) recordAbandoned(x *Exchange, v visit) {
	h.suspect(x.Site).abandoned = true

	if time.Since(x.Start) >= h.watcher.Limits.Prompt && (h.hasWorked(v) || h.speeds.isFast(v.pattern)) {
		h.recordLoss(x, v, ingress.Fault{Cause: ingress.NoResponse, Endpoint: x.Endpoint})
	}
}

// hasWorked reports whether the very URL of a visit is known to have succeeded without delay.
func (h *health) hasWorked(v visit) bool {
	return h.working.has(v.url) || (v.isRoot && h.history.RootWorked)
}

// recordLoss notes a failure if its section has worked. Scanners cause failures in the others.
func (h *health) recordLoss(x *Exchange, v visit, fault ingress.Fault) {
	if !h.history.Sections.has(v.section) {
		return
	}
	h.suspicion.addLoss(v, fault, h.hasWorked(v))

	l := &h.suspicion.losses
	l.last = time.Now()
	l.fault = fault
	if l.first.IsZero() {
		l.first = x.Start
		return
	}
	if l.last.Sub(l.first) < h.watcher.Limits.Outage {
		return
	}

	if h.hasWorked(v) {
		l.urls.add(v.url)
	}
	if fault.Cause == ingress.NoResponse && !h.speeds.isFast(v.pattern) {
		return // all clients of one long poll may give up
	}

	l.clients.add(x.Client)
	l.paths.add(v.path)
	if h.hasWorked(v) {
		isSpared := func(url uint64) bool { return url != 0 && !l.urls.has(url) }
		l.wholeRoute = x.route.Match == schema.MatchExact || !slices.ContainsFunc(h.working[:], isSpared)
	}
}

// RecordWait notes that an exchange has no response yet. It may never get one. r may be nil.
func (r *Route) RecordWait(site Site) {
	if r == nil {
		return
	}

	r.health.mu.Lock()
	defer r.health.mu.Unlock()

	r.health.suspect(site)
}

// suspect counts a request that has not succeeded, and has the route examined.
func (h *health) suspect(site Site) *suspicion {
	if h.suspicion == nil {
		h.suspicion = newSuspicion()
		wake.Signal(h.watcher.suspected)
	}
	if h.history.Host == "" {
		h.history.noteRequest(site)
	}

	h.suspicion.all.add(false)
	h.suspicion.hasNews = h.suspicion.hasNews || h.history.Outage.Cause == ""
	return h.suspicion
}

// IsUnreachableFor reports whether connections have failed for longer than a limit, or always. r may be nil.
func (r *Route) IsUnreachableFor(limit time.Duration) bool {
	if r == nil {
		return false
	}

	h := r.health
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
	if now.Sub(h.succeededTime) < ingress.RecentMinutes*time.Minute {
		s.Succeeded = h.succeeded
	}

	for _, m := range h.minutes {
		if age := now.Unix()/60 - m.number; age >= 0 && age < ingress.RecentMinutes {
			s.Requests += m.requests
			s.Errors += m.errors
		}
	}
	return s
}

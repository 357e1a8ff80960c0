package proxy

import (
	"cmp"
	"hash/maphash"
	"math/bits"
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

	// Host and Secure are those of the last request that succeeded, or else of the first one. Probes use them.
	Host   string `json:"host,omitempty"`
	Secure bool   `json:"secure,omitempty"`

	Outage ingress.Fault `json:"outage,omitzero"`
	// PassesProbes says that only the requests of clients show the outage, so probes cannot show its end.
	PassesProbes bool `json:"passesProbes,omitempty"`
}

// health records how the requests for one route end. Its size does not depend on them.
type health struct {
	mu      sync.Mutex
	history History
	// working has hashes of URLs that have succeeded. A hash replaces the earlier one in its slot.
	working [64]uint32
	// suspicion is nil until a request fails or waits. Proxy.Watch then examines the route.
	suspicion *suspicion
	examining bool

	minutes       [ingress.RecentMinutes]minute
	lastError     ingress.Fault
	lastErrorTime time.Time
}

type minute struct {
	number           int64 // since 1970
	requests, errors uint32
}

// manyPaths is how many paths that have worked must fail to show an outage without a probe.
const manyPaths = 3

// suspicion has the requests for a route since one of them has failed or waited.
type suspicion struct {
	// successes has a bit for each of the last requests, of which there are at most 16. The lowest is the latest.
	successes uint16
	requests  int

	lastAnswer  time.Time // of an endpoint, with any status
	lastTrouble time.Time
	fault       ingress.Fault // of the last request that got 5xx
	abandoned   bool          // a client has left without a response

	// lost has the hashes of lostCount paths that have worked, and now fail.
	lost      [manyPaths]uint64
	lostCount int
	firstLoss time.Time
}

func (s *suspicion) add(succeeded bool) {
	s.requests = min(s.requests+1, 16)
	s.successes <<= 1
	if succeeded {
		s.successes |= 1
	}
}

// nearlyAllFail reports whether at most a quarter of the last requests have succeeded.
func (s *suspicion) nearlyAllFail() bool { return 4*bits.OnesCount16(s.successes) <= s.requests }

// hasRecovered reports whether clients succeed again. It asks for more than the end of nearlyAllFail, so that a single
// success among failures does not end an outage.
func (s *suspicion) hasRecovered(calm time.Duration) bool {
	const lastFour = 0b1111
	isCalm := s.successes&1 == 1 && time.Since(s.lastTrouble) > calm
	return isCalm || s.successes&lastFour == lastFour || bits.OnesCount16(s.successes) >= 8
}

// isServerError reports whether a status blames the server. Any client can get 501 and 505 with an unusual request.
func isServerError(status int) bool {
	return status >= 500 && status != http.StatusNotImplemented && status != http.StatusHTTPVersionNotSupported
}

// record notes the status of an exchange, which has taken latency.
func (h *health) record(x *exchange, latency time.Duration) {
	now := x.start.Add(latency)
	fault := ingress.Fault{Cause: x.cause, Endpoint: x.endpoint}

	h.mu.Lock()
	defer h.mu.Unlock()

	switch {
	case x.answered:
		fault.Cause = ingress.ServerError
		fault.Status = x.status
		h.recordAnswer(x, fault, latency)
	case x.status == http.StatusBadGateway:
		h.recordFailure(x, fault)
	case x.status == statusClientClosed && x.endpoint.IsValid() && x.body.failure() == nil:
		h.suspect(x).abandoned = true
		fault = h.history.Outage // without one, the client is merely impatient
	default:
		fault = ingress.Fault{}
	}

	number := now.Unix() / 60
	m := &h.minutes[uint64(number)%ingress.RecentMinutes]
	if m.number != number {
		*m = minute{number: number}
	}
	m.requests++

	if x.status >= 500 || (!x.answered && fault.Cause != "") {
		m.errors++
		h.lastError = cmp.Or(fault, ingress.Fault{Cause: ingress.NotForwarded})
		h.lastErrorTime = now
	}
}

// recordAnswer notes the response of an endpoint. One with 4xx is neither a success nor a failure: a broken application
// still has 404 for a scanner.
func (h *health) recordAnswer(x *exchange, fault ingress.Fault, latency time.Duration) {
	isPrompt := latency < x.proxy.limits.prompt
	if x.status < 500 {
		h.history.Worked = true
		h.history.Prompt = h.history.Prompt || isPrompt
	}

	if isServerError(x.status) {
		h.recordFailure(x, fault)
	} else if x.status < 400 {
		h.recordSuccess(x, isPrompt)
	}

	if h.suspicion != nil {
		h.suspicion.lastAnswer = x.start.Add(latency)
	}
}

func (h *health) recordSuccess(x *exchange, isPrompt bool) {
	slot, hash := h.slotOf(x)
	*slot = hash

	h.history.noteRequest(x)
	if x.path.decoded == x.route.root() && x.request.Method == http.MethodGet && x.request.URL.RawQuery == "" {
		h.history.RootWorked = isPrompt && x.status != http.StatusSwitchingProtocols
	}
	if h.suspicion != nil {
		h.suspicion.add(true)
	}
}

func (h *History) noteRequest(x *exchange) {
	if h.Host != x.host {
		h.Host = strings.Clone(x.host)
	}
	h.Secure = x.origin.secure
	h.GRPC = h.GRPC || (x.request.ProtoMajor == 2 && isGRPC(x.request))
}

func (h *health) recordFailure(x *exchange, fault ingress.Fault) {
	s := h.suspect(x)
	s.fault = fault

	slot, hash := h.slotOf(x)
	path := maphash.String(x.proxy.seed, x.path.decoded)
	if *slot == hash && s.lostCount < manyPaths && !slices.Contains(s.lost[:s.lostCount], path) {
		s.lost[s.lostCount] = path
		s.lostCount++
		s.firstLoss = cmp.Or(s.firstLoss, s.lastTrouble)
	}
}

// slotOf returns the hash of a request's URL, which is never 0, and its place in h.working.
func (h *health) slotOf(x *exchange) (slot *uint32, hash uint32) {
	sum := maphash.Comparable(x.proxy.seed, [...]string{x.request.Method, x.host, x.path.decoded, x.request.URL.RawQuery})
	return &h.working[sum%uint64(len(h.working))], uint32(sum>>32) | 1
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
		h.suspicion = new(suspicion)
		wake.Signal(x.proxy.suspected)
	}
	if h.history.Host == "" {
		h.history.noteRequest(x)
	}

	h.suspicion.add(false)
	h.suspicion.lastTrouble = time.Now()
	return h.suspicion
}

func (h *health) state(now time.Time) ingress.RouteState {
	h.mu.Lock()
	defer h.mu.Unlock()

	s := ingress.RouteState{LastError: h.lastError, LastErrorTime: h.lastErrorTime, Outage: h.history.Outage}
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
		return cmp.Or(cmp.Compare(b.Outage.Cause, a.Outage.Cause), cmp.Compare(b.Errors, a.Errors))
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

	h := &health{history: p.inherited[key]}
	delete(p.inherited, key)
	if h.history.Outage.Cause != "" {
		h.suspicion = &suspicion{lastTrouble: time.Now()}
	}
	return h
}

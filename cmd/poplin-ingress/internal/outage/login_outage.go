package outage

import (
	"cmp"
	"context"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/schema/wake"
)

// loginHealth says whether the login server of a route is in doubt. It needs health.mu.
type loginHealth struct {
	isSuspect   bool // the last request got no verdict
	isExamining bool
	lastVerdict time.Time // for a client
	// losses has the responses with 5xx since a user last got in. Probes miss a server that fails only for sessions.
	losses losses
}

// recordVerdict notes what the login server has said about an exchange, if it was asked.
func (h *health) recordVerdict(x *Exchange) {
	if l := &h.login.losses; x.Verdict.Status/100 == 2 {
		*l = losses{}
	} else if IsServerError(x.Verdict.Fault.Status) {
		if time.Since(l.last) > h.watcher.Limits.Stale {
			l.first = x.Start
		}

		l.last = x.Start
		l.fault = x.Verdict.Fault
		if time.Since(l.first) >= h.watcher.Limits.Outage {
			l.clients.add(x.Client)
		}
	}

	switch {
	case x.Verdict.Status != 0:
		h.login.lastVerdict = x.Start
		if h.history.Sections == (sectionSet{}) {
			h.history.noteRequest(x.Site) // until a request succeeds, probes use a host that the server knows
		}
	case x.Verdict.Fault.Cause != "" && !h.login.isSuspect:
		h.login.isSuspect = true
		if h.history.Host == "" {
			h.history.noteRequest(x.Site)
		}
		wake.Signal(h.watcher.suspected)
	}
}

func (h *health) beginLoginExamination() bool {
	h.mu.Lock()
	defer h.mu.Unlock()

	if h.login.isExamining || (!h.login.isSuspect && h.history.LoginOutage.Cause == "") {
		return false
	}
	h.login.isExamining = true
	return true
}

// examineLogin asks the login server of a route about an anonymous visitor, until it gives a verdict. One client cannot
// show an outage, because it may have caused the error with its headers.
func (e *examination) examineLogin(ctx context.Context) {
	for {
		var fault ingress.Fault
		if r := e.route(); r.asksLoginServer() {
			e.watcher.probing <- struct{}{}
			fault = r.askAboutStartPage(ctx).Fault
			<-e.watcher.probing
		}

		if ctx.Err() != nil || !e.judgeLogin(fault) || !wake.Wait(ctx, time.After(e.watcher.Limits.Pause)) {
			return
		}
	}
}

// route returns the current version of the examined route, or nil if it has left the table.
func (e *examination) route() *Route {
	if r := e.watcher.state.Load().byKey[e.key]; r != nil && r.health == e.health {
		return r
	}
	return nil
}

// asksLoginServer reports whether the route is served behind a login server. r may be nil.
func (r *Route) asksLoginServer() bool { return r != nil && !r.Refused && r.Options.Login != nil }

// askAboutStartPage asks the login server about an anonymous visitor of the route's own path, at a host that it knows.
func (r *Route) askAboutStartPage(ctx context.Context) Verdict {
	path := r.Root()
	if !r.paths.Matches(path) {
		path = r.examplePath("")
	}

	r.health.mu.Lock()
	host := cmp.Or(r.health.history.Host, r.exampleHost())
	r.health.mu.Unlock()

	return r.askAsAnonymous(ctx, host, path)
}

func (r *Route) askAsAnonymous(ctx context.Context, host, path string) Verdict {
	r.health.mu.Lock()
	site := Site{Host: host, Secure: r.health.history.Secure || r.Redirect}
	r.health.mu.Unlock()

	return r.prober.AskLoginServer(ctx, site, path)
}

// judgeLogin applies the result of a probe, and reports whether the examination goes on.
func (e *examination) judgeLogin(fault ingress.Fault) bool {
	h := e.health
	h.mu.Lock()
	defer h.mu.Unlock()

	// What clients have seen while probes failed says nothing about the time after that.
	if fault.Cause != "" || e.hasFailed {
		h.login.losses = losses{}
	}
	e.hasFailed = fault.Cause != ""

	outage := h.history.LoginOutage
	switch {
	case h.login.losses.clients.areMany(e.watcher.Limits.Stale):
		outage = cmp.Or(outage, h.login.losses.fault)
	case fault.Cause == "" || h.login.lastVerdict.After(e.began):
		outage = ingress.Fault{}
		h.login = loginHealth{losses: h.login.losses}
	case time.Since(e.began) >= e.watcher.Limits.Outage && !areAlike(fault.Cause, outage.Cause):
		outage = fault
	}

	if outage != h.history.LoginOutage {
		h.history.LoginOutage = outage
		e.changed()
	}
	return h.login.isExamining
}

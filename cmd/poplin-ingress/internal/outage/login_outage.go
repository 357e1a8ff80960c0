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
		e.watcher.probing <- struct{}{}
		fault := e.askAsAnonymous(ctx, false).Fault
		<-e.watcher.probing

		if ctx.Err() != nil || !e.judgeLogin(fault) || !wake.Wait(ctx, time.After(e.watcher.Limits.Pause)) {
			return
		}
	}
}

// askAsAnonymous asks the login server about a visitor of the route's own path, or of one below it. The result is zero if the
// route no longer has a login.
func (e *examination) askAsAnonymous(ctx context.Context, isBelow bool) Verdict {
	r := e.watcher.state.Load().byKey[e.key]
	if r == nil || r.health != e.health || r.Refused || r.Options.Login == nil {
		return Verdict{}
	}

	target := r.Root()
	if isBelow {
		target = r.examplePath(ProbeName)
	} else if !r.paths.Matches(target) {
		target = r.examplePath("")
	}

	e.health.mu.Lock()
	site := Site{Host: cmp.Or(e.health.history.Host, r.exampleHost()), Secure: e.health.history.Secure || r.Redirect}
	e.health.mu.Unlock()

	return r.prober.AskLoginServer(ctx, site, target)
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

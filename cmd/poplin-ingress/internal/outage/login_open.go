package outage

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/schema/wake"
)

// openLogin says whether the login server of a route admits everybody, as an ordinary site in auth-url does. It needs health.mu.
//
// Visitors cannot show that, because a server may admit one for its address or for any header. So the proxy asks about an
// anonymous one: when the server is new, and when a verdict contradicts the last answer.
type openLogin struct {
	isOpen     bool
	isKnown    bool // the server has answered the last check
	isDue      bool
	isChecking bool
	changes    int // of the login; a check is void if there was one while it ran
}

// noteLoginServer has a route's login checked if it or its endpoints differ from those in the old state.
func (s *state) noteLoginServer(r *Route, old *state) {
	login := r.Options.Login
	was := old.byKey[r.Key()]
	isSame := was != nil && was.Options.HasLoginsOf(r.Options) && r.Options.HasLoginsOf(was.Options) && was.Refused == r.Refused

	r.health.mu.Lock()
	defer r.health.mu.Unlock()

	check := &r.health.openLogin
	if !isSame {
		*check = openLogin{isChecking: check.isChecking, changes: check.changes + 1}
	}
	if login != nil {
		server := ingress.BackendName(login.Server)
		check.isDue = check.isDue || !isSame || !slices.Equal(s.table.Backends[server], old.table.Backends[server])
	}
}

// noteVerdict has the login checked again if the verdict on an exchange suggests that the server has changed.
func (h *health) noteVerdict(x *Exchange) {
	check := &h.openLogin
	if x.Verdict.Status == 0 || check.isDue {
		return
	}

	isAdmitted := x.Verdict.Status/100 == 2
	isAnonymous := x.Request.Header["Cookie"] == nil && x.Request.Header["Authorization"] == nil
	contradicts := isAdmitted != check.isOpen && (isAnonymous || !isAdmitted)

	if contradicts || (isAdmitted && !check.isKnown) {
		check.isDue = true
		wake.Signal(h.watcher.suspected)
	}
}

// beginLoginCheck reports whether a check is due. wasChecking says that the caller has made the last one.
func (h *health) beginLoginCheck(wasChecking bool) bool {
	h.mu.Lock()
	defer h.mu.Unlock()

	check := &h.openLogin
	if check.isChecking && !wasChecking {
		return false
	}

	check.isChecking = check.isDue
	check.isDue = false
	return check.isChecking
}

// checkLogin finds out whether the login server admits everybody. Its pauses limit how often visitors can cause that.
func (e *examination) checkLogin(ctx context.Context) {
	for {
		e.health.mu.Lock()
		changes := e.health.openLogin.changes
		e.health.mu.Unlock()

		e.watcher.probing <- struct{}{}
		v := e.askAsAnonymous(ctx, false)
		if v.Status/100 == 2 {
			v = e.askAsAnonymous(ctx, true) // a server may open only the start page
		}
		<-e.watcher.probing

		e.health.mu.Lock()
		check := &e.health.openLogin
		check.isKnown = v.Status != 0 && changes == check.changes
		if isOpen := v.Status/100 == 2; check.isKnown && isOpen != check.isOpen {
			check.isOpen = isOpen
			e.changed()
		}
		e.health.mu.Unlock()

		if !wake.Wait(ctx, time.After(e.watcher.Limits.Calm)) || !e.health.beginLoginCheck(true) {
			return
		}
	}
}

// exampleHost returns a host whose requests the route can get.
func (r *Route) exampleHost() string {
	if r.Host == "" {
		return ProbeName + ".invalid"
	}
	return strings.Replace(r.Host, "*", ProbeName, 1)
}

// examplePath returns a typical path of the route, with a text in its open parts.
func (r *Route) examplePath(text string) string {
	return strings.ReplaceAll(r.paths.Examples()[0], "\x02", text) // that byte stands for any text
}

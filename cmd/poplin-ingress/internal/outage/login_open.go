package outage

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/schema/wake"
)

// openLogin says whether the login server of a route admits everybody, as an ordinary site in auth-url does. It needs health.mu.
//
// Visitors cannot show that, because a server may admit one for its address or for any header. So the proxy asks about an
// anonymous one: when the server is new, when a verdict contradicts the last answer, and at intervals while the route is in
// use or closed. A check that gets no answer, or only that of a rate limit, changes nothing.
type openLogin struct {
	isOpen  bool
	isKnown bool // the server has answered the last check
	closes  bool // the route is closed while the login is open
	// checked is the end of the last check that got an answer, or for which a visitor has waited. It is zero if the login or
	// its endpoints have changed since then.
	checked time.Time
	changes int // of the login; a check is void if there was one while it ran

	// Watcher.Run makes the checks that are due.
	isDue, isChecking bool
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
	check.closes = r.ClosesOpenLogin()
	if login == nil {
		return
	}

	if server := ingress.BackendName(login.Server); !isSame || !slices.Equal(s.table.Backends[server], old.table.Backends[server]) {
		check.isDue = true
		check.checked = time.Time{}
	}
}

// HasOpenLogin reports whether the route is closed because its login server admits everybody. The proxy calls it for each
// request that the server has admitted.
//
// Watcher.Run checks the server only after a delay, during which strangers would enter. So two kinds of requests wait for a
// check here: the first request for a new server, and an anonymous request if the last check is older than Limits.Calm.
func (r *Route) HasOpenLogin(request *http.Request) bool {
	if !r.ClosesOpenLogin() {
		return false
	}

	h := r.health
	state := func() (isOpen, needsCheck bool) {
		h.mu.Lock()
		defer h.mu.Unlock()

		check := &h.openLogin
		isSuspect := !check.isOpen && isAnonymous(request) && time.Since(check.checked) >= h.watcher.Limits.Calm
		return check.isOpen, check.checked.IsZero() || isSuspect
	}

	if isOpen, needsCheck := state(); !needsCheck {
		return isOpen
	}

	h.visitorsCheck.Lock()
	defer h.visitorsCheck.Unlock()

	if _, needsCheck := state(); needsCheck {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(request.Context()), h.watcher.Limits.Probe)
		defer cancel()

		if r.checkLogin(ctx, true) {
			wake.Signal(h.watcher.suspected) // Run goes on with the checks, and the next report has the result
		}
	}

	isOpen, _ := state()
	return isOpen
}

func isAnonymous(r *http.Request) bool {
	return r.Header["Cookie"] == nil && r.Header["Authorization"] == nil
}

// noteVerdict has the login checked again if the verdict on an exchange suggests that the server has changed.
func (h *health) noteVerdict(x *Exchange) {
	check := &h.openLogin
	if x.Verdict.Status == 0 || check.isDue {
		return
	}

	isAdmitted := x.Verdict.Status/100 == 2
	contradicts := isAdmitted != check.isOpen && (isAnonymous(x.Request) || !isAdmitted)
	isStale := !check.isKnown || time.Since(check.checked) >= h.watcher.Limits.Eager

	if contradicts || (isAdmitted && isStale) {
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

	check.isChecking = check.isDue || (check.isOpen && check.closes)
	check.isDue = false
	return check.isChecking
}

// watchLogin makes the checks of a route while they are due. Its pauses limit how often visitors can cause them.
func (e *examination) watchLogin(ctx context.Context) {
	for {
		if r := e.route(); r.asksLoginServer() {
			e.watcher.probing <- struct{}{}
			hasChanged := r.checkLogin(ctx, false)
			<-e.watcher.probing

			if hasChanged {
				e.changed()
			}
		}

		if !wake.Wait(ctx, time.After(e.watcher.Limits.Calm)) || e.route() == nil || !e.health.beginLoginCheck(true) {
			return
		}
	}
}

// checkLogin finds out whether the login server admits everybody. isAwaited says that a visitor waits for it.
func (r *Route) checkLogin(ctx context.Context, isAwaited bool) (hasChanged bool) {
	h := r.health
	h.mu.Lock()
	changes := h.openLogin.changes
	h.mu.Unlock()

	// The caller may have waited through a change of the table, and the result must be about the current login.
	if r = h.watcher.state.Load().byKey[r.Key()]; !r.asksLoginServer() || r.health != h {
		return false
	}

	// A server may open only the start page, or only one of the hosts of a wildcard.
	v := r.askAboutStartPage(ctx)
	if v.Status/100 == 2 {
		v = r.askAsAnonymous(ctx, r.exampleHost(), r.examplePath(ProbeName))
	}

	h.mu.Lock()
	defer h.mu.Unlock()

	check := &h.openLogin
	if changes != check.changes {
		return false
	}

	wasOpen := check.isOpen
	if check.isKnown = v.Status != 0 && v.Status != http.StatusTooManyRequests; check.isKnown {
		check.isOpen = v.Status/100 == 2
	}
	if check.isKnown || isAwaited {
		check.checked = time.Now()
	}
	return check.isOpen != wasOpen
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

package outage

import (
	"time"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
)

const FastScore = fastScore

// Inherit makes w the successor of another watcher.
func (w *Watcher) Inherit(old *Watcher) { w.inherited = old.Histories() }

// StateAt returns the state of the only route.
func (w *Watcher) StateAt(now time.Time) ingress.RouteState {
	s := w.state.Load()
	return s.byKey[s.table.Routes[0].Key()].health.state(now)
}

// IsSuspicious reports whether a route is under suspicion.
func (w *Watcher) IsSuspicious() bool {
	return w.hasRoute(func(h *health) bool { return h.suspicion != nil })
}

// HasCheckedLogins reports whether the login server of each route has answered its last check, and no other is due.
func (w *Watcher) HasCheckedLogins() bool {
	return !w.hasRoute(func(h *health) bool { return !h.openLogin.isKnown || h.openLogin.isDue })
}

func (w *Watcher) hasRoute(matches func(*health) bool) bool {
	for _, r := range w.state.Load().byKey {
		r.health.mu.Lock()
		found := matches(r.health)
		r.health.mu.Unlock()

		if found {
			return true
		}
	}
	return false
}

package certificates

import (
	"crypto/tls"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
)

const (
	// The names below a wildcard that is due wait for that long, or for that many failures. Then they get their own orders.
	wildcardPatience = 10 * time.Minute
	wildcardAttempts = 2
)

// cover is what a wildcard does for a name below it. The zero value is nothing.
type cover struct {
	// certificate is the wildcard's if the name is served with it, and otherwise nil.
	certificate *tls.Certificate
	origin      ingress.Origin
	// savesOrder says that the name needs no order for now.
	savesOrder bool
}

// coverOf returns the cover of a name without files. The wildcard's entry must be up to date.
// The caller holds m.mu.
func (m *Manager) coverOf(name string, trust trust, now time.Time) cover {
	if name == wildcardOf(name) {
		return cover{}
	}

	own := m.records[name].Certificate
	hasOwn := own != nil && now.Before(own.pair.Leaf.NotAfter)

	w := m.entries[wildcardOf(name)]
	if w != nil {
		// A name keeps its own certificate beside files, which its clients may not trust.
		if files, _ := m.fromFiles(w, now); files != nil {
			if hasOwn || !validAt(files.Leaf, now) {
				return cover{}
			}

			lasts := files.Leaf.NotAfter.Sub(now) > files.Leaf.NotAfter.Sub(files.Leaf.NotBefore)/10
			return cover{certificate: files, origin: ingress.FromFiles, savesOrder: lasts && own == nil}
		}
	}

	var c cover
	isSound := false
	ordered := m.records[wildcardOf(name)].Certificate

	if w != nil && w.managed {
		// An ordinary renewal may fail for a while. A young certificate that is due may be revoked.
		isSound = w.due.IsZero() || (trust.current(ordered) && !ordered.isYoung(now) && now.Before(ordered.lastRenewal()))
		canWait := !hasOwn || now.Before(own.lastRenewal())
		c.savesOrder = isSound || (canWait && m.isExpected(w, now))
	}

	// Any valid wildcard bridges the time until the name has its own certificate, even if it has left the table.
	if ordered != nil && now.Before(ordered.pair.Leaf.NotAfter) {
		if isSound || !hasOwn || (ordered.Server == own.Server && !trust.current(own) && ordered.Obtained.After(own.Obtained)) {
			c.certificate = &ordered.pair
			c.origin = ordered.Origin
		}
	}
	return c
}

// isExpected reports whether a wildcard that is due will probably arrive soon. While the server is down for this proxy,
// the patience does not run out: all names would be ordered when it is back.
func (m *Manager) isExpected(w *entry, now time.Time) bool {
	acme := m.table.ACME
	f := m.records[w.name].Failure.under(acme)
	if f.Count >= wildcardAttempts || f.isImposed() || now.Sub(latest(w.due, m.outage.under(acme).At)) >= wildcardPatience {
		return false
	}

	for _, p := range m.peers {
		if p.able(w.name, acme) {
			return true
		}
	}
	return m.able(w) || now.Before(m.awaitPeers(w))
}

// retryWildcard ends the back-off of the wildcard above a name for which DNS-01 works again. Otherwise all other names
// below it would be ordered first.
func (m *Manager) retryWildcard(name string) {
	m.mu.Lock()
	defer m.mu.Unlock()

	if w := m.entries[wildcardOf(name)]; w != nil && m.isWatched(w) {
		w.attempts.waive(m.lastFailure(w), w.attempts.fewerThan(hourlyFailures))
	}
}

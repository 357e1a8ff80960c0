package certificates

import (
	"context"
	"errors"
	"hash/crc32"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/schema/wake"
)

const (
	// adviceInterval is the time between two requests for renewal information. Retry-After changes it within the bounds.
	adviceInterval    = 6 * time.Hour
	minAdviceInterval = time.Minute
	maxAdviceInterval = 11 * time.Hour

	// earlyPause is the least age at which the successor of an early renewal is renewed early, too.
	earlyPause = 12 * time.Hour
	maxEarly   = 5
)

// advice is the renewal information (RFC 9773) for a name. Each proxy asks for itself, and again after a start.
type advice struct {
	about *issued
	// renewal is the chosen time in the server's window, or zero.
	renewal time.Time
	// next is the time of the next request, and backoff the pause after the last one if that has failed.
	next    time.Time
	backoff time.Duration
	// early counts the certificates in a row that were replaced while they were young.
	early uint8
}

// follow drops the advice if the name has a new certificate, and reports whether it has.
func (a *advice) follow(c *issued) bool {
	old := a.about
	if old != nil && old.digest == c.digest {
		return false
	}

	early := a.early
	if old != nil && old.isYoung(c.Obtained) {
		early = min(early+1, maxEarly)
	} else if old != nil {
		early = 0
	}
	*a = advice{about: c, early: early}
	return true
}

// renewalOf returns when a certificate is due. The pause grows fourfold with each early renewal, so a server whose
// window is always in the past gets at most four orders in a week.
func (a *advice) renewalOf(c *issued) time.Time {
	if a.renewal.IsZero() || a.about.digest != c.digest {
		return c.renewal()
	}

	at := earliest(a.renewal, c.lastRenewal())
	if a.early > 0 {
		at = latest(at, earliest(c.Obtained.Add(earlyPause<<(2*(a.early-1))), c.renewal()))
	}
	return at
}

// isYoung reports whether less than a third of the certificate's use is over.
func (c *issued) isYoung(now time.Time) bool { return now.Sub(c.Obtained) < c.end().Sub(c.Obtained)/3 }

// lastRenewal returns the time until which a renewal may be put off: three quarters of the lifetime. That is before the
// daemon reports the certificate as expiring.
func (c *issued) lastRenewal() time.Time { return c.renewal().Add(c.end().Sub(c.renewal()) / 4) }

// consultServer keeps the account's email address and the renewal information current.
func (m *Manager) consultServer(ctx context.Context) {
	var sent ingress.ACME
	var resend time.Time

	for ctx.Err() == nil {
		settings, e, c := m.nextQuestion()

		if settings.Server != "" && (settings != sent || time.Now().After(resend)) {
			if err := m.accounts.updateContact(ctx, m.newSession(settings)); err != nil && ctx.Err() == nil {
				m.log.Warn("cannot change the email address of the ACME account", "error", printable(err))
			}
			sent = settings
			resend = time.Now().Add(time.Hour)
		}

		if e != nil {
			m.askAdvice(ctx, settings, e, c)
			continue
		}

		select {
		case <-ctx.Done():
		case <-m.questions:
		case <-wake.NextTick(minAdviceInterval):
		}
	}
}

// followRenewals asks the server at once about the names that have become due only for a peer. That peer may have heard
// of a revocation, and lack the hook or the binding. The caller holds m.mu.
func (m *Manager) followRenewals(last, next *index) {
	if next == nil {
		return
	}

	for name, e := range m.entries {
		s := next.Names[name]
		wasDue := last != nil && last.Names[name].Due
		isSame := e.advice.about != nil && e.advice.about.digest == s.Digest

		if s.Due && !wasDue && isSame && e.due.IsZero() {
			e.advice.next = time.Time{}
			wake.Signal(m.questions)
		}
	}
}

// nextQuestion returns the name whose advice is most overdue, or nil.
func (m *Manager) nextQuestion() (settings ingress.ACME, first *entry, c *issued) {
	m.mu.Lock()
	defer m.mu.Unlock()

	now := time.Now()
	for _, e := range m.entries {
		a := e.advice
		if !e.managed || a.about == nil || now.After(a.about.end()) || now.Before(a.next) {
			continue
		}

		if first == nil || a.next.Before(first.advice.next) {
			first = e
			c = a.about
		}
	}
	return m.table.ACME, first, c
}

func (m *Manager) askAdvice(ctx context.Context, settings ingress.ACME, e *entry, c *issued) {
	s := m.newSession(settings)
	info, err := s.client.GetRenewalInfo(ctx, c.pair.Leaf)

	m.mu.Lock()
	defer m.mu.Unlock()

	a := &e.advice
	if a.about != c || ctx.Err() != nil {
		return
	}

	pause := adviceInterval
	switch {
	case errors.Is(err, acme.ErrUnsupported):
	case err != nil:
		if a.backoff == 0 {
			m.log.Warn("cannot get renewal information", "name", e.name, "error", printable(err))
		}
		a.backoff = min(max(4*a.backoff, minAdviceInterval), adviceInterval)
		pause = a.backoff
	default:
		// The time is random, but the same on all proxies and for all requests.
		window := info.SuggestedWindow
		share := time.Duration(crc32.ChecksumIEEE(c.pair.Leaf.Raw) % 1000)
		a.renewal = window.Start.Add(window.End.Sub(window.Start) / 1000 * share)
		a.backoff = 0
		wake.Signal(m.work)
	}

	if s.retryAfter > 0 {
		pause = min(max(s.retryAfter, minAdviceInterval), maxAdviceInterval)
	}
	a.next = time.Now().Add(pause)
}

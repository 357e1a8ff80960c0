package certificates

import (
	"time"

	"github.com/poplin-net/poplin/schema/wake"
)

const (
	// hourlyFailures is how many failed validations of a name Let's Encrypt allows in an hour.
	hourlyFailures = 5
	// blindFailures is how many of them the back-off may use while DNS is watched. The rest is for corrections.
	blindFailures = 3
)

// attempts is what a proxy knows about the present series of failed orders of a name.
type attempts struct {
	// failures has the times of the last ones in the class, oldest first.
	failures []time.Time
	// waived is the time of the failure whose back-off ends early, at resume.
	waived, resume time.Time
	watch          *watch
}

// note follows the last failure of the name, which is zero after a success.
func (a *attempts) note(f failure) {
	switch n := len(a.failures); {
	case f.Count == 0:
		*a = attempts{}
	case n == 0 || !a.failures[n-1].Equal(f.At):
		a.failures = append(a.failures[max(0, n+1-hourlyFailures):], f.At)
	}
}

// fewerThan returns from when the last hour has fewer failures than limit.
func (a *attempts) fewerThan(limit int) time.Time {
	if len(a.failures) < limit {
		return time.Time{}
	}
	return a.failures[len(a.failures)-limit].Add(time.Hour)
}

// waive ends the back-off of a failure at the given time, or earlier.
func (a *attempts) waive(f failure, at time.Time) {
	if !a.waived.Equal(f.At) || at.Before(a.resume) {
		a.waived = f.At
		a.resume = at
	}
}

// lastFailure returns the failure of a name, with the time of the next order as this proxy sees it.
// Like all methods below, it needs m.mu.
func (m *Manager) lastFailure(e *entry) failure {
	f := m.records[e.name].Failure.under(m.table.ACME)
	a := &e.attempts

	if a.watch != nil && a.watch.last.HasDNS && !f.isImposed() {
		f.Retry = latest(f.Retry, a.fewerThan(blindFailures))
	}
	if f.Count > 0 && a.waived.Equal(f.At) {
		f.Retry = earliest(f.Retry, a.resume)
	}
	return f
}

// retry ends all waits of a name and of its wildcard, because a person has asked for that.
func (m *Manager) retry(name string) {
	for _, e := range []*entry{m.entries[name], m.entries[wildcardOf(name)]} {
		if e != nil {
			e.attempts.waive(m.lastFailure(e), time.Now())
			e.advice.next = time.Time{}
		}
	}

	m.endOutage()
	wake.Signal(m.work)
	wake.Signal(m.questions)
}

// endOutage allows the next order. Status keeps the cause until that has a result.
func (m *Manager) endOutage() {
	if m.outage != nil {
		m.outage.Retry = time.Now()
	}
}

// followRetries takes the requests that a peer has got since its last index. That peer may be unable to order.
func (m *Manager) followRetries(last, next *index) {
	if last == nil || next == nil {
		return
	}

	for name, s := range next.Names {
		if s.Retry.After(last.Names[name].Retry) {
			m.retry(name)
		}
	}
}

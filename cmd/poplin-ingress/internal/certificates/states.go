package certificates

import (
	"cmp"
	"crypto/rand"
	"crypto/tls"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/schema/text"
	"github.com/poplin-net/poplin/schema/wake"
)

// publish decides which names are due, and updates what clients, the daemon and peers see.
// Like all methods in this file, it needs m.mu.
func (m *Manager) publish(now time.Time) {
	for name, r := range m.records {
		m.records[name] = r.under(m.table.ACME, now)
	}

	trust, unreachable := m.trust(), m.peerTrouble(now)
	served := make(map[string]*tls.Certificate, len(m.entries))
	states := make([]ingress.CertificateState, 0, len(m.entries))

	for _, name := range slices.Sorted(maps.Keys(m.entries)) { // wildcards come first
		c, state := m.assess(m.entries[name], trust, unreachable, now)
		if c != nil {
			served[name] = c
			state.Issuer = cmp.Or(c.Leaf.Issuer.CommonName, c.Leaf.Issuer.String())
			state.NotBefore, state.NotAfter = c.Leaf.NotBefore, c.Leaf.NotAfter
		}
		states = append(states, state)
	}

	m.served.Store(&served)
	m.publishIndex()
	if !slices.Equal(states, m.states) {
		m.states = states
		wake.Signal(m.changes)
	}
}

// assess decides whether a name is due. It returns the certificate to serve, or nil, and the state without its details.
func (m *Manager) assess(e *entry, trust trust, unreachable trouble, now time.Time) (*tls.Certificate, ingress.CertificateState) {
	state := ingress.CertificateState{Name: e.name}
	own := m.records[e.name].Certificate
	wildcard := m.entries[wildcardOf(e.name)]
	cover := m.coverOf(e.name, trust, now)
	c, t := m.fromFiles(e, now)

	e.managed = c == nil && m.table.ACME.Server != ""
	e.attempts.note(m.records[e.name].Failure.under(m.table.ACME))
	if trust.current(own) && e.advice.follow(own) {
		wake.Signal(m.questions)
	}

	if !e.managed || cover.savesOrder || (trust.current(own) && now.Before(e.advice.renewalOf(own))) {
		e.due = time.Time{}
	} else if e.due.IsZero() {
		e.due = now
	}

	if e.attempts.watch == nil && m.isWatched(e) {
		wake.Signal(m.unwatched)
	}

	switch {
	case c != nil:
		state.Origin = ingress.FromFiles
	case cover.certificate != nil:
		c = cover.certificate
		state.Origin = cover.origin
		state.CoveredBy = wildcardOf(e.name)
	case own != nil:
		c = &own.pair
		state.Origin = own.Origin
	}

	switch {
	case e.managed:
		f := m.orderFailure(e, now)
		if c == nil && cover.savesOrder {
			if f = m.orderFailure(wildcard, now); f.Failure != "" {
				f.Failure = fmt.Sprintf("it waits for %s: %s", wildcard.name, f.Failure)
			}
		}
		if !f.Retry.IsZero() && f.Remedy != limitRemedy {
			f.Remedy += "; to order now, run `" + text.Command("poplin retry %s", e.name) + "`"
		}
		t = t.and(f.trouble)
		state.Retry = f.Retry

		// A proxy can renew alone, so the peers matter only to a name that waits for them, or whose order has failed.
		if c == nil || f.Failure != "" {
			t = t.and(unreachable)
		}
	case state.Origin != ingress.FromFiles && t.Failure == "" && (own == nil || !now.Before(own.renewal())):
		if cover.certificate == nil || wildcard == nil {
			t = m.noSourceTrouble(e)
		}
	}
	if err := m.unsaved[e.name]; err != nil {
		t = t.and(m.saveTrouble(err))
	}

	state.Failure = t.Failure
	state.Remedy = t.Remedy
	return c, state
}

func (m *Manager) publishIndex() {
	acme := m.table.ACME
	next := &index{ACME: acme, Outage: m.outage.under(acme).trouble, Names: make(map[string]summary, len(m.entries))}
	for name, e := range m.entries {
		s := summary{Able: m.able(e), Ordering: m.ordering(name), Due: !e.due.IsZero(), Retry: e.requested}
		s.Digest, s.Failed = m.records[name].revision(acme)
		next.Names[name] = s
	}

	if m.index.Version == "" || next.ACME != m.index.ACME || next.Outage != m.index.Outage || !maps.Equal(next.Names, m.index.Names) {
		next.Version = rand.Text()
		m.index = next
		m.wakeFollowers()
	}
}

func (m *Manager) wakeFollowers() {
	close(m.indexChanged)
	m.indexChanged = make(chan struct{})
}

// orderFailure says why a name that is due has no new certificate. It is zero while the first attempt runs.
func (m *Manager) orderFailure(e *entry, now time.Time) failure {
	if e.due.IsZero() {
		return failure{}
	}

	acme := m.table.ACME
	f := m.lastFailure(e)
	if m.able(e) {
		if outage := m.outage.under(acme); outage.Retry.After(f.Retry) && !m.peerCanOrder(e, now) {
			return outage
		}
		return f
	}

	if m.peerCanOrder(e, now) {
		return f
	}
	for _, p := range m.sortedPeers() {
		if p.able(e.name, acme) {
			f.trouble = cmp.Or(f.trouble, p.index.Outage.cleaned())
			return f
		}
	}
	if now.Before(m.awaitPeers(e)) {
		return f
	}
	return failure{trouble: trouble{
		Failure: "the name needs the challenge DNS-01, and no proxy that could order it has a DNS hook",
		Remedy:  fmt.Sprintf("install %s on at least one host of the class, executable by the user %s", m.hookPath(), ingress.Program),
	}}
}

// peerCanOrder reports whether a peer will order a name at its turn, for example because its host has the binding.
// The attempts of a peer with an outage do not count, or the problem would vanish during each of them.
func (m *Manager) peerCanOrder(e *entry, now time.Time) bool {
	isLate := now.Sub(latest(e.due, m.lastFailure(e).Retry)) >= patience

	for _, p := range m.peers {
		if s, _ := p.summary(e.name, m.table.ACME); s.Able && p.index.Outage.Failure == "" && (s.Ordering || !isLate) {
			return true
		}
	}
	return false
}

func (m *Manager) noSourceTrouble(e *entry) trouble {
	t := trouble{Failure: "the host has no files for the certificate, and the class orders none"}
	if len(e.secrets) == 0 {
		t.Remedy = fmt.Sprintf("set a secretName, and put %s and %s into %s on each host", chainFile, keyFile, m.secretDir("SECRETNAME"))
	} else {
		t.Remedy = fmt.Sprintf("put %s and %s into %s on each host", chainFile, keyFile, m.secretDir(e.secrets[0]))
	}
	t.Remedy += ", or set spec.ingress.acme.server in the Cluster and a challenge other than none for the class"
	return t
}

// peerTrouble names the live peers that have not answered for a while.
func (m *Manager) peerTrouble(now time.Time) trouble {
	var nodes []string
	var first error
	for _, p := range m.sortedPeers() {
		if p.Alive && p.err != nil && !now.Before(p.lost.Add(peerGrace)) {
			nodes = append(nodes, p.Node)
			first = cmp.Or(first, p.err)
		}
	}

	if nodes == nil {
		return trouble{}
	}

	nodes = nodes[:min(len(nodes), 5)]
	return trouble{
		Failure: fmt.Sprintf("cannot share certificates with the proxy on %s: %v", strings.Join(nodes, ", "), first),
		Remedy:  fmt.Sprintf("allow TCP %d between the proxies in your NetworkPolicies, and check that they run", ingress.PeerPort),
	}.cleaned()
}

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
	"github.com/poplin-net/poplin/reconciler/wake"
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

	for _, name := range slices.Sorted(maps.Keys(m.entries)) {
		e, own := m.entries[name], m.records[name].Certificate
		state := ingress.CertificateState{Name: name}
		c, t := m.fromFiles(e, now)

		e.managed = c == nil && m.table.ACME.Server != ""
		if !e.managed || trust.current(own) && now.Before(own.renewal()) {
			e.due = time.Time{}
		} else if e.due.IsZero() {
			e.due = now
		}

		switch {
		case e.managed:
			f := m.orderFailure(e, now)
			t, state.Retry = t.and(f.trouble), f.Retry

			// A proxy can renew alone, so the peers matter only to a name that waits for them, or whose order has failed.
			if own == nil || f.Failure != "" {
				t = t.and(unreachable)
			}
		case c == nil && t.Failure == "" && (own == nil || !now.Before(own.renewal())):
			t = m.noSourceTrouble(e)
		}
		if err := m.unsaved[name]; err != nil {
			t = t.and(m.saveTrouble(err))
		}
		state.Failure, state.Remedy = t.Failure, t.Remedy

		if c != nil {
			state.Origin = ingress.FromFiles
		} else if own != nil {
			c, state.Origin = &own.pair, own.Origin
		}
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

func (m *Manager) publishIndex() {
	acme := m.table.ACME
	next := &index{ACME: acme, Outage: m.outage.under(acme).trouble, Names: make(map[string]summary, len(m.entries))}
	for name, e := range m.entries {
		s := summary{Able: m.able(e), Ordering: m.ordering(name)}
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
	f := m.records[e.name].Failure.under(acme)
	if m.able(e) {
		if outage := m.outage.under(acme); outage.Retry.After(f.Retry) {
			return outage
		}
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

// Package certificates gets the TLS certificates of a proxy, and selects one for each handshake.
package certificates

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/reconciler/wake"
)

// Options configure a Manager.
type Options struct {
	// StateDir is the directory of the class. It is created if it does not exist.
	StateDir string
	// ConfigDir has the files of the host's owner.
	ConfigDir string
	Log       *slog.Logger
}

// Manager has the certificates of one proxy. Its methods may be called concurrently.
type Manager struct {
	configDir string
	log       *slog.Logger
	identity  tls.Certificate
	changes   chan struct{}
	served    atomic.Pointer[map[string]*tls.Certificate]

	mu      sync.Mutex
	table   *ingress.Table
	entries map[string]*entry
	secrets map[string]*secret
	states  []ingress.CertificateState
}

type entry struct {
	name    string
	secrets []string
}

// trouble is the part of an ingress.CertificateState that is meant for people.
type trouble struct {
	Failure, Remedy string
}

// Open reads the state directory.
func Open(o Options) (*Manager, error) {
	m := &Manager{configDir: o.ConfigDir, log: cmp.Or(o.Log, slog.Default()), changes: make(chan struct{}, 1), table: &ingress.Table{}}
	if err := os.MkdirAll(o.StateDir, 0o700); err != nil {
		return nil, err
	}

	var err error
	if m.identity, err = loadIdentity(filepath.Join(o.StateDir, "peer.key"), m.log); err != nil {
		return nil, err
	}
	m.publish()
	return m, nil
}

// Fingerprint identifies the key that the proxy shows to its peers.
func (m *Manager) Fingerprint() string { return fingerprint(m.identity.Leaf) }

// SetTable sets the names. When it returns, the certificates that the host has for them are served.
func (m *Manager) SetTable(t *ingress.Table) {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.table = t
	m.entries = map[string]*entry{}
	for _, c := range t.Certificates {
		name := strings.ToLower(c.Name)
		if m.entries[name] == nil {
			m.entries[name] = &entry{name: name}
		}
		if c.Secret != "" {
			m.entries[name].secrets = append(m.entries[name].secrets, c.Secret)
		}
	}
	m.publish()
}

// Run keeps the certificates current until ctx ends, and then returns nil. It closes the listener.
func (m *Manager) Run(ctx context.Context, peers net.Listener) error {
	defer peers.Close()
	for wake.Wait(ctx, wake.NextTick(2*time.Second)) {
		m.mu.Lock()
		m.publish()
		m.mu.Unlock()
	}
	return nil
}

// GetCertificate is for tls.Config. It returns nil for an unknown name. A server without Config.Certificates then
// ends the handshake with the alert unrecognized_name.
func (m *Manager) GetCertificate(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	served := *m.served.Load()
	name := strings.ToLower(hello.ServerName)
	return cmp.Or(served[name], served[wildcardOf(name)]), nil
}

// AnswerChallenge answers the request if it belongs to an HTTP-01 challenge of the class, and reports whether it has.
func (m *Manager) AnswerChallenge(http.ResponseWriter, *http.Request) bool { return false }

// States returns the state of each name of the table, sorted by name.
func (m *Manager) States() []ingress.CertificateState {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.states)
}

// Changes receives after States has changed. It is for one receiver.
func (m *Manager) Changes() <-chan struct{} { return m.changes }

func (m *Manager) publish() {
	m.secrets = m.readSecrets(m.table.Certificates, m.secrets)

	served := map[string]*tls.Certificate{}
	var states []ingress.CertificateState
	for _, name := range slices.Sorted(maps.Keys(m.entries)) {
		c, t := m.fromFiles(m.entries[name], time.Now())
		state := ingress.CertificateState{Name: name, Failure: t.Failure, Remedy: t.Remedy}
		if c != nil {
			served[name] = c
			state.Origin, state.Issuer = ingress.FromFiles, c.Leaf.Issuer.CommonName
			state.NotBefore, state.NotAfter = c.Leaf.NotBefore, c.Leaf.NotAfter
		}
		states = append(states, state)
	}

	m.served.Store(&served)
	if !slices.Equal(states, m.states) {
		m.states = states
		wake.Signal(m.changes)
	}
}

func validAt(c *x509.Certificate, now time.Time) bool {
	return !now.Before(c.NotBefore) && !now.After(c.NotAfter)
}

func validity(c *x509.Certificate) string {
	return fmt.Sprintf("from %s to %s", c.NotBefore.Format(time.RFC3339), c.NotAfter.Format(time.RFC3339))
}

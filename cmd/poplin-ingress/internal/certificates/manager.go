package certificates

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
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

	"github.com/miekg/dns"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/schema/wake"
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
	environment
	identity  tls.Certificate
	work      chan struct{} // wakes the scheduler
	questions chan struct{} // wakes consultServer
	unwatched chan struct{} // wakes watchFailures
	changes   chan struct{}
	served    atomic.Pointer[map[string]*tls.Certificate]

	mu sync.Mutex
	inputs
	progress
	states []ingress.CertificateState
	index  *index
	// indexChanged is closed and replaced when the index or the table changes.
	indexChanged chan struct{}
}

// environment is what a Manager uses of its host. It does not change while the Manager runs.
type environment struct {
	stateDir, configDir string
	log                 *slog.Logger

	roots *x509.CertPool // nil: those of the system
	dial  func(ctx context.Context, network, address string) (net.Conn, error)
	issue func(context.Context, request) outcome
	// transport returns the way to the ACME server, and exchange is that of a resolver.
	transport func() http.RoundTripper
	exchange  func(ctx context.Context, server string, query *dns.Msg) *dns.Msg

	accounts *accounts
	opened   time.Time
}

// inputs are what the daemon and the host's owner provide.
type inputs struct {
	table    *ingress.Table
	entries  map[string]*entry
	peers    map[ingress.Peer]*peer
	secrets  map[string]*secret
	hasHook  bool
	bindings [sha256.Size]byte // digest of their file
}

// progress is what the Manager has done and is doing. The maps are by name.
type progress struct {
	records map[string]record
	notes   map[string]note // as they were last saved
	unsaved map[string]error
	tasks   map[string]*task
	// challenges has the key authorizations of the running orders.
	challenges map[string]string
	// outage keeps this proxy from ordering any name. It is nil after the ACME server has answered.
	outage *failure
}

// entry is a name of the table.
type entry struct {
	name         string
	secrets      []string
	sharesSecret bool

	// managed says that the name gets its certificate by ACME.
	managed bool
	// due is the time since which the name needs an order, or zero. yielded is when it last stepped back for a peer.
	due, yielded time.Time
	// requested is the last ingress.Certificate.Retry that this process has obeyed.
	requested time.Time

	advice   advice
	attempts attempts
}

// Open reads the state directory.
func Open(o Options) (*Manager, error) {
	m := &Manager{work: make(chan struct{}, 1), changes: make(chan struct{}, 1), index: &index{}, indexChanged: make(chan struct{})}
	m.environment = environment{
		stateDir: o.StateDir, configDir: o.ConfigDir, log: cmp.Or(o.Log, slog.Default()),
		dial: (&net.Dialer{Timeout: requestTimeout}).DialContext, issue: m.issueByACME,
		transport: sync.OnceValue(m.newTransport), exchange: exchangeDNS, opened: time.Now(),
	}
	m.questions = make(chan struct{}, 1)
	m.unwatched = make(chan struct{}, 1)
	m.accounts = &accounts{
		dir: filepath.Join(o.StateDir, "accounts"), bindingPath: filepath.Join(o.ConfigDir, bindingFile),
		log: m.log, gate: make(chan struct{}, 1),
	}
	m.inputs = inputs{table: &ingress.Table{}, peers: map[ingress.Peer]*peer{}}
	m.progress = progress{
		records: map[string]record{}, unsaved: map[string]error{}, tasks: map[string]*task{}, challenges: map[string]string{},
	}

	err := os.MkdirAll(m.recordDir(), 0o700)
	if err != nil {
		return nil, err
	}
	if m.identity, err = loadIdentity(filepath.Join(o.StateDir, "peer.key"), m.log); err != nil {
		return nil, err
	}
	if err := m.loadRecords(); err != nil {
		return nil, err
	}

	m.notes = m.loadNotes()
	m.publish(time.Now())
	return m, nil
}

// Fingerprint identifies the key that the proxy shows to its peers.
func (m *Manager) Fingerprint() string { return fingerprint(m.identity.Leaf) }

// SetTable sets the names and the peers. When it returns, the certificates that the host has for the names are served,
// and removed peers have no access. It does not wait for the network.
func (m *Manager) SetTable(t *ingress.Table) {
	m.mu.Lock()
	defer m.mu.Unlock()

	old := m.table
	m.table = t
	if t.ACME == old.ACME && slices.Equal(t.Certificates, old.Certificates) && slices.Equal(t.Peers, old.Peers) {
		return // most tables only change endpoints
	}

	if t.ACME != old.ACME {
		m.entries = nil // the waits start again
		for _, running := range m.tasks {
			running.cancel()
		}
	}

	now := time.Now()
	m.setEntries()
	m.setPeers(now, t.ACME != old.ACME)
	m.readHost()
	m.publish(now)
	m.wakeFollowers()
	wake.Signal(m.work)
	wake.Signal(m.questions)
}

func (m *Manager) setEntries() {
	entries := map[string]*entry{}
	for _, c := range m.table.Certificates {
		name := strings.ToLower(c.Name)
		if entries[name] == nil {
			entries[name] = cmp.Or(m.entries[name], m.newEntry(name))
			entries[name].secrets = nil
			entries[name].sharesSecret = c.SecretIsShared
		}
		if filepath.IsLocal(c.Secret) {
			entries[name].secrets = append(entries[name].secrets, c.Secret)
		}
	}
	m.entries = entries

	for _, c := range m.table.Certificates {
		if e := entries[strings.ToLower(c.Name)]; c.Retry.After(latest(e.requested, m.opened)) {
			e.requested = c.Retry
			m.retry(e.name)
		}
	}
}

// readHost reads the files of the host's owner, and reports whether they have changed.
func (m *Manager) readHost() bool {
	secrets, hasHook := m.readSecrets(m.table.Certificates, m.secrets), m.findHook()
	changed := hasHook != m.hasHook || !maps.Equal(secrets, m.secrets)
	m.secrets, m.hasHook = secrets, hasHook

	if bindings := m.accounts.bindingDigest(); bindings != m.bindings {
		m.bindings = bindings
		m.endOutage()
		return true
	}
	return changed
}

// GetCertificate is for tls.Config. It returns nil for an unknown name. A server without Config.Certificates then
// ends the handshake with the alert unrecognized_name.
func (m *Manager) GetCertificate(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	served := *m.served.Load()
	name := strings.ToLower(hello.ServerName)

	exact := served[name]
	if exact != nil && time.Now().Before(exact.Leaf.NotAfter) {
		return exact, nil
	}
	return cmp.Or(served[wildcardOf(name)], exact), nil
}

// States returns the state of each name of the table, sorted by name.
func (m *Manager) States() []ingress.CertificateState {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.states)
}

// PeerFailure names the peers with which the proxy cannot share its certificates. It is "" if there are none, or if the
// proxy has nothing to share.
func (m *Manager) PeerFailure() string {
	m.mu.Lock()
	defer m.mu.Unlock()

	for name, e := range m.entries {
		if e.managed && m.records[name].Certificate != nil {
			return m.peerTrouble(time.Now()).Failure
		}
	}
	return ""
}

// Changes receives after States has changed. It is for one receiver.
func (m *Manager) Changes() <-chan struct{} { return m.changes }

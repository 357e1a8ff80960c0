package certificates

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
)

// The requests between proxies. Proxies of different releases talk to each other, so JSON keys keep their meaning.
const (
	indexPath      = "/v1/index"      // ?after=VERSION waits for another version; the answer is an index
	namePath       = "/v1/names/"     // followed by a name; the answer is an answer
	challengesPath = "/v1/challenges" // the answer has the key authorizations by name
)

const (
	// longPoll is the longest time for which a request for the index waits.
	longPoll = 20 * time.Second
	// requestTimeout limits connecting, and all other requests.
	requestTimeout = 5 * time.Second

	maxConnections = 1024
)

// index is what a proxy has for the names of its table. It is not changed after it is published.
type index struct {
	Version string             `json:"version"`
	ACME    ingress.ACME       `json:"acme"`
	Outage  trouble            `json:"outage,omitzero"`
	Names   map[string]summary `json:"names"`
}

// summary is the part of an index for one name.
type summary struct {
	// Digest and Failed are the revision of the record.
	Digest string `json:"digest,omitempty"`
	Failed int64  `json:"failed,omitempty"`
	// Able says that the proxy would order the name, and Ordering that it does so now.
	Able     bool `json:"able,omitempty"`
	Ordering bool `json:"ordering,omitempty"`
	// Due says that the proxy wants a new certificate for the name.
	Due bool `json:"due,omitempty"`
	// Retry is when a person has last asked this proxy to retry the name.
	Retry time.Time `json:"retry,omitzero"`
}

// revision returns the digest of the certificate, and the time of the failure in Unix milliseconds.
func (r record) revision(acme ingress.ACME) (digest string, failed int64) {
	if r.Certificate != nil {
		digest = r.Certificate.digest
	}
	if f := r.Failure.under(acme); f.Count > 0 {
		failed = f.At.UnixMilli()
	}
	return digest, failed
}

// answer is what a proxy has and does for one name, at one moment.
type answer struct {
	Record   record `json:"record"`
	Ordering bool   `json:"ordering,omitempty"`
}

var errNoPeer = errors.New("the key is not that of a proxy of this class")

func (m *Manager) peerServer() *http.Server {
	mux := http.NewServeMux()
	mux.HandleFunc("GET "+indexPath, m.serveIndex)
	mux.HandleFunc("GET "+namePath+"{name}", func(w http.ResponseWriter, r *http.Request) {
		name := r.PathValue("name")
		reply(m, w, r, func() answer { return answer{Record: m.recordOf(name).forPeers(), Ordering: m.ordering(name)} })
	})
	mux.HandleFunc("GET "+challengesPath, func(w http.ResponseWriter, r *http.Request) {
		reply(m, w, r, func() map[string]string { return maps.Clone(m.challenges) })
	})

	var protocols http.Protocols
	protocols.SetHTTP1(true)
	return &http.Server{
		Handler:        mux,
		Protocols:      &protocols,
		ReadTimeout:    requestTimeout,
		WriteTimeout:   longPoll + requestTimeout,
		IdleTimeout:    2 * longPoll,
		MaxHeaderBytes: 4096,
		ErrorLog:       slog.NewLogLogger(m.log.Handler(), slog.LevelDebug),
		TLSConfig: &tls.Config{
			MinVersion:             tls.VersionTLS13,
			Certificates:           []tls.Certificate{m.identity},
			ClientAuth:             tls.RequireAnyClientCert,
			SessionTicketsDisabled: true,
			VerifyConnection: func(state tls.ConnectionState) error {
				m.mu.Lock()
				defer m.mu.Unlock()
				if !m.admits(&state) {
					return errNoPeer
				}
				return nil
			},
		},
	}
}

// admits reports whether a client has the key of a peer in the present table. The caller holds m.mu.
func (m *Manager) admits(state *tls.ConnectionState) bool {
	if len(state.PeerCertificates) == 0 {
		return false
	}
	key := fingerprint(state.PeerCertificates[0])
	return slices.ContainsFunc(m.table.Peers, func(p ingress.Peer) bool { return p.Fingerprint == key })
}

// reply sends the value that read returns. It checks the client under the same lock, so that a removed peer gets
// nothing that is newer than its removal.
func reply[T *index | answer | map[string]string](m *Manager, w http.ResponseWriter, r *http.Request, read func() T) {
	m.mu.Lock()
	admitted, value := m.admits(r.TLS), read()
	m.mu.Unlock()

	if !admitted {
		w.Header().Set("Connection", "close")
		http.Error(w, errNoPeer.Error(), http.StatusForbidden)
		return
	}

	w.Header().Set("Content-Type", "application/json")
	json.NewEncoder(w).Encode(value) // the peer notices an incomplete answer
}

func (m *Manager) serveIndex(w http.ResponseWriter, r *http.Request) {
	m.mu.Lock()
	unchanged := m.admits(r.TLS) && m.index.Version == r.URL.Query().Get("after")
	changed := m.indexChanged
	m.mu.Unlock()

	if unchanged {
		select {
		case <-changed:
		case <-time.After(longPoll):
		case <-r.Context().Done():
		}
	}

	reply(m, w, r, func() *index {
		if m.index.Version == r.URL.Query().Get("after") {
			return &index{Version: m.index.Version} // the peer has the rest
		}
		return m.index
	})
}

package certificates

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/schema/wake"
)

const (
	// peerGrace is the time for which a live peer may be silent before that is a failure.
	peerGrace = 20 * time.Second
	// askInterval is the least time between two requests to a peer for its index, or for its challenges.
	askInterval = 100 * time.Millisecond

	maxIndexSize  = 16 << 20
	maxAnswerSize = 128 << 10
)

// peer is another proxy of the class. Any change of its ingress.Peer replaces it.
type peer struct {
	ingress.Peer
	transport *http.Transport
	// removed ends when the peer is replaced or leaves the table.
	removed context.Context
	remove  context.CancelFunc
	lookup  challengeLookup

	// The other fields need Manager.mu.
	followed bool
	// index is nil while the peer does not answer. lost is then the time since when, and err the last error.
	index *index
	lost  time.Time
	err   error
	asked map[string]question
}

// question is the last request for a peer's record. It keeps a copy that is not taken from being fetched without a pause.
type question struct {
	about summary
	again time.Time
}

// setPeers makes m.peers match the table. Without an ACME server there is nothing to ask them. The caller holds m.mu.
func (m *Manager) setPeers(now time.Time, newSettings bool) {
	wanted := m.table.Peers
	if m.table.ACME.Server == "" {
		wanted = nil
	}

	for key, p := range m.peers {
		if !slices.Contains(wanted, key) {
			p.remove()
			delete(m.peers, key)
		}
		maps.DeleteFunc(p.asked, func(name string, _ question) bool { return newSettings || m.entries[name] == nil })
	}

	for _, key := range wanted {
		if m.peers[key] == nil {
			m.peers[key] = m.newPeer(key, now)
		}
	}
}

func (m *Manager) newPeer(key ingress.Peer, now time.Time) *peer {
	p := &peer{Peer: key, lost: now, asked: map[string]question{}, lookup: challengeLookup{gate: make(chan struct{}, 1)}}
	p.removed, p.remove = context.WithCancel(context.Background())
	p.transport = &http.Transport{
		DialContext:            m.dial,
		TLSHandshakeTimeout:    requestTimeout,
		IdleConnTimeout:        longPoll,
		MaxIdleConnsPerHost:    maxCopies + maxOrders,
		MaxResponseHeaderBytes: 4096,
		TLSClientConfig: &tls.Config{
			MinVersion:         tls.VersionTLS13,
			Certificates:       []tls.Certificate{m.identity},
			InsecureSkipVerify: true, // the key is pinned instead
			VerifyConnection: func(state tls.ConnectionState) error {
				if fingerprint(state.PeerCertificates[0]) != key.Fingerprint {
					return errors.New("its key is not the one that its daemon has published")
				}
				return nil
			},
		},
	}
	return p
}

func (m *Manager) sortedPeers() []*peer {
	return slices.SortedFunc(maps.Values(m.peers), func(a, b *peer) int { return cmp.Compare(a.Node, b.Node) })
}

func (p *peer) published() bool { return p.Address.IsValid() && p.Fingerprint != "" }

// summary returns what the peer has for a name. It returns false unless the peer answers, and has the name and the settings.
func (p *peer) summary(name string, acme ingress.ACME) (summary, bool) {
	if p.index == nil || p.index.ACME != acme {
		return summary{}, false
	}
	s, found := p.index.Names[name]
	return s, found
}

func (p *peer) able(name string, acme ingress.ACME) bool {
	s, _ := p.summary(name, acme)
	return s.Able
}

// hasNews reports whether the peer's index promises something that a record lacks.
func (p *peer) hasNews(r record, acme ingress.ACME, now time.Time) bool {
	s := p.index.Names[r.Name]
	if q := p.asked[r.Name]; q.about.Digest == s.Digest && q.about.Failed == s.Failed && now.Before(q.again) {
		return false
	}

	digest, failed := r.revision(acme)
	return s.Digest != "" && s.Digest != digest || s.Failed > failed
}

// ask sends a request to a peer. It follows no redirect.
func ask[T index | answer | map[string]string](ctx context.Context, p *peer, path string, timeout time.Duration, limit int64) (*T, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	defer context.AfterFunc(p.removed, cancel)()

	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+p.Address.String()+path, nil)
	if err != nil {
		return nil, err
	}
	response, err := p.transport.RoundTrip(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()

	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("it answers with status %d", response.StatusCode)
	}
	body, err := io.ReadAll(io.LimitReader(response.Body, limit))
	if err != nil {
		return nil, err
	}

	value := new(T)
	if err := json.Unmarshal(body, value); err != nil {
		return nil, fmt.Errorf("its answer is invalid or too long: %w", err)
	}
	return value, nil
}

func (p *peer) askName(ctx context.Context, name string) (*answer, error) {
	return ask[answer](ctx, p, namePath+url.PathEscape(name), requestTimeout, maxAnswerSize)
}

// startFollowing needs m.mu.
func (m *Manager) startFollowing(ctx context.Context, group *sync.WaitGroup) {
	for _, p := range m.peers {
		if !p.followed && p.published() {
			p.followed = true
			group.Go(func() { m.follow(ctx, p) })
		}
	}
}

// follow keeps the index of a peer current, until the peer is removed.
func (m *Manager) follow(ctx context.Context, p *peer) {
	defer p.transport.CloseIdleConnections()
	defer p.remove()
	defer context.AfterFunc(ctx, p.remove)()

	var version string
	for pause := time.Duration(0); wake.Wait(p.removed, time.After(pause)); {
		next, err := ask[index](p.removed, p, indexPath+"?after="+url.QueryEscape(version), longPoll+2*requestTimeout, maxIndexSize)
		if p.removed.Err() != nil {
			return
		}

		pause = min(max(2*pause, askInterval), 2*time.Second)
		if err == nil {
			pause = askInterval
			if version != "" && next.Version == version {
				continue
			}
		}

		version = ""
		if err == nil {
			version = next.Version
		}
		m.setIndex(p, next, err)
	}
}

func (m *Manager) setIndex(p *peer, next *index, err error) {
	// The local port in such an error would change the states with each attempt.
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Source != nil {
		err = op.Err
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	if err != nil && p.index != nil {
		p.lost = time.Now()
	}
	if p.index != nil || err == nil || p.Alive && time.Since(p.lost) < 2*peerGrace {
		wake.Signal(m.work) // later errors tell nothing new
	}
	m.followRetries(p.index, next)
	m.followRenewals(p.index, next)
	p.index, p.err = next, err
}

// copyFrom is the task that asks a peer for its record.
func (m *Manager) copyFrom(ctx context.Context, p *peer, name string) {
	a, err := p.askName(ctx, name)
	if err == nil {
		m.merge(p, name, a.Record)
		return
	}

	m.log.Debug("cannot copy a certificate", "name", name, "node", p.Node, "error", err)
	wake.Wait(ctx, time.After(time.Second))

	m.mu.Lock()
	defer m.mu.Unlock()
	delete(p.asked, name)
}

// merge takes the certificate and the failure of a peer's record, as far as they are better than the proxy's own.
// The caller is the task of the name.
func (m *Manager) merge(p *peer, name string, offer record) {
	if offer.Version != recordVersion || offer.Name != name {
		m.log.Warn("refusing a certificate in an unknown format", "name", name, "node", p.Node, "version", offer.Version)
		return
	}

	m.mu.Lock()
	trust, old := m.trust(), m.recordOf(name)
	m.mu.Unlock()

	r, now := old, time.Now().Round(0)
	if c := offer.Certificate; c != nil && (r.Certificate == nil || c.Chain != r.Certificate.Chain) {
		c.Origin = ingress.Copied
		c.Satisfies = nil
		better, err := false, c.check(name, m.roots, now)
		if err == nil {
			better, err = trust.prefers(c, r.Certificate, now)
		}

		if err != nil {
			m.log.Warn("refusing a certificate", "name", name, "node", p.Node, "error", err)
		} else if better {
			m.log.Info("copied a certificate", "name", name, "node", p.Node, "expires", c.pair.Leaf.NotAfter)
			r = r.with(c)
		}
	} else if c != nil && c.Reissue == trust.acme.Reissue {
		r.Certificate = r.Certificate.forReissue(c.Reissue) // the peer knows a value from before this proxy had the name
	}

	if f := offer.Failure.under(trust.acme); f.At.After(r.Failure.under(trust.acme).At) && f.At.Before(now.Add(clockSkew)) {
		f.Retry = earliest(f.At.Add(maxBackoff), f.Retry)
		f.trouble = f.cleaned()

		// A certificate may be unusable only by the clock of that peer. So the class waits long only after a second one.
		if f.isWasted() && !r.Failure.under(trust.acme).isWasted() {
			f.Retry = f.At.Add(orderBackoff(max(f.Count, 1)))
		}
		r.Failure = &f
	}
	if r.Failure != nil && trust.current(r.Certificate) && r.Certificate.Obtained.After(r.Failure.At) {
		r.Failure = nil // a later order has succeeded
	}

	if (r.Certificate != old.Certificate || r.Failure != old.Failure) && p.removed.Err() == nil {
		m.keep(r)
	}
}

package proxy

import (
	"crypto/tls"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
)

// Limits of the idle connections to one endpoint.
const (
	maxIdleConnections = 256
	// idleTimeout is below the 5 s after which Node.js, Apache and uvicorn close an idle connection. A POST that is sent
	// at that moment would fail, and cannot be repeated.
	idleTimeout = 4 * time.Second
)

// wire is how a request travels to an endpoint.
type wire struct{ tls, http2 bool }

// wireOf returns the wire of a route's ordinary requests.
func wireOf(protocol ingress.Protocol) wire {
	return wire{tls: protocol == ingress.HTTPS, http2: protocol == ingress.H2C}
}

// wireFor returns the wire of a request to an endpoint of a route.
func wireFor(r *http.Request, protocol ingress.Protocol) wire {
	isUpgrade := r.Header["Upgrade"] != nil // only HTTP/1 has them

	w := wireOf(protocol)
	w.http2 = !isUpgrade && (w.http2 || isGRPC(r))
	return w
}

// endpoint has the connections to one address, and knows whether that has failed. All backends with the address share it.
type endpoint struct {
	address     netip.AddrPort
	host        string // address as text
	dialTimeout time.Duration

	// nextTrial is when a failed endpoint gets a request again. It is nil if the endpoint works.
	nextTrial atomic.Pointer[time.Time]
	warnings  throttle

	mu         sync.Mutex
	transports map[wire]*http.Transport
}

func (e *endpoint) transport(w wire) *http.Transport {
	e.mu.Lock()
	defer e.mu.Unlock()

	if e.transports[w] == nil {
		e.transports[w] = e.newTransport(w)
	}
	return e.transports[w]
}

func (e *endpoint) newTransport(w wire) *http.Transport {
	dialer := &net.Dialer{
		Timeout:         e.dialTimeout,
		KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: 10 * time.Second, Interval: 5 * time.Second, Count: 4},
	}
	t := &http.Transport{
		DialContext:            dialer.DialContext,
		Protocols:              new(http.Protocols),
		DisableCompression:     true,
		MaxIdleConnsPerHost:    maxIdleConnections,
		IdleConnTimeout:        idleTimeout,
		ExpectContinueTimeout:  time.Second,
		MaxResponseHeaderBytes: 4 * maxHeader,
		TLSHandshakeTimeout:    5 * time.Second,
		// The table names endpoints by address, and no authority certifies the addresses of pods.
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true},
		HTTP2:           &http.HTTP2Config{MaxReceiveBufferPerStream: 512 << 10},
	}
	t.Protocols.SetHTTP1(!w.http2)
	t.Protocols.SetHTTP2(w.http2 && w.tls)
	t.Protocols.SetUnencryptedHTTP2(w.http2 && !w.tls)
	return t
}

func (e *endpoint) closeIdleConnections() {
	e.mu.Lock()
	defer e.mu.Unlock()

	for _, t := range e.transports {
		t.CloseIdleConnections()
	}
}

// avoidFor keeps requests away from the endpoint while others work.
func (e *endpoint) avoidFor(d time.Duration) { e.nextTrial.Store(new(time.Now().Add(d))) }

func (e *endpoint) isAvoided() bool {
	next := e.nextTrial.Load()
	return next != nil && time.Now().Before(*next)
}

// backend balances requests among endpoints by smooth weighted round robin.
type backend struct {
	mu      sync.Mutex
	members []member
}

type member struct {
	endpoint       *endpoint
	weight, credit int
}

// setBackends builds the backends of the table. It takes over the endpoints of the old state that stay, and the backends
// that have not changed.
func (s *state) setBackends(old *state, dialTimeout time.Duration) {
	s.backends = make(map[string]*backend, len(s.table.Backends))
	s.endpoints = make(map[netip.AddrPort]*endpoint, len(old.endpoints))

	for name, endpoints := range s.table.Backends {
		b := new(backend)
		for _, listed := range endpoints {
			e := s.endpoints[listed.Address]
			if e == nil {
				e = old.endpoints[listed.Address]
			}
			if e == nil {
				e = &endpoint{address: listed.Address, host: listed.Address.String(), dialTimeout: dialTimeout}
				e.transports = map[wire]*http.Transport{}
			}

			s.endpoints[listed.Address] = e
			b.members = append(b.members, member{endpoint: e, weight: max(listed.Weight, 1)})
		}

		if kept := old.backends[name]; kept != nil && slices.Equal(endpoints, old.table.Backends[name]) {
			b = kept
		}
		s.backends[name] = b
	}
}

// pick returns the next endpoint that a request has not tried, or nil. An avoided endpoint is the last resort. b may be nil.
func (b *backend) pick(tried []*endpoint, avoid time.Duration) *endpoint {
	if b == nil {
		return nil
	}

	b.mu.Lock()
	defer b.mu.Unlock()

	e := b.next(func(e *endpoint) bool { return !e.isAvoided() && !slices.Contains(tried, e) })
	if e == nil {
		return b.next(func(e *endpoint) bool { return !slices.Contains(tried, e) })
	}

	// Only this request risks a timeout to learn whether a failed endpoint is back.
	if e.nextTrial.Load() != nil {
		e.avoidFor(avoid)
	}
	return e
}

// next gives each eligible member its weight as credit. The one with the most is chosen, and pays for all.
func (b *backend) next(isEligible func(*endpoint) bool) *endpoint {
	var chosen *member
	total := 0

	for i := range b.members {
		m := &b.members[i]
		if !isEligible(m.endpoint) {
			continue
		}

		m.credit += m.weight
		total += m.weight
		if chosen == nil || m.credit > chosen.credit {
			chosen = m
		}
	}

	if chosen == nil {
		return nil
	}
	chosen.credit -= total
	return chosen.endpoint
}

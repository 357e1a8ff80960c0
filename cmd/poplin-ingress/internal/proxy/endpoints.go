package proxy

import (
	"cmp"
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/poplin-net/poplin/schema"
)

// Limits of the idle connections to one endpoint.
const (
	maxIdleConnections = 256
	// idleTimeout is below the 5 s after which many servers close an idle connection, so that few requests are sent twice.
	idleTimeout = 4 * time.Second
)

// wire is how a request travels to an endpoint.
type wire struct {
	tls, http2 bool
	singleUse  bool // on a singleUseConn
}

// wireOf returns the wire of a route's ordinary requests.
func wireOf(protocol schema.BackendProtocol) wire {
	return wire{tls: protocol == schema.BackendHTTPS, http2: protocol == schema.BackendH2C}
}

// wireFor returns the wire of a request to an endpoint of a route.
func wireFor(r *http.Request, protocol schema.BackendProtocol) wire {
	isUpgrade := r.Header["Upgrade"] != nil // only HTTP/1 has them

	w := wireOf(protocol)
	w.http2 = !isUpgrade && (w.http2 || isGRPC(r))
	w.singleUse = !w.http2 && !isRepeatable(r)
	return w
}

// endpoint has the connections to one address, and knows whether that has failed. All backends with the address share it.
type endpoint struct {
	address     netip.AddrPort
	host        string // address as text
	pin         string
	dialTimeout time.Duration
	sessions    func() tls.ClientSessionCache

	// nextTrial is when a failed endpoint gets a request again. It is nil if the endpoint works.
	nextTrial atomic.Pointer[time.Time]
	warnings  throttle
	lastYield atomic.Int64 // in seconds since 1970

	mu         sync.Mutex
	transports map[wire]*http.Transport
}

func newEndpoint(address netip.AddrPort, dialTimeout time.Duration) *endpoint {
	return &endpoint{
		address: address, host: address.String(), pin: pinOf(address), dialTimeout: dialTimeout, transports: map[wire]*http.Transport{},
		sessions: sync.OnceValue(func() tls.ClientSessionCache { return tls.NewLRUClientSessionCache(0) }),
	}
}

// url completes the target of a request for a site. With TLS, its host is the server name, so each name has its own connections.
func (e *endpoint) url(w wire, site string, target url.URL) *url.URL {
	target.Scheme = "http"
	target.Host = e.host

	if w.tls {
		target.Scheme = "https"
		target.Host = cmp.Or(site, e.host)
	}
	return &target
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
	connect := func(ctx context.Context, _, authority string) (net.Conn, error) { return e.connect(ctx, w, authority) }
	t := &http.Transport{
		DialContext:            connect,
		DialTLSContext:         connect,
		Protocols:              new(http.Protocols),
		DisableCompression:     true,
		MaxIdleConns:           maxIdleConnections,
		MaxIdleConnsPerHost:    maxIdleConnections,
		IdleConnTimeout:        idleTimeout,
		ExpectContinueTimeout:  time.Second,
		MaxResponseHeaderBytes: 4 * maxHeader,
		HTTP2:                  &http.HTTP2Config{MaxReceiveBufferPerStream: 512 << 10},
	}
	if w.singleUse {
		t.MaxIdleConnsPerHost = -1 // DisableKeepAlives would ask for a close, which ends an upload at an early response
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

// retireConnections makes further requests use new connections. One of HTTP/2 would stay in use while a request waits on it.
func (e *endpoint) retireConnections() {
	e.mu.Lock()
	defer e.mu.Unlock()

	for _, t := range e.transports {
		t.CloseIdleConnections()
	}
	clear(e.transports)
}

// yieldConnections closes the idle connections, at most once a second. A server with one thread accepts no new one beside them.
func (e *endpoint) yieldConnections() {
	if now := time.Now().Unix(); e.lastYield.Swap(now) != now {
		e.closeIdleConnections()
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
	byPin map[string]*endpoint // it does not change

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
		b := &backend{byPin: make(map[string]*endpoint, len(endpoints))}
		for _, listed := range endpoints {
			e := s.endpoints[listed.Address]
			if e == nil {
				e = old.endpoints[listed.Address]
			}
			if e == nil {
				e = newEndpoint(listed.Address, dialTimeout)
			}

			s.endpoints[listed.Address] = e
			b.byPin[e.pin] = e
			b.members = append(b.members, member{endpoint: e, weight: max(listed.Weight, 1)})
		}

		if kept := old.backends[name]; kept != nil && slices.Equal(endpoints, old.table.Backends[name]) {
			b = kept
		}
		s.backends[name] = b
	}
}

// has reports whether any endpoint matches. b may be nil.
func (b *backend) has(matches func(*endpoint) bool) bool {
	if b == nil {
		return false
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.ContainsFunc(b.members, func(m member) bool { return matches(m.endpoint) })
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

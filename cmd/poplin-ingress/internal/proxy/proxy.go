// Package proxy serves the routes of an ingress.Table over HTTP and HTTPS.
//
// A request is matched with its cleaned path, checked against its route, and forwarded by httputil.ReverseProxy to one of
// the route's endpoints. A new table takes effect for the next request, and closes no connection that is in use.
//
// readings.go decides whether the endpoint gets the path as it was sent. balancer.go decides where a request goes after a
// failure, and single_use.go says why one with an effect has a connection of its own.
//
// Each option of a route has a file, and a step in ServeHTTP.
//
// outcome.go tells package outage how each request ends, and prober.go sends its probes.
package proxy

import (
	"cmp"
	"crypto/tls"
	"io"
	"log"
	"log/slog"
	"net/http"
	"net/http/httputil"
	"net/netip"
	"strings"
	"sync/atomic"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/cmd/poplin-ingress/internal/outage"
	"github.com/poplin-net/poplin/cmd/poplin-ingress/internal/passwords"
)

// Certificates provides the certificates of a proxy.
type Certificates interface {
	GetCertificate(*tls.ClientHelloInfo) (*tls.Certificate, error)
	// AnswerChallenge answers a request of an ACME server. It returns false for all other requests.
	AnswerChallenge(http.ResponseWriter, *http.Request) bool
}

// Options configure a Proxy.
type Options struct {
	Certificates Certificates
	Log          *slog.Logger
	// AccessLog gets a line of JSON for each request while the table asks for that.
	AccessLog io.Writer
	// ConfigDir has the host's files of passwords.
	ConfigDir string
	// Watcher learns the routes, and how their requests end. The caller runs it.
	Watcher *outage.Watcher
	// DialTimeout replaces the default time for the first connection to an endpoint.
	DialTimeout time.Duration
}

// limits bound what clients and endpoints can make a proxy wait for or hold. None limits the total time of a request.
type limits struct {
	header time.Duration // for a TLS handshake, and for the header of a request
	stall  time.Duration // for the next bytes of a body, from or to a client
	idle   time.Duration // for the next request on a client's connection
	drain  time.Duration // for the running requests when the proxy stops

	dial    time.Duration // for the first connection to an endpoint
	retry   time.Duration // after which no further endpoint is tried
	avoid   time.Duration // for which a failed endpoint gets no request
	silence time.Duration // for an acknowledgment of an endpoint, if the request cannot go elsewhere
	login   time.Duration // for the response of a login server
	prompt  time.Duration // after which a response is late

	// connections also limits the running requests of HTTP/2, since each may need a connection to an endpoint.
	connections capacity
}

var defaultLimits = limits{
	header: 10 * time.Second,
	stall:  time.Minute,
	idle:   2 * time.Minute,
	drain:  5 * time.Second,

	dial:    1500 * time.Millisecond, // TCP repeats a lost SYN after one second
	retry:   30 * time.Second,
	avoid:   5 * time.Second,
	silence: time.Minute,
	login:   10 * time.Second,
	prompt:  outage.Prompt,

	connections: capacity{total: 16384, perClient: 128},
}

// Limits of sizes, in bytes.
const (
	maxHeader = 64 << 10
	maxPath   = 8 << 10
)

// Proxy is an HTTP reverse proxy.
type Proxy struct {
	certificates Certificates
	log          *slog.Logger
	limits       limits
	accessLog    *accessLog
	reverse      httputil.ReverseProxy

	state    atomic.Pointer[state]
	draining atomic.Bool
	streams  quota // running requests of HTTP/2

	passwords *passwords.Store
	rates     rateLimits
	watcher   *outage.Watcher
}

// state is a table in the form in which requests use it. Its maps do not change.
type state struct {
	table      *ingress.Table
	routes     routeSet
	byKey      map[ingress.RouteKey]*route
	hidden     map[netip.Addr]bool
	backends   map[string]*backend
	endpoints  map[netip.AddrPort]*endpoint
	traffic    map[string]*traffic  // by document
	identities map[string]headerSet // by backend
}

// New returns a proxy without routes.
func New(o Options) *Proxy {
	p := &Proxy{certificates: o.Certificates, log: o.Log, limits: defaultLimits, accessLog: newAccessLog(o.AccessLog, o.Log)}
	p.reverse = httputil.ReverseProxy{
		Rewrite:        func(r *httputil.ProxyRequest) { exchangeOf(r.In).rewrite(r) },
		Transport:      webDAVTransport{},
		ModifyResponse: restoreResponseHeader,
		BufferPool:     new(responseBuffers),
		ErrorHandler:   func(_ http.ResponseWriter, r *http.Request, err error) { exchangeOf(r).fail(err) },
		ErrorLog:       log.New(io.Discard, "", 0), // it would get a line for each response that breaks off
	}

	p.passwords = passwords.New(o.ConfigDir)
	p.watcher = o.Watcher
	p.limits.dial = cmp.Or(o.DialTimeout, p.limits.dial)

	p.state.Store(new(state))
	p.SetTable(new(ingress.Table))
	return p
}

// SetTable replaces the routes. Endpoints and documents that stay keep their connections and counters.
// Calls must not overlap.
func (p *Proxy) SetTable(t *ingress.Table) {
	old := p.state.Load()
	s := &state{table: t, hidden: map[netip.Addr]bool{}, traffic: map[string]*traffic{}}
	s.setBackends(old, p.limits.dial)
	s.setIdentities()

	for _, address := range t.Hidden {
		s.hidden[address.Unmap()] = true
	}

	keepTraffic := func(document string) *traffic {
		if s.traffic[document] == nil {
			s.traffic[document] = old.traffic[document]
		}
		if s.traffic[document] == nil {
			s.traffic[document] = new(traffic)
		}
		return s.traffic[document]
	}
	keepTraffic("")

	s.byKey = make(map[ingress.RouteKey]*route, len(t.Routes))
	watched := make(map[ingress.RouteKey]*outage.Route, len(t.Routes))
	for i := range t.Routes {
		if key := t.Routes[i].Key(); s.byKey[key] == nil {
			r := newRoute(&t.Routes[i], old.byKey[key])
			r.traffic = keepTraffic(key.Document)
			r.watched = p.watcher.NewRoute(key, r.Route, r.paths, prober{p, s, r})

			watched[key] = r.watched
			s.byKey[key] = r
			s.routes.add(r)
		}
	}

	p.passwords.SetTable(t)
	p.state.Store(s)
	p.watcher.SetTable(t, watched)

	for address, e := range old.endpoints {
		if s.endpoints[address] == nil {
			e.closeIdleConnections()
		}
	}
}

// ServeHTTP answers a request itself, or forwards it to an endpoint.
func (p *Proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s := p.state.Load()
	x := newExchange(p, s, w, r)
	defer x.finish()

	if r.ProtoMajor == 2 {
		if !p.streams.take(x.origin.peer, s, p.limits.connections) {
			if p.streams.warnings.allow() {
				p.log.Warn("too many running requests: refused a new one", "client", r.RemoteAddr)
			}
			x.answer(http.StatusServiceUnavailable)
			return
		}
		defer p.streams.release(x.origin.peer)
	}

	if p.certificates.AnswerChallenge(x, r) {
		return
	}
	if status := x.match(); status != 0 {
		x.answer(status)
		return
	}

	switch route := x.route; {
	case route.Refused:
		x.answer(http.StatusServiceUnavailable)
	case !route.admits(x.knownClient()):
		x.answer(http.StatusForbidden)
	case route.Redirect && !x.origin.secure:
		x.redirectToHTTPS()
	case route.MaxBody > 0 && r.ContentLength > route.MaxBody:
		x.answer(http.StatusRequestEntityTooLarge)
	case !x.passesLoopCheck() || !x.passesRateLimit() || !x.passesCORS() || !x.passesPassword() || !x.passesLogin(): // they have answered
	case route.Options.Location != nil:
		x.redirectToLocation()
	case x.passesRewrite():
		p.reverse.ServeHTTP(x, x.forwardedRequest()) // it panics if the body breaks off
		x.isWhole = true
	}
}

// knownClient returns the address that source ranges test. It is zero if a node has replaced the client's.
func (x *exchange) knownClient() netip.Addr {
	if x.state.hidden[x.origin.client] {
		return netip.Addr{}
	}
	return x.origin.client
}

// match finds the route of the request and returns 0, or returns the status of an error.
func (x *exchange) match() (status int) {
	r := x.request
	switch {
	case r.Method == http.MethodConnect:
		return http.StatusMethodNotAllowed
	case len(r.URL.Path) > maxPath:
		return http.StatusRequestURITooLong
	case strings.Contains(r.URL.RawQuery, " "):
		return http.StatusBadRequest // HTTP/2 can carry it, but it would split the request line of HTTP/1
	}

	var ok bool
	if x.host, x.port, ok = hostName(r.Host); !ok {
		return http.StatusBadRequest
	}
	if x.path, ok = newCleanPath(r.URL); !ok {
		return http.StatusBadRequest
	}

	if x.route = x.state.routes.find(x.host, x.path.decoded); x.route == nil {
		return http.StatusNotFound
	}
	if x.forwarded, ok = x.state.routes.forwardedPath(x.host, x.path, x.route); !ok {
		return http.StatusBadRequest
	}
	return 0
}

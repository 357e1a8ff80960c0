package proxy

import (
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"net/http/httptrace"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
)

var (
	errNoEndpoints    = errors.New("the route has no endpoints")
	errInvalidRequest = errors.New("the request cannot be forwarded")
	errVanished       = errors.New("the endpoint does not acknowledge packets")
	errUnaskedUpgrade = errors.New("the endpoint has switched protocols unasked")
)

// maxDeliveries limits how many endpoints get one request, which may be what makes them crash.
const maxDeliveries = 3

// A request that waits for a response has its connection checked at each checkInterval. The endpoint has vanished if it
// has ignored maxRetransmissions in a row, which takes about two seconds on a local network.
const (
	checkInterval      = 500 * time.Millisecond
	maxRetransmissions = 3
)

// balancer sends a request to an endpoint of its route, and to further ones while that is safe.
type balancer struct{ *Proxy }

// RoundTrip implements http.RoundTripper.
func (b balancer) RoundTrip(r *http.Request) (*http.Response, error) {
	x := exchangeOf(r)
	backend := x.state.backends[x.route.Backend]
	lastErr := errNoEndpoints
	var tried []*endpoint

	for deliveries := 0; deliveries < maxDeliveries; {
		e := backend.pick(tried, b.limits.avoid)
		if e == nil {
			break
		}
		if len(tried) > 0 {
			x.traffic().countRetry()
		}
		x.endpoint = e.address

		a, w := &attempt{exchange: x}, wireFor(r, x.route.Protocol)
		response, err := a.send(r, e, w)
		if err == nil {
			e.nextTrial.Store(nil)
			x.answered = true
			return response, nil
		}
		if r.Context().Err() != nil || x.body.failure() != nil || errors.Is(err, errInvalidRequest) {
			return nil, err // it is the client's fault
		}

		progress := a.progress()
		x.cause = progress.cause(err, w)
		b.noteFailure(e, progress, w == wireOf(x.route.Protocol), err)
		if !progress.allowsRetry(r.Method) || !a.body.reclaim() || time.Since(x.start) > b.limits.retry {
			return nil, err
		}
		if progress.conn != nil {
			deliveries++
		}

		// In the meantime, a new table may have brought the successor of the endpoint.
		backend = b.state.Load().backends[x.route.Backend]
		tried = append(tried, e)
		lastErr = err
	}
	return nil, lastErr
}

// noteFailure logs a failed attempt, and avoids an endpoint that is at fault. isRouteWire says that the client has not
// chosen the wire.
func (b balancer) noteFailure(e *endpoint, p progress, isRouteWire bool, err error) {
	if p.vanished {
		err = errVanished
		e.closeIdleConnections()
	}

	// An endpoint that works may close a kept connection at any time, and need not speak what a client asks for.
	dialErr, ok := errors.AsType[*net.OpError](err)
	isUnreachable := ok && dialErr.Op == "dial"
	if p.vanished || isUnreachable || isRouteWire && !p.reused && !p.answered {
		e.avoidFor(b.limits.avoid)
	}
	if e.warnings.allow() {
		b.log.Warn("a request to an endpoint failed", "endpoint", e.host, "error", err)
	}
}

// progress is how far an attempt has come.
type progress struct {
	started  bool     // the transport has accepted the request
	conn     net.Conn // nil until there is a connection
	reused   bool     // conn has served another request
	answered bool     // a response has begun
	vanished bool     // conn was closed because the endpoint is gone
}

// cause classifies the error of the attempt.
func (p progress) cause(err error, w wire) ingress.Cause {
	if p.vanished {
		return ingress.ConnectTimeout
	}
	return causeOf(err, w.tls && p.conn == nil)
}

// allowsRetry reports whether the endpoint cannot have got the request, or whether a repetition does no harm.
func (p progress) allowsRetry(method string) bool {
	switch method {
	case http.MethodGet, http.MethodHead, http.MethodOptions, http.MethodTrace, http.MethodPut, http.MethodDelete:
		return !p.answered
	}
	return p.conn == nil
}

// attempt sends a request to one endpoint.
type attempt struct {
	exchange *exchange
	body     *lentBody // or nil

	mu      sync.Mutex
	reached progress
	check   *time.Timer // nil after the attempt
	isLate  bool        // the route knows that the request waits
}

func (a *attempt) progress() progress {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.reached
}

func (a *attempt) update(change func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	change()
}

func (a *attempt) send(r *http.Request, e *endpoint, w wire) (*http.Response, error) {
	// A transport starts over by itself if a kept connection breaks and that is safe. It then calls GetConn again.
	out := r.WithContext(httptrace.WithClientTrace(r.Context(), &httptrace.ClientTrace{
		GetConn: func(string) {
			// Otherwise a request that makes the endpoint close its connection is repeated on each idle one. HTTP/2 has
			// few connections, and calls this with its pool locked.
			if !w.http2 && a.progress().conn != nil {
				e.closeIdleConnections()
			}
			a.update(func() { a.reached = progress{started: true} })
		},
		GotConn: func(c httptrace.GotConnInfo) {
			a.update(func() { a.reached = progress{started: true, conn: c.Conn, reused: c.Reused} })
		},
		GotFirstResponseByte: func() { a.update(func() { a.reached.answered = true }) },
	}))

	out.URL = new(*r.URL)
	out.URL.Scheme, out.URL.Host = "http", e.host
	if w.tls {
		out.URL.Scheme = "https"
	}
	if r.Body != nil {
		a.body = &lentBody{source: r.Body}
		out.Body = a.body
	}

	a.update(func() { a.check = time.AfterFunc(checkInterval, func() { a.checkConnection(e) }) })
	response, err := e.transport(w).RoundTrip(out)
	a.update(func() {
		a.check.Stop()
		a.check = nil
	})

	switch {
	case err != nil && !a.progress().started:
		return nil, errors.Join(errInvalidRequest, err)
	case err == nil && response.StatusCode == http.StatusSwitchingProtocols && r.Header["Upgrade"] == nil:
		response.Body.Close()
		return nil, errUnaskedUpgrade
	}
	return response, err
}

// checkConnection ends an attempt whose endpoint has vanished without closing its connections. TCP_USER_TIMEOUT cannot
// do that: it also ends uploads that an endpoint reads slowly, and websockets during a short outage of the network.
func (a *attempt) checkConnection(e *endpoint) {
	a.mu.Lock()
	defer a.mu.Unlock()

	if a.check == nil {
		return
	}
	a.check.Reset(checkInterval)

	if x := a.exchange; !a.isLate && time.Since(x.start) >= x.proxy.limits.prompt {
		a.isLate = true
		x.route.health.recordWait(x)
	}

	if conn, ok := withoutTLS(a.reached.conn).(*net.TCPConn); ok && isUnacknowledged(conn) {
		a.reached.vanished = true
		e.closeIdleConnections() // or the transport would try each of them
		conn.Close()
	}
}

func isUnacknowledged(conn *net.TCPConn) bool {
	raw, err := conn.SyscallConn()
	if err != nil {
		return false
	}

	var info *unix.TCPInfo
	if raw.Control(func(fd uintptr) { info, err = unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO) }) != nil {
		return false
	}
	return err == nil && max(info.Retransmits, info.Probes) >= maxRetransmissions
}

// withoutTLS returns the connection below TLS, or conn itself.
func withoutTLS(conn net.Conn) net.Conn {
	if secure, ok := conn.(*tls.Conn); ok {
		return secure.NetConn()
	}
	return conn
}

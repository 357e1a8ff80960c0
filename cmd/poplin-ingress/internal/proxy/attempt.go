package proxy

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"sync"
	"time"
)

// checkInterval is how often a request that waits for a response has its connection and its timeouts checked.
const checkInterval = 500 * time.Millisecond

// progress is how far an attempt has come.
type progress struct {
	started  bool     // the transport has accepted the request
	conn     net.Conn // nil until there is a connection
	reused   bool     // conn has served another request
	answered bool     // a response has begun
}

func (p progress) isConnectTimeout(err error) bool {
	netErr, ok := errors.AsType[net.Error](err)
	return p.conn == nil && ok && netErr.Timeout()
}

// attempt sends a request to one endpoint.
type attempt struct {
	*delivery
	endpoint *endpoint
	cancel   context.CancelCauseFunc

	mu       sync.Mutex
	reached  progress
	check    *time.Timer // nil after the attempt
	deadline time.Time   // of the endpoint's next step, or zero
	isLate   bool        // the route knows that the request waits
	isSilent bool        // the endpoint is avoided because of this attempt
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

// send returns the endpoint's response after its header.
func (a *attempt) send(r *http.Request) (*http.Response, error) {
	out := a.request(r)

	a.update(func() { a.check = time.AfterFunc(checkInterval, a.checkEndpoint) })
	response, err := a.endpoint.transport(a.wire).RoundTrip(out)
	a.update(func() {
		a.check.Stop()
		a.check = nil
	})

	p := a.progress()
	switch {
	case out.Context().Err() != nil:
		err = context.Cause(out.Context())
	case a.exchange.body.failure() != nil: // a response would be about a body that was cut off
		err = a.exchange.body.failure()
	case err != nil && !p.started:
		err = errors.Join(errInvalidRequest, err)
	case err != nil:
	case response.StatusCode == http.StatusSwitchingProtocols && r.Header["Upgrade"] == nil:
		err = errUnaskedUpgrade
	case response.StatusCode == http.StatusRequestTimeout && p.reused && !a.wire.http2 && a.isPrompt():
		a.update(func() { a.reached.answered = false })
		err = errClosedIdle
	default:
		if conn, ok := p.conn.(*singleUseConn); ok && a.upload != nil && response.StatusCode/100 == 2 {
			response.Body = acceptedBody{response.Body, conn, a}
		}
		a.limitReads(response)
		return response, nil
	}

	if response != nil {
		response.Body.Close()
	}
	a.cancel(err)
	return nil, err
}

func (a *attempt) isPrompt() bool {
	return time.Since(a.exchange.start) < a.exchange.proxy.limits.prompt
}

// request returns the request for the endpoint. Its context ends with the exchange at the latest.
func (a *attempt) request(r *http.Request) *http.Request {
	ctx, cancel := context.WithCancelCause(r.Context())
	a.cancel = cancel
	if a.dialTimeout != a.endpoint.dialTimeout {
		ctx = context.WithValue(ctx, dialTimeoutKey{}, a.dialTimeout)
	}

	out := r.WithContext(httptrace.WithClientTrace(ctx, a.trace(ctx)))
	out.URL = a.endpoint.url(a.wire, a.exchange.route.endpointHost(a.exchange.host), *r.URL)
	if a.upload != nil {
		out.Body = a.limitSends(a.upload.lend())
	} else if a.wire.http2 && !a.isRepeatable {
		out.Body = io.NopCloser(http.NoBody) // without one, the transport would repeat the request after a protocol error
	}
	return out
}

// trace follows the transport. That starts over by itself if a kept connection breaks, and then calls GetConn again.
func (a *attempt) trace(ctx context.Context) *httptrace.ClientTrace {
	connections := 0

	return &httptrace.ClientTrace{
		GetConn: func(string) {
			// Otherwise a request that makes the endpoint close its connection is repeated on each idle one. HTTP/2 has
			// few connections, and calls this with its pool locked.
			if !a.wire.http2 && a.progress().conn != nil {
				a.endpoint.closeIdleConnections()
			}
			a.update(func() {
				a.reached = progress{started: true}
				a.deadline = time.Time{}
			})
		},
		GotConn: func(c httptrace.GotConnInfo) {
			a.update(func() { a.reached = progress{started: true, conn: c.Conn, reused: c.Reused} })
			if connections++; connections > maxRefusals && a.wire.http2 {
				a.cancel(errRefusals)
			}
		},
		WroteRequest: func(info httptrace.WroteRequestInfo) {
			a.allow(a.exchange.route.Timeouts.Read)
			if conn, ok := a.progress().conn.(*singleUseConn); ok {
				x := a.exchange
				conn.noteEnd(x.request.ContentLength < 0 && x.body.complete.Load(), info.Err)
			}
		},
		GotFirstResponseByte: func() {
			a.update(func() { a.reached.answered = true })
			if conn, ok := a.progress().conn.(*singleUseConn); ok {
				conn.keepOpenForUpload(ctx)
			}
		},
	}
}

// checkEndpoint ends an attempt that has passed a timeout, or whose endpoint has vanished without closing its connections.
// TCP_USER_TIMEOUT cannot do that: it also ends uploads that an endpoint reads slowly, and requests that have nowhere else to go.
func (a *attempt) checkEndpoint() {
	a.mu.Lock()
	defer a.mu.Unlock()

	if a.check == nil {
		return
	}
	a.check.Reset(checkInterval)

	x := a.exchange
	if !a.isLate && !a.isPrompt() {
		a.isLate = true
		x.route.watched.RecordWait(x.site())
	}
	if !a.deadline.IsZero() && time.Now().After(a.deadline) {
		a.cancel(errTimeout)
		return
	}

	// Connections are closed in the background, because HTTP/2 takes the lock of its pool before that of the attempt.
	if a.wire.singleUse && !a.reached.answered && time.Since(x.start) < idleTimeout {
		go a.endpoint.yieldConnections()
	}

	silence := silenceOf(a.reached.conn)
	if silence == 0 {
		return
	}

	if !a.isSilent {
		a.isSilent = true
		a.endpoint.avoidFor(x.proxy.limits.avoid)
		go a.endpoint.retireConnections()
	}

	switch {
	case silence > x.proxy.limits.silence:
		a.cancel(errVanished)
		reset(a.reached.conn)
	case a.allowsRetry(a.reached) && a.hasAlternative(a.endpoint):
		a.cancel(errVanished) // other requests of HTTP/2 keep the connection
	}
}

package proxy

import (
	"cmp"
	"errors"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"
)

var (
	errNoEndpoints    = errors.New("the route has no endpoints")
	errInvalidRequest = errors.New("the request cannot be forwarded")
	errVanished       = errors.New("the endpoint does not acknowledge packets")
	errUnaskedUpgrade = errors.New("the endpoint has switched protocols unasked")
	errClosedIdle     = errors.New("the endpoint has ended an idle connection with status 408")
	errRefusals       = errors.New("the endpoint has ended the request on one connection after the other")
	errTimeout        = errors.New("a timeout of the route has passed")
)

// maxDeliveries limits how many endpoints get one request, which may be what makes them crash.
const maxDeliveries = 3

// maxRefusals limits how often a request is sent again after isRefusedStream.
const maxRefusals = 8

// maxConnectTimeout is the limit that the manual of nginx names. Many Ingresses set all their timeouts to an hour.
const maxConnectTimeout = 75 * time.Second

// balancer sends a request to an endpoint of its route, and to further ones while that is safe.
type balancer struct{}

// RoundTrip implements http.RoundTripper.
func (balancer) RoundTrip(r *http.Request) (*http.Response, error) {
	x := exchangeOf(r)
	d := &delivery{exchange: x, wire: wireFor(r, x.route.Protocol), isRepeatable: isRepeatable(r)}
	d.dialTimeout = min(x.proxy.limits.dial, d.connectLimit())
	d.upload = newUpload(r.Body, d.wire)

	b := x.state.backends[x.route.Backend]
	e := b.pinned(x.pins())
	if e == nil {
		e = b.pick(nil, x.proxy.limits.avoid)
	}
	if e == nil {
		return nil, errNoEndpoints
	}

	for {
		x.endpoint = e.address
		a := &attempt{delivery: d, endpoint: e}

		response, err := a.send(r)
		if err == nil {
			e.nextTrial.Store(nil)
			x.answered = true
			return response, nil
		}
		if r.Context().Err() != nil || x.body.failure() != nil || errors.Is(err, errInvalidRequest) {
			return nil, err // it is the client's fault
		}

		if e = d.afterFailure(e, a.progress(), err); e != nil {
			continue
		}
		if x.route.Timeouts.Connect > 0 && a.progress().isConnectTimeout(err) {
			return nil, errTimeout
		}
		return nil, err
	}
}

// isRepeatable reports whether a request may be sent again after an endpoint has got it. PUT and DELETE may not: a
// repetition can undo what another client has done in between, or report that nothing was there to delete.
func isRepeatable(r *http.Request) bool {
	switch r.Method {
	case http.MethodGet, http.MethodHead, http.MethodOptions, http.MethodTrace:
		return r.Body == nil
	}
	return false
}

// delivery is what the attempts of one request share. It changes only between attempts.
//
// A silent endpoint may be dead, or its packets may be lost for a moment. So the request soon moves on to the next one, but
// it returns to the silent ones in further rounds, with twice the patience in each.
type delivery struct {
	exchange     *exchange
	wire         wire
	upload       *upload // or nil
	isRepeatable bool

	dialTimeout time.Duration
	failed      []*endpoint // they get no further attempt
	silent      []*endpoint // in this round
	deliveries  int
	refusals    int
}

// backend is that of the newest table, which may have the successor of a failed endpoint. It may be nil.
func (d *delivery) backend() *backend {
	return d.exchange.proxy.state.Load().backends[d.exchange.route.Backend]
}

func (d *delivery) connectLimit() time.Duration {
	return cmp.Or(min(d.exchange.route.Timeouts.Connect, maxConnectTimeout), d.exchange.proxy.limits.retry)
}

// allowsRetry reports whether another attempt may follow one that has come so far.
func (d *delivery) allowsRetry(p progress) bool {
	age, limit := time.Since(d.exchange.start), d.exchange.proxy.limits.retry
	if p.conn == nil {
		return age <= max(limit, d.connectLimit())
	}
	return age <= limit && d.isRepeatable && !p.answered && d.deliveries+1 < maxDeliveries
}

// hasAlternative reports whether an endpoint other than the given one is likely to answer.
func (d *delivery) hasAlternative(current *endpoint) bool {
	return d.backend().has(func(e *endpoint) bool { return e != current && !e.isAvoided() && !slices.Contains(d.failed, e) })
}

// afterFailure notes a failed attempt, and returns the endpoint for the next one, or nil.
func (d *delivery) afterFailure(e *endpoint, p progress, err error) *endpoint {
	d.exchange.cause = causeOf(err, errors.Is(err, errHandshake))
	if d.wire.http2 && isRefusedStream(err) && d.refusals < maxRefusals && d.upload.reclaim() {
		d.refusals++
		return e
	}

	canRetry := d.allowsRetry(p) && d.upload.reclaim()
	isVanished := errors.Is(err, errVanished)

	// An endpoint that works may close a kept connection at any time.
	if canRetry && p.reused && !d.wire.http2 && !isVanished && !errors.Is(err, errTimeout) {
		d.wire.singleUse = true
		return e
	}

	d.blame(e, p, err)
	if !canRetry {
		return nil
	}

	if p.conn != nil {
		d.deliveries++
	}
	if isVanished || p.isConnectTimeout(err) {
		d.silent = append(d.silent, e)
	} else {
		d.failed = append(d.failed, e)
	}

	next := d.next()
	if next != nil && next != e {
		d.exchange.traffic().countRetry()
	}
	return next
}

// isRefusedStream reports whether an endpoint has declared that it will not process a request of HTTP/2, as when it retires
// a connection. net/http has no types for these errors. With Request.GetBody it would also repeat after a protocol error.
func isRefusedStream(err error) bool {
	text := err.Error()
	return strings.HasPrefix(text, "http2: Transport: cannot retry") &&
		(strings.Contains(text, "graceful shutdown GOAWAY") || strings.Contains(text, "REFUSED_STREAM"))
}

// next returns an endpoint that this round has not tried, or the first one of a new round, or nil.
func (d *delivery) next() *endpoint {
	avoid := d.exchange.proxy.limits.avoid
	if e := d.backend().pick(slices.Concat(d.failed, d.silent), avoid); e != nil {
		return e
	}

	d.silent = nil
	d.dialTimeout = min(2*d.dialTimeout, d.connectLimit()-time.Since(d.exchange.start))

	// In a lasting outage, waiting visitors would only take the connections of other sites.
	if d.dialTimeout <= 0 || d.exchange.route.watched.IsUnreachableFor(d.connectLimit()) {
		return nil
	}
	return d.backend().pick(d.failed, avoid)
}

// blame logs a failed attempt, and avoids an endpoint that is at fault.
func (d *delivery) blame(e *endpoint, p progress, err error) {
	x := d.exchange
	dialErr, ok := errors.AsType[*net.OpError](err)
	isUnreachable := ok && dialErr.Op == "dial"

	// No client can take an endpoint out of the rotation by its choice of a protocol, a server name or a slow URL.
	isClientsChoice := d.wire.http2 != wireOf(x.route.Protocol).http2 || (isAlert(err) && x.host != x.route.Host) ||
		errors.Is(err, errTimeout)

	if isUnreachable || (!isClientsChoice && !p.reused && !p.answered) {
		e.avoidFor(x.proxy.limits.avoid)
	}
	if e.warnings.allow() {
		x.proxy.log.Warn("a request to an endpoint failed", "endpoint", e.host, "error", err)
	}
}

package proxy

import (
	"time"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
)

// outcome is what the health of a route learns about an exchange. A status of 2xx is no success yet: an application may
// die or hang in the middle of a page. So such a response is recorded when it ends, or when it turns out to be a stream.
type outcome struct {
	latency   time.Duration // until the header
	lastWrite time.Time     // of the header or the body
	isPending bool          // it is not recorded yet
	// isSettled says that the endpoint has sent all of the response, or that the client has failed to take it.
	isSettled bool
}

// recordHeader begins the outcome of an exchange that has got its status.
func (x *exchange) recordHeader() {
	x.lastWrite = time.Now()
	x.latency = x.lastWrite.Sub(x.start)
	x.isPending = true

	if !x.answered || x.status/100 != 2 {
		x.recordOutcome("")
	}
}

// recordWrite notes that a part of the body was passed on, or could not be.
func (x *exchange) recordWrite(err error) {
	if !x.isPending {
		return
	}

	x.lastWrite = time.Now()
	x.isSettled = err != nil
	if x.isStream() {
		x.recordOutcome("")
	}
}

// recordEnd ends the outcome of an exchange.
func (x *exchange) recordEnd() {
	if !x.isPending {
		return
	}

	hasClientLeft := x.request.Context().Err() != nil
	switch {
	case x.isSettled || x.body.failure() != nil:
		x.recordOutcome("")
	case hasClientLeft && time.Since(x.lastWrite) >= x.proxy.limits.prompt:
		x.recordOutcome(ingress.NoResponse)
	case hasClientLeft || x.isStream():
		x.recordOutcome("")
	default:
		x.recordOutcome(ingress.ConnectionClosed)
	}
}

// isStream reports whether a body without a length has lasted for a while. Such a body need not have a proper end.
func (x *exchange) isStream() bool {
	return x.length < 0 && time.Since(x.start) >= x.latency+x.proxy.limits.prompt
}

// recordOutcome takes the reason why the endpoint has not finished its body, or "".
func (x *exchange) recordOutcome(unfinished ingress.Cause) {
	x.isPending = false
	if x.route != nil {
		x.route.health.record(x, unfinished)
	}
}

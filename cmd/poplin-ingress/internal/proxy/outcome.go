package proxy

import (
	"net/http"
	"strings"
	"time"
)

// outcome is what the health of a route learns about an exchange. A status of 2xx is no success yet: an application may
// die or hang in the middle of a page. So such a response is recorded when it ends, unless it is declared as a stream.
type outcome struct {
	latency   time.Duration // until the header
	lastWrite time.Time     // of the header or the body
	isPending bool          // it is not recorded yet

	isWhole     bool // the endpoint has finished the body
	writeFailed bool // the client has not taken it
}

// ending is how the body of a response has ended.
type ending int

const (
	whole   ending = iota // also for a status other than 2xx, whose body does not matter
	open                  // a stream, or the client has left early
	cut                   // the endpoint has closed the connection in the middle
	stalled               // the client has left while the endpoint sent nothing
)

// recordHeader begins the outcome of an exchange that has got its status.
func (x *exchange) recordHeader() {
	x.lastWrite = time.Now()
	x.latency = x.lastWrite.Sub(x.start)

	switch {
	case x.route == nil:
	case !x.answered || x.status/100 != 2:
		x.route.health.record(x, whole)
	case declaresStream(x.Header()):
		x.route.health.record(x, open)
	default:
		x.isPending = true
	}
}

func declaresStream(h http.Header) bool {
	kind := h.Get("Content-Type")
	return strings.HasPrefix(kind, "text/event-stream") || strings.HasPrefix(kind, "application/grpc")
}

// recordEnd ends the outcome of an exchange.
func (x *exchange) recordEnd() {
	if x.isPending {
		x.route.health.record(x, x.ending())
	}
}

func (x *exchange) ending() ending {
	hasClientLeft := x.request.Context().Err() != nil

	switch {
	case x.isWhole:
		return whole
	case x.writeFailed || x.body.failure() != nil:
		return open
	case hasClientLeft && time.Since(x.lastWrite) >= x.proxy.limits.prompt:
		return stalled
	case hasClientLeft || x.hasStreamedFor(x.proxy.limits.prompt):
		return open
	}
	return cut
}

// hasStreamedFor reports whether a body without a length has lasted that long. It may be a stream, whatever its type.
func (x *exchange) hasStreamedFor(d time.Duration) bool {
	return x.length < 0 && time.Since(x.start) >= x.latency+d
}

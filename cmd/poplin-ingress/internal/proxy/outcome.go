package proxy

import (
	"net/http"
	"strings"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin-ingress/internal/outage"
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

// recordHeader begins the outcome of an exchange that has got its status.
func (x *exchange) recordHeader() {
	x.lastWrite = time.Now()
	x.latency = x.lastWrite.Sub(x.start)

	switch {
	case x.route == nil:
	case !x.answered || x.status/100 != 2:
		x.route.watched.Record(new(x.report()), outage.Whole)
	case declaresStream(x.Header()):
		x.route.watched.Record(new(x.report()), outage.Open)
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
		report := x.report()
		x.route.watched.Record(&report, x.ending(&report))
	}
}

func (x *exchange) ending(report *outage.Exchange) outage.Ending {
	hasClientLeft := x.request.Context().Err() != nil

	switch {
	case x.isWhole:
		return outage.Whole
	case x.writeFailed || x.body.failure() != nil:
		return outage.Open
	case hasClientLeft && time.Since(x.lastWrite) >= x.proxy.limits.prompt:
		return outage.Stalled
	case hasClientLeft || report.HasStreamedFor(x.proxy.limits.prompt):
		return outage.Open
	}
	return outage.Cut
}

func (x *exchange) report() outage.Exchange {
	return outage.Exchange{
		Site: x.site(), Request: x.request, Path: x.path.decoded, Client: networkOf(x.origin.client), Verdict: x.verdict.Verdict,
		Start: x.start, Latency: x.latency, Status: x.status, Length: x.length,
		Endpoint: x.endpoint, Cause: x.cause, Answered: x.answered,
		IsAbandoned: x.status == statusClientClosed && x.endpoint.IsValid() && x.body.failure() == nil,
	}
}

func (x *exchange) site() outage.Site {
	return outage.Site{Host: x.host, Secure: x.origin.secure, GRPC: x.isGRPC}
}

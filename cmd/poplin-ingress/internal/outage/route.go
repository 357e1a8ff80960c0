package outage

import (
	"context"
	"net/http"
	"net/netip"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/schema/router"
)

// Route is a route of one table. The proxy reports its requests to Record and RecordWait.
type Route struct {
	*ingress.Route
	paths  *router.Route
	prober Prober
	health *health // shared with the same route in other tables
}

// Prober sends the probes of one route, on the way that the requests of its visitors take.
type Prober interface {
	// Ask sends a GET to an endpoint on a new connection.
	Ask(context.Context, Question) Result
	// AskLoginServer asks about an anonymous visitor of a clean path.
	AskLoginServer(ctx context.Context, site Site, path string) Verdict
	// HasFailed reports whether an endpoint has failed, and has not answered since.
	HasFailed(netip.AddrPort) bool
	// Serves reports whether the route gets a visitor whom the endpoint redirects to the target.
	Serves(Question) bool
}

// Site is how a request has addressed a route.
type Site struct {
	Host         string
	Secure, GRPC bool
}

// Verdict is the response of a login server. Either the status or the fault is zero.
type Verdict struct {
	Status int
	Fault  ingress.Fault
}

// Exchange is a request that has got its status.
type Exchange struct {
	Site
	Request *http.Request
	Path    string       // clean and decoded
	Client  netip.Prefix // the addresses that count as one client
	Verdict Verdict      // zero without a login server

	Start   time.Time
	Latency time.Duration // until the header
	Status  int
	Length  int64 // of the response's body, or -1 if it is not known

	Endpoint    netip.AddrPort // of the last attempt
	Cause       ingress.Cause  // of the last attempt that failed
	Answered    bool           // an endpoint has sent a response
	IsAbandoned bool           // the client has left while it waited for an endpoint

	route *Route
}

// HasStreamedFor reports whether a body without a length has lasted that long. It may be a stream, whatever its type.
func (x *Exchange) HasStreamedFor(d time.Duration) bool {
	return x.Length < 0 && time.Since(x.Start) >= x.Latency+d
}

// Ending is how the body of a response has ended.
type Ending int

// The endings.
const (
	Whole   Ending = iota // also for a status other than 2xx, whose body does not matter
	Open                  // a stream, or the client has left early
	Cut                   // the endpoint has closed the connection in the middle
	Stalled               // the client has left while the endpoint sent nothing
)

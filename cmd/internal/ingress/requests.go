package ingress

import (
	"net/http"
	"net/netip"
	"time"

	"github.com/poplin-net/poplin/schema"
)

// RecentMinutes is how far back a RouteState counts requests. The current minute is one of them.
const RecentMinutes = 5

// RouteKey identifies a route of a class. It stays the same when the route gets another backend.
type RouteKey struct {
	Document string           `json:"document"`
	Host     string           `json:"host,omitempty"`
	Match    schema.PathMatch `json:"match"`
	Path     string           `json:"path,omitempty"`
}

// Key returns the key of the route.
func (r *Route) Key() RouteKey {
	return RouteKey{Document: r.Document, Host: r.Host, Match: r.Match, Path: r.Path}
}

// RouteState is how the requests for a route end at one proxy. It has no text that a client or an endpoint has chosen.
type RouteState struct {
	RouteKey
	// Requests counts those of the RecentMinutes, and Errors those of them that have failed.
	Requests uint32 `json:"requests,omitempty"`
	Errors   uint32 `json:"errors,omitempty"`

	// Succeeded is the endpoint that has last answered with a status below 400. It is zero if none has in the RecentMinutes.
	Succeeded netip.AddrPort `json:"succeeded,omitzero"`

	LastError     Fault     `json:"lastError,omitzero"`
	LastErrorTime time.Time `json:"lastErrorTime,omitzero"`

	// Outage says why the route as a whole fails. It is zero if the route works, or only single URLs fail.
	Outage Fault `json:"outage,omitzero"`
	// LoginOutage says why the route's login server gives no verdicts, or is zero.
	LoginOutage Fault `json:"loginOutage,omitzero"`
	// LoginIsOpen says that the route's login server admits an anonymous visitor.
	LoginIsOpen bool `json:"loginIsOpen,omitempty"`
}

// Fault is why a request has failed. The zero value is no fault.
type Fault struct {
	Cause    Cause          `json:"cause"`
	Endpoint netip.AddrPort `json:"endpoint,omitzero"`
	// Status is that of the endpoint's response, if the cause is ServerError.
	Status int `json:"status,omitempty"`
	// IsOfLogin says that the endpoint is one of the route's login server.
	IsOfLogin bool `json:"isOfLogin,omitempty"`
}

// IsOfUpstream reports whether the endpoint is a gateway that gets no answer from the server behind it.
func (f Fault) IsOfUpstream() bool {
	return f.Cause == ServerError && (f.Status == http.StatusBadGateway || f.Status == http.StatusGatewayTimeout)
}

// Cause is the kind of a Fault. Later releases may add values.
type Cause string

// The causes.
const (
	NotForwarded      Cause = "not-forwarded" // the route is refused, or has no endpoints
	ConnectionRefused Cause = "refused"
	ConnectTimeout    Cause = "timeout"
	ConnectFailed     Cause = "unreachable" // any other error of connect(2)
	HandshakeFailed   Cause = "handshake"
	ConnectionClosed  Cause = "closed"
	InvalidResponse   Cause = "invalid"
	NoResponse        Cause = "hangs"
	ServerError       Cause = "status"
)

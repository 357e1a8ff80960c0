package api

import (
	"context"
	"net/http"
	"net/netip"
	"time"
)

// Routes are the HTTP routes of all ingress classes, as one node sees them.
type Routes struct {
	APIVersion string `json:"apiVersion"`
	Kind       string `json:"kind"`
	Node       string `json:"node"`
	// Classes is empty if the Cluster has no spec.ingress.
	Classes []RouteClass `json:"classes"`
}

// RouteClass is an ingress class.
type RouteClass struct {
	Name string `json:"name"`
	// Missing says that Ingresses name the class, but the Cluster lacks it. Name is "" for those that name none.
	Missing bool `json:"missing,omitempty"`

	Proxies      []Proxy       `json:"proxies"`
	Routes       []Route       `json:"routes"`
	Certificates []Certificate `json:"certificates"`
}

// Proxy is a pod that serves the routes of a class.
type Proxy struct {
	Pod  string `json:"pod"` // NAMESPACE/NAME
	Node string `json:"node"`
	// Running says that the proxy reports to its daemon, and that its node is alive.
	Running bool `json:"running"`
	// Uncounted says why Route.Requests lacks requests of this proxy. It is "" if they are included.
	Uncounted string `json:"uncounted,omitempty"`
}

// Route sends the requests for a URL to a Service.
type Route struct {
	// URL has an asterisk for any host, and for the rest of a path.
	URL      string `json:"url"`
	Document string `json:"document"` // the kind and NAMESPACE/NAME
	Place    string `json:"place"`    // FILE:LINE
	Backend  string `json:"backend"`  // NAMESPACE/NAME:PORT of the Service
	// Target describes a redirect, which has no Backend, or a rewrite.
	Target string `json:"target,omitempty"`
	// ExternalName is that of the Service. Each proxy looks it up, so Endpoints is empty.
	ExternalName string `json:"externalName,omitempty"`
	// Endpoints take the requests.
	Endpoints []netip.AddrPort `json:"endpoints"`
	// Allow and Deny are source ranges.
	Allow []netip.Prefix `json:"allow,omitempty"`
	Deny  []netip.Prefix `json:"deny,omitempty"`
	// Login describes what clients need beside their address, and RateLimit how often each may ask.
	Login     string `json:"login,omitempty"`
	RateLimit string `json:"rateLimit,omitempty"`
	// Failure says why requests fail: the route is not served, has no endpoints, or fails as a whole at a proxy, or the
	// documents keep the proxies from its backend. It is "" otherwise.
	Failure string `json:"failure,omitempty"`
	// Reach says whether the documents let the proxies reach the backend. Doubt says what speaks against it, or is "".
	Reach Verdict `json:"reach,omitempty"`
	Doubt string  `json:"doubt,omitempty"`
	// Probed says that the endpoints pass a readiness probe on the port that gets the requests.
	Probed   bool          `json:"probed,omitempty"`
	Requests RouteRequests `json:"requests,omitzero"`
}

// RouteRequests sums up the requests for a route at all proxies.
type RouteRequests struct {
	// Total counts the requests of the last five minutes. Errors counts those that got 5xx, or whose client left while the
	// route was failing.
	Total  uint64 `json:"total"`
	Errors uint64 `json:"errors"`
	// Succeeded says that one of the current endpoints has answered one of them with a status below 400.
	Succeeded bool `json:"succeeded,omitempty"`

	// LastError is the cause of the latest error since the proxies started, and LastErrorNode the node of its proxy.
	LastError     string    `json:"lastError,omitempty"`
	LastErrorTime time.Time `json:"lastErrorTime,omitzero"`
	LastErrorNode string    `json:"lastErrorNode,omitempty"`
}

// Certificate is a name that needs a certificate, and what the proxy of this node has for it.
type Certificate struct {
	Name string `json:"name"`
	// State is "valid", "expiring", "expired", "pending" or "failed". It is "unknown" if no proxy of the class runs on this node.
	State string `json:"state"`
	// Origin is "files", "ordered", "copied", or "" without a certificate.
	Origin   string    `json:"origin,omitempty"`
	Issuer   string    `json:"issuer,omitempty"`
	NotAfter time.Time `json:"notAfter,omitzero"`
	// Failure says why the certificate cannot be had or renewed, and Retry when it is ordered again.
	Failure string    `json:"failure,omitempty"`
	Retry   time.Time `json:"retry,omitzero"`
	// CoveredBy is the wildcard whose certificate serves the name, or "".
	CoveredBy string `json:"coveredBy,omitempty"`
}

// Routes returns the HTTP routes of all classes.
func (c *Client) Routes(ctx context.Context) (Routes, error) {
	var routes Routes
	err := c.call(ctx, http.MethodGet, "/v1/routes", nil, &routes)
	return routes, err
}

package schema

import (
	"maps"
	"net/netip"
)

// RouteOptions is what a route does with a request before it forwards it. The values must not be changed.
//
// Proxies get this type as JSON, and refuse a route with a key that they do not know. So each key is left out while its
// field is zero, and a new meaning needs a new key.
//
// A template is a text with variables of nginx, each in the form ${request_uri}. ${1} to ${9} are groups of a MatchPattern.
type RouteOptions struct {
	RateLimit *RouteRateLimit `json:"rateLimit,omitempty"`
	Password  *RoutePassword  `json:"password,omitempty"`
	Login     *RouteLogin     `json:"login,omitempty"`
	// Location answers all requests with a redirect. The route then has no backend.
	Location *RouteLocation `json:"location,omitempty"`

	// Rewrite is the template of the path that endpoints get, or "". It starts with a slash, and may have a query.
	Rewrite string `json:"rewrite,omitempty"`
	// UpstreamHost is the Host header that endpoints get, or "" for the client's.
	UpstreamHost string `json:"upstreamHost,omitempty"`
	// ForwardedPrefix is the template of the header X-Forwarded-Prefix, or "".
	ForwardedPrefix string `json:"forwardedPrefix,omitempty"`
}

// HasLogin reports whether clients must identify themselves.
func (o RouteOptions) HasLogin() bool { return o.Password != nil || o.Login != nil }

// HasLoginsOf reports whether a client that passes these logins also passes those of other options.
func (o RouteOptions) HasLoginsOf(other RouteOptions) bool {
	if other.Password != nil && (o.Password == nil || o.Password.Secret != other.Password.Secret) {
		return false
	}

	a, b := o.Login, other.Login
	if a == nil || b == nil {
		return b == nil
	}
	return a.Server == b.Server && a.Method == b.Method && a.Host == b.Host && a.Target == b.Target && maps.Equal(a.Headers, b.Headers)
}

// RouteRateLimit limits the requests of each client at each proxy. The routes of a document count together.
type RouteRateLimit struct {
	PerSecond int `json:"perSecond,omitempty"` // 0: no limit
	PerMinute int `json:"perMinute,omitempty"` // 0: no limit
	// BurstFactor times a limit is the number of requests that may come at once.
	BurstFactor int            `json:"burstFactor,omitempty"`
	Exempt      []netip.Prefix `json:"exempt,omitempty"`
}

// RoutePassword asks for basic authentication.
type RoutePassword struct {
	Realm string `json:"realm,omitempty"`
	// Secret names the document with the users. Without one, it names a file on the host of each proxy.
	Secret Name `json:"secret"`
	// UserHeader is the header in which endpoints get the name of the user, or "".
	UserHeader string `json:"userHeader,omitempty"`
}

// RouteLogin asks a server whether a request may pass.
type RouteLogin struct {
	// Server gets a request with the Method, and the templates Host and Target. Target is a path with an optional query.
	Server RouteBackend `json:"server"`
	Method string       `json:"method"`
	Host   string       `json:"host"`
	Target string       `json:"target"`
	// Headers has templates for further headers of that request. They may be secret.
	Headers map[string]string `json:"headers,omitempty"`

	// SignIn is the template of the URL for clients that the server answers with 401, or "".
	SignIn string `json:"signIn,omitempty"`
	// Identity names the headers of the server's response that endpoints get.
	Identity []string `json:"identity,omitempty"`
}

// RouteLocation is a redirect.
type RouteLocation struct {
	URL    string `json:"url"` // a template
	Status int    `json:"status"`
	// IsImplied says that an annotation has added the route to those that its document lists.
	IsImplied bool `json:"isImplied,omitempty"`
}

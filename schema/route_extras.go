package schema

// RouteExtras are the options of a route that restrict nothing. Unlike with RouteOptions, a proxy that does not know one of
// them serves the route without it. The values must not be changed.
type RouteExtras struct {
	CORS          *RouteCORS          `json:"cors,omitempty"`
	ProxyRedirect *RouteProxyRedirect `json:"proxyRedirect,omitempty"`
	Affinity      *RouteAffinity      `json:"affinity,omitempty"`
}

// DefaultAffinityCookie is the name that ingress-nginx gives the cookie of a RouteAffinity.
const DefaultAffinityCookie = "INGRESSCOOKIE"

// RouteAffinity describes the cookie that keeps a visitor at one endpoint.
type RouteAffinity struct {
	Name   string `json:"name"`
	Path   string `json:"path"`
	Domain string `json:"domain,omitempty"`
	MaxAge int    `json:"maxAge,omitempty"` // in seconds; 0: until the browser is closed
	// SameSite is strict, lax, none or "".
	SameSite string `json:"sameSite,omitempty"`
	// Secure also gives a cookie that attribute if the request has come without TLS.
	Secure bool `json:"secure,omitempty"`
}

// RouteCORS lets the scripts of other origins use a route.
type RouteCORS struct {
	// Origins are in lower case, and may have a wildcard for the first label of the host. Without any, all origins are allowed.
	Origins []string `json:"origins,omitempty"`
	// Methods, Headers and Expose are the values of Access-Control-Allow-Methods, -Allow-Headers and -Expose-Headers.
	Methods string `json:"methods,omitempty"`
	Headers string `json:"headers,omitempty"`
	Expose  string `json:"expose,omitempty"`
	// Credentials lets the listed origins send cookies and passwords.
	Credentials bool `json:"credentials,omitempty"`
	// MaxAge is how many seconds browsers may remember the answer to a preflight.
	MaxAge int `json:"maxAge,omitempty"`
}

// RouteProxyRedirect replaces the start of the URLs to which endpoints redirect.
type RouteProxyRedirect struct {
	// From is the template of that start. With IsPattern, it is a regular expression, and To replaces the whole URL.
	From      string `json:"from"`
	IsPattern bool   `json:"isPattern,omitempty"`
	// To is a template. ${1} to ${9} are the groups of From.
	To string `json:"to"`
}

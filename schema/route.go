package schema

import (
	"cmp"
	"net/netip"
	"slices"
	"time"
)

// ProxyLabel marks a Pod document as the proxy of an ingress class. Its value is the name of the class.
const ProxyLabel = "poplin/ingress-class"

// IngressSettings configure the HTTP proxies of a cluster. Without classes, Ingress documents are not read.
type IngressSettings struct {
	Classes []IngressClass // in the order of the document
	// ACMEServer is the URL of an ACME directory. If it is "", no certificate is ordered.
	ACMEServer string
	ACMEEmail  string
	// ACMEReissue is any text. A new text replaces all ordered certificates and their keys.
	ACMEReissue string
}

// Class returns the class with a name, or nil.
func (s *IngressSettings) Class(name string) *IngressClass {
	if i := slices.IndexFunc(s.Classes, func(c IngressClass) bool { return c.Name == name }); i >= 0 {
		return &s.Classes[i]
	}
	return nil
}

// ClassOf returns the class whose proxy a pod is, or nil. A container is never a proxy, whatever its labels are.
func (s *IngressSettings) ClassOf(p *Pod) *IngressClass {
	if p.Engine != "" || p.HostNetwork {
		return nil
	}
	return s.Class(p.Labels[ProxyLabel])
}

// IngressClass is a set of proxies that serve the same routes.
type IngressClass struct {
	Name string
	// Default says that the class also serves the Ingresses that name no class.
	Default   bool
	Challenge Challenge
	// TrustedProxies are the clients whose X-Forwarded-* headers are believed.
	TrustedProxies []netip.Prefix
	AccessLog      bool
	// NodeClients says that the addresses of hosts pass source ranges and TrustedProxies like any other.
	NodeClients bool
	// ProxyProtocol says that TrustedProxies may begin a connection with a header of the PROXY protocol.
	ProxyProtocol bool
}

// Challenge is how proxies prove to an ACME server that they control a name.
type Challenge string

// The challenges. A wildcard always needs DNS-01.
const (
	ChallengeHTTP Challenge = "http-01"
	ChallengeDNS  Challenge = "dns-01"
	ChallengeNone Challenge = "none" // the class orders no certificates
)

// Ingress is an Ingress document as it is written, for the comparison of revisions. Config.Routes has what is served.
type Ingress struct {
	Meta
	Class string // "": the default class
	// Routes and Certificates have no Class.
	Routes       []Route
	Certificates []RouteCertificate
	// Mistakes are the warnings that the document gets by itself, except those about harmless annotations.
	Mistakes []string
}

// Route sends the HTTP requests for a host and a path to a Service. It does not depend on the kind of its document.
type Route struct {
	Kind     string // of the document
	Document Name
	Place    Place

	Class string
	// Host is a name in lower case, a wildcard for one label such as *.example.com, or "" for all hosts.
	Host  string
	Match PathMatch
	// Path is decoded and clean. A prefix has no final slash, unless it is "/". It is "" with MatchDefault.
	// With MatchPattern, it is the expression as written.
	Path string
	// StandIn is the prefix that comes closest to a MatchPattern, and "" with other matches.
	StandIn string
	// IsLoosePrefix says that ingress-nginx would also match a MatchPrefix within a segment, as /a with /ab.
	IsLoosePrefix bool

	Backend RouteBackend
	// Application is the same for all routes to one port of a Service, however they name it: NAMESPACE/NAME:NUMBER.
	// A route that is refused or redirects has it too, because its restrictions still guard those paths. It may be "".
	Application string
	// TLS says that the host has a certificate, and Redirect that requests without TLS are sent to HTTPS.
	TLS, Redirect bool
	// Allow and Deny are source ranges. If Allow is empty, all clients outside of Deny are admitted.
	Allow, Deny []netip.Prefix
	// MaxBody limits the body of a request, in bytes; 0: no limit.
	MaxBody  int64
	Timeouts RouteTimeouts
	Options  RouteOptions
	Extras   RouteExtras
	// OpenPaths are the prefixes in OpenPathsAnnotation.
	OpenPaths []string
	// Closed are the paths of the backend that other routes protect, and that this one would serve to everybody.
	Closed []ClosedPaths

	// Refusal says why the route is not served, or is "". Such a route still takes its requests, and answers them
	// with an error. Otherwise a wider route would get them.
	Refusal string
	// Guarded says that a refused route asks for a restriction that its other fields lack, such as a snippet or an invalid range.
	Guarded bool
}

// Compare orders routes by class, host, path and match. It is 0 for two routes that take the same requests.
func (r *Route) Compare(o *Route) int {
	return cmp.Or(cmp.Compare(r.Class, o.Class), cmp.Compare(r.Host, o.Host), cmp.Compare(r.Path, o.Path), cmp.Compare(r.Match, o.Match))
}

// IsRestricted reports whether the route is not meant for all clients.
func (r *Route) IsRestricted() bool {
	return r.Guarded || len(r.Allow)+len(r.Deny) > 0 || r.Options.HasLogin()
}

// URL returns the scheme, host and path of the route. An asterisk stands for any host, and for the rest of a path.
func (r *Route) URL() string {
	url := "http://"
	if r.TLS {
		url = "https://"
	}

	url += r.Host
	if r.Host == "" {
		url += "*"
	}

	switch {
	case r.Match == MatchExact:
		return url + r.Path
	case r.Match == MatchDefault:
		return url + " (default)"
	case r.Match == MatchPattern:
		return url + " ~ " + r.Path
	case r.Path == "/":
		return url + "/*"
	}
	return url + r.Path + "/*"
}

// RouteTimeouts limit how long a proxy waits for the endpoints of a route. 0 is the proxy's default.
type RouteTimeouts struct {
	Connect time.Duration // for a connection
	Send    time.Duration // until the endpoint takes the next bytes of a request
	Read    time.Duration // for the next bytes of a response
}

// PathMatch is how the path of a Route is compared with that of a request. Case matters, except in a pattern.
type PathMatch string

// The kinds of matches.
const (
	MatchExact   PathMatch = "exact"
	MatchPrefix  PathMatch = "prefix"  // whole segments: /a matches /a, /a/ and /a/b, but not /ab
	MatchDefault PathMatch = "default" // the requests for the host that no other route matches
	MatchPattern PathMatch = "pattern" // a regular expression that matches the start of the path
)

// RouteBackend is a port of a Service.
type RouteBackend struct {
	Service Name
	// Port is the number or the name of a port of the Service, not of its endpoints.
	Port     PortRef
	Protocol BackendProtocol
	// ExternalName is the DNS name or the address of a Service of that type, or "". Port is then the number to connect to.
	ExternalName string
}

// BackendProtocol is what a proxy speaks with the endpoints of a route.
type BackendProtocol string

// The protocols.
const (
	BackendHTTP  BackendProtocol = "http"  // HTTP/1.1; requests of gRPC use HTTP/2 without TLS
	BackendH2C   BackendProtocol = "h2c"   // HTTP/2 without TLS
	BackendHTTPS BackendProtocol = "https" // the endpoint's certificate is not verified
)

// RouteCertificate is a name for which the proxies of a class need a certificate.
type RouteCertificate struct {
	Class string
	Name  string // a host or a wildcard
	// Secret names a directory on each host that may have the certificate's files, or is "".
	Secret string
	// SecretIsShared says that the Secret is that of another name, so its files may well lack this one.
	SecretIsShared bool
	Place          Place
}

// Compare orders certificates by class and name.
func (c RouteCertificate) Compare(o RouteCertificate) int {
	return cmp.Or(cmp.Compare(c.Class, o.Class), cmp.Compare(c.Name, o.Name))
}

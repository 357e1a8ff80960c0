package ingress

import (
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/diagnose"
	"github.com/poplin-net/poplin/schema/internal/suggest"
	"github.com/poplin-net/poplin/schema/router"
)

const plainRemedy = `list its host in spec.tls, or allow plain HTTP with the annotation ` + nginxPrefix + `ssl-redirect: "false"`

// expectsHTTPS reports whether an annotation makes sense only for a site with a certificate.
func (a annotation) expectsHTTPS() bool {
	_, name, _ := strings.Cut(a.key, "/")

	switch name {
	case "ssl-redirect", "tls-acme", "hsts":
		return strings.EqualFold(a.value, "true")
	case "issuer", "cluster-issuer", "router.tls.certresolver", "hsts-max-age":
		return true
	}
	return false
}

// checkPlainLogin keeps an Ingress with tls from asking for a login over plain HTTP, as it would after a typo in a host. The
// route redirects if HTTPS may work, and is refused otherwise.
func (c *resolver) checkPlainLogin(x candidate, secured map[classHost]bool) {
	route, draft := x.route, x.doc
	if !route.Options.HasLogin() || len(draft.certificates) == 0 || route.Redirect || draft.options.noRedirect || route.Refusal != "" {
		return
	}

	_, parent, _ := strings.Cut(route.Host, ".")
	hasProxyInFront := len(c.settings.Class(route.Class).TrustedProxies) > 0
	if draft.coversPartOf(route.Host) || secured[classHost{route.Class, "*." + parent}] || hasProxyInFront {
		route.Redirect = true
		return
	}

	route.Refusal = "it would ask for its login over plain HTTP; " + plainRemedy
	c.warn(x.doc, x.draft.at, "%s%s", notServed(x.draft.at), route.Refusal)
}

// checkMisspelling reports whether a route has only plain HTTP because tls seems to misspell its host, and flags that as unsafe.
func (c *resolver) checkMisspelling(x candidate) bool {
	route, doc := x.route, x.doc
	isPlain := !route.TLS && !route.Redirect && route.Refusal == "" && !doc.options.noRedirect
	hasProxyInFront := len(c.settings.Class(route.Class).TrustedProxies) > 0
	if !isPlain || hasProxyInFront || len(doc.unusedNames) == 0 || doc.coversPartOf(route.Host) {
		return false
	}

	// Beside a certificate that is in use, a host such as shop.lan may be meant to have none.
	const maxCompared, maxEdits = 10, 2
	isTypo := func(name string) bool { return suggest.EditDistance(name, diagnose.Abbreviate(route.Host)) <= maxEdits }
	compared := doc.unusedNames[:min(len(doc.unusedNames), maxCompared)]
	if len(doc.unusedNames) < len(doc.certificates) && !slices.ContainsFunc(compared, isTypo) {
		return false
	}

	c.flagUnsafe(doc, x.draft.at, "%s has only plain HTTP, although its Ingress has tls; %s", route.URL(), plainRemedy)
	return true
}

// coversPartOf reports whether tls has one of the names that a rule with a wildcard, or without a host, gets.
func (d *Document) coversPartOf(host string) bool {
	for name := range d.certificates {
		if hosts := router.Hosts(name); slices.Contains(hosts[:], host) {
			return true
		}
	}
	return false
}

// checkScheme warns of a route without tls that seems to rely on the default certificate of another proxy, and reports whether it has.
func (c *resolver) checkScheme(x candidate, secured map[classHost]bool) bool {
	route, options := x.route, &x.doc.options

	// A proxy in front may have the certificates.
	if route.TLS || route.Refusal != "" || len(c.settings.Class(route.Class).TrustedProxies) > 0 {
		return false
	}
	if route.Host == "" && len(x.doc.certificates) > 0 {
		return false
	}

	_, parent, _ := strings.Cut(route.Host, ".")
	hasWildcard := secured[classHost{route.Class, "*." + parent}]

	switch {
	case route.Redirect && !hasWildcard:
		c.warn(x.doc, x.draft.at, "%s redirects to HTTPS, but has no certificate; list its host in spec.tls, "+
			"or the proxy in front in trustedProxies of the class", route.URL())
	case route.Redirect || options.noRedirect:
		return false
	case hasWildcard:
		c.warn(x.doc, x.draft.at, "%s is not redirected to HTTPS, although the class has a certificate for *.%s; "+
			`list its host in spec.tls, or write the annotation nginx.ingress.kubernetes.io/ssl-redirect: "false"`, route.URL(), parent)
	case options.expectsHTTPS != "":
		c.warn(x.doc, x.draft.at, "%s has only plain HTTP in spite of the annotation %s, because there is no default certificate; "+
			"list its host in spec.tls", route.URL(), options.expectsHTTPS)
	default:
		return false
	}
	return true
}

// checkBackendScheme warns of a route that sends plain HTTP to a port which seems to expect TLS.
func (c *resolver) checkBackendScheme(doc *Document, route *routeDraft, port schema.ServicePort) {
	isSecure := func(p schema.PortRef) bool {
		return p.Number == 443 || p.Number == 8443 || slices.Contains(strings.Split(p.Name, "-"), "https")
	}
	isPlain := port.Target.Number == 80 || port.Target.Name == "http" || port.Name == "http"
	seemsSecure := isSecure(port.Target) || isSecure(schema.PortRef{Number: port.Port, Name: port.Name})

	if doc.options.protocol == "" && seemsSecure && !isPlain {
		c.warn(doc, route.backendAt.Field("service", "port"), "port %d of Service %s seems to expect TLS, but gets plain HTTP; "+
			"write the annotation nginx.ingress.kubernetes.io/backend-protocol: HTTPS, or HTTP if that is right",
			port.Port, route.Backend.Service)
	}
}

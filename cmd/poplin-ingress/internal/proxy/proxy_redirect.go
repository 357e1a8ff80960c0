package proxy

import (
	"net/http"
	"net/url"
	"os"
	"regexp"
	"strings"
)

// compileProxyRedirect prepares the route's pattern for redirects. The route works without one that a later release has accepted.
func (r *route) compileProxyRedirect() {
	if redirect := r.Extras.ProxyRedirect; redirect != nil && redirect.IsPattern {
		r.redirectPattern, _ = regexp.Compile(redirect.From)
	}
}

// correctRedirects changes the URLs to which the response of an endpoint sends the client.
func (x *exchange) correctRedirects(header http.Header) {
	for i, location := range header["Location"] {
		header["Location"][i] = x.keepHTTPS(x.replaceRedirect(location))
	}

	for i, refresh := range header["Refresh"] {
		if delay, location, found := strings.Cut(refresh, "="); found && strings.HasSuffix(strings.ToLower(delay), "url") {
			header["Refresh"][i] = delay + "=" + x.keepHTTPS(x.replaceRedirect(location))
		}
	}
}

// replaceRedirect applies proxy-redirect-from and proxy-redirect-to to a URL.
func (x *exchange) replaceRedirect(location string) string {
	redirect := x.route.Extras.ProxyRedirect
	if redirect == nil || len(location) > maxPath {
		return location
	}

	var groups []string
	var rest string
	if !redirect.IsPattern {
		var found bool
		if rest, found = strings.CutPrefix(location, os.Expand(redirect.From, x.variable)); !found {
			return location
		}
	} else if pattern := x.route.redirectPattern; pattern == nil {
		return location
	} else if groups = pattern.FindStringSubmatch(location); groups == nil {
		return location
	}

	replaced := os.Expand(redirect.To, func(name string) string {
		if n := groupNumber(name); n > 0 && n < len(groups) {
			return groups[n]
		}
		return x.variable(name)
	}) + rest

	// Browsers take a path that begins with two slashes for another host. A client may have chosen that path.
	if strings.HasPrefix(replaced, "/") && !strings.HasPrefix(redirect.To, "//") {
		return "/" + strings.TrimLeft(replaced, `/\`)
	}
	return replaced
}

// keepHTTPS corrects a URL of the same site from an endpoint that does not know of TLS. The proxy would redirect the client
// back to HTTPS, but only after it has sent its password in the clear.
func (x *exchange) keepHTTPS(location string) string {
	rest, isPlain := strings.CutPrefix(location, "http://")
	if !isPlain || !x.origin.secure {
		return location
	}

	target, err := url.Parse(location)
	if err != nil || !strings.EqualFold(strings.TrimSuffix(target.Host, ":80"), x.request.Host) || target.User != nil {
		return location
	}

	path, _ := newCleanPath(target) // only default routes match the zero value
	if next := x.state.routes.find(x.host, path.decoded); next == nil || !next.Redirect {
		return location
	}
	return "https://" + x.request.Host + strings.TrimPrefix(rest, target.Host)
}

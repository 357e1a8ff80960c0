package proxy

import (
	"net/http"
	"slices"
	"strconv"
	"strings"
)

const allowOriginHeader = "Access-Control-Allow-Origin"

// allowedOrigin returns the value of Access-Control-Allow-Origin for the request, or "" if its route allows it nothing.
func (x *exchange) allowedOrigin() string {
	if x.route == nil || x.route.Extras.CORS == nil {
		return ""
	}

	if x.isGuarded && !x.route.IsRestricted() {
		return "" // the route is open, but this path is not
	}

	origins := x.route.Extras.CORS.Origins
	if len(origins) == 0 {
		return "*"
	}

	origin := x.request.Header.Get("Origin")
	scheme, host, _ := strings.Cut(origin, "://")
	label, parent, _ := strings.Cut(host, ".")

	if slices.Contains(origins, origin) || (label != "" && slices.Contains(origins, scheme+"://*."+parent)) {
		return origin
	}
	return ""
}

func isPreflight(r *http.Request) bool {
	return r.Method == http.MethodOptions && r.Header["Origin"] != nil && r.Header["Access-Control-Request-Method"] != nil
}

// passesCORS answers the preflight of a listed origin, and returns false then. Browsers send it without cookies or a password.
func (x *exchange) passesCORS() bool {
	if origin := x.allowedOrigin(); origin == "" || origin == "*" || !isPreflight(x.request) {
		return true
	}

	x.Header().Set("Server", serverName)
	x.addCORSHeaders(x.Header())
	x.WriteHeader(http.StatusNoContent)
	return false
}

// completeCORS applies the route's CORS to the response of an endpoint.
//
// With "*", browsers send no credentials. So a route for all origins only stands in for an application that has no CORS of its own.
func (x *exchange) completeCORS(response *http.Response) {
	isForAll := x.allowedOrigin() == "*"
	if isForAll && response.Header[allowOriginHeader] != nil {
		return
	}

	if isForAll && isPreflight(x.request) {
		_ = response.Body.Close() // nothing is lost
		response.StatusCode = http.StatusNoContent
		response.Header = http.Header{}
		response.Trailer = nil
		response.Body = http.NoBody
	}
	x.addCORSHeaders(response.Header)
}

// addCORSHeaders sets the route's fields in the header of a response, in place of any others.
func (x *exchange) addCORSHeaders(header http.Header) {
	if x.route == nil || x.route.Extras.CORS == nil {
		return
	}

	cors := x.route.Extras.CORS
	if len(cors.Origins) > 0 {
		header.Add("Vary", "Origin")
	}

	origin := x.allowedOrigin()
	if origin == "" {
		return
	}

	header.Set(allowOriginHeader, origin)
	header.Del("Access-Control-Allow-Credentials")
	if cors.Credentials && origin != "*" {
		header.Set("Access-Control-Allow-Credentials", "true")
	}
	if cors.Expose != "" {
		header.Set("Access-Control-Expose-Headers", cors.Expose)
	}

	if isPreflight(x.request) {
		header.Set("Access-Control-Allow-Methods", cors.Methods)
		header.Set("Access-Control-Allow-Headers", cors.Headers)
		header.Set("Access-Control-Max-Age", strconv.Itoa(cors.MaxAge))
	}
}

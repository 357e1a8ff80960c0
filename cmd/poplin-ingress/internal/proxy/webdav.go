package proxy

import (
	"bytes"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
)

// hasDestination reports whether a request names a second URL, to which WebDAV writes.
func hasDestination(r *http.Request) bool {
	return r.Header["Destination"] != nil && (strings.EqualFold(r.Method, "MOVE") || strings.EqualFold(r.Method, "COPY"))
}

// destinationPath returns the path in a Destination header. Servers ignore its host, and some take a relative path for an absolute one.
// It fails if they may disagree on where the path begins, as with //admin/x or http://host?/admin/x.
func destinationPath(destination string) (_ cleanPath, ok bool) {
	target, err := url.Parse(destination)
	if err != nil || target.Path == "" || strings.HasPrefix(destination, "//") {
		return cleanPath{}, false
	}

	if !strings.HasPrefix(target.Path, "/") {
		target = &url.URL{Path: "/" + target.Path, RawPath: "/" + target.EscapedPath()}
	}
	return newCleanPath(target)
}

// writesAroundRestriction reports whether MOVE or COPY could write to a path that another route keeps this client from.
func (x *exchange) writesAroundRestriction() bool {
	if !hasDestination(x.request) || !x.state.table.Restricted[x.route.Backend] {
		return false
	}

	return slices.ContainsFunc(x.request.Header["Destination"], func(destination string) bool {
		path, ok := destinationPath(destination)
		if !ok {
			return true
		}

		// Another host may restrict the paths that this one does not serve.
		isElsewhere := func(decoded string) bool {
			r := x.state.routes.find(x.host, decoded)
			return r != x.route && (r == nil || r.Backend != x.route.Backend || r.rewrites() || r.Options.Location != nil)
		}
		if anyReading(path.sent, ofAnyPath, isElsewhere) {
			return true
		}

		// A server that knows its public URL applies the rewrite to the path itself.
		return slices.ContainsFunc([]string{path.sent, x.endpointPath(path)}, func(forwarded string) bool {
			return x.isDetour(path.decoded, forwarded) || x.containsRestriction(path.decoded, forwarded)
		})
	})
}

// actsOnSubtree reports whether a WebDAV server applies a request to all that is below its path. Depth is infinity by default.
func actsOnSubtree(r *http.Request) bool {
	switch strings.ToUpper(r.Method) {
	case "DELETE", "MOVE", "COPY":
		return true
	case "PROPFIND":
		return !slices.Contains([]string{"0", "1", "1,noroot"}, strings.Join(r.Header["Depth"], ","))
	}
	return false
}

// containsRestriction is isDetour for the paths below an escaped path.
func (x *exchange) containsRestriction(requested, forwarded string) bool {
	protected := x.state.routes.table.ProtectedPaths(x.route.paths, x.route.closures)
	if len(protected) == 0 {
		return false
	}

	var folders []string
	hasTooManyReadings := anyReading(forwarded, ofAnyPath, func(target string) bool {
		folders = append(folders, strings.ToLower(strings.TrimRight(target, "/"))+"/")
		return false
	})

	return hasTooManyReadings || slices.ContainsFunc(protected, func(path string) bool {
		lower := strings.ToLower(path)
		isBelow := slices.ContainsFunc(folders, func(folder string) bool { return strings.HasPrefix(lower, folder) })
		return isBelow && x.isDetour(requested, (&url.URL{Path: path}).EscapedPath())
	})
}

// endpointPath returns what the route of the request makes of another path.
func (x *exchange) endpointPath(path cleanPath) string {
	if !x.route.paths.Matches(path.decoded) {
		return path.escaped
	}

	rewritten, _ := x.route.rewrite(path, "")
	return rewritten
}

// webDAVTransport repeats a refused MOVE or COPY with the Destination that the endpoint's own scheme, host and path give.
//
// No single form suits all servers. Apache answers 502 to https:// on a plain connection, and nginx 400. Radicale reads
// X-Forwarded-Proto, and answers 502 to http://. All of them refuse before they change anything.
//
// A request that may have begun is never repeated: a second MOVE deletes the destination, which may be the only copy by then.
type webDAVTransport struct{ balancer }

// RoundTrip implements http.RoundTripper.
func (t webDAVTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if !hasDestination(r) || r.Body != nil {
		return t.balancer.RoundTrip(r)
	}

	r = r.Clone(r.Context())
	r.Header.Set("Accept-Encoding", "identity") // isRefusal reads the answer

	response, err := t.balancer.RoundTrip(r)
	if err != nil || !isRefusal(response) {
		return response, err
	}

	x := exchangeOf(r)
	destination := x.endpointDestination(r.Host)
	if destination == "" || destination == r.Header.Get("Destination") {
		return response, nil
	}

	_ = response.Body.Close() // the second answer counts
	x.answered = false

	again := r.Clone(r.Context())
	again.Header.Set("Destination", destination)
	return t.balancer.RoundTrip(again)
}

// destinationRefusals are the words with which Apache and Radicale explain a 502 that is about the Destination.
var destinationRefusals = []string{"Destination URI refers to different", "Remote destination not supported"}

// isRefusal reports whether an answer proves that the server has not begun the request. The status 502 alone does not: an
// endpoint such as nginx also sends it if the server behind it dies in the middle. The body stays whole.
func isRefusal(response *http.Response) bool {
	if response.StatusCode != http.StatusBadGateway {
		return response.StatusCode == http.StatusBadRequest
	}

	start, _ := io.ReadAll(io.LimitReader(response.Body, 1024)) // the next read of the body fails too
	response.Body = struct {
		io.Reader
		io.Closer
	}{io.MultiReader(bytes.NewReader(start), response.Body), response.Body}

	return slices.ContainsFunc(destinationRefusals, func(words string) bool { return bytes.Contains(start, []byte(words)) })
}

// endpointDestination returns the request's Destination as an endpoint would write it, or "" if it is on another site.
func (x *exchange) endpointDestination(endpointHost string) string {
	destination := x.request.Header.Get("Destination")
	path, ok := destinationPath(destination)
	if !ok {
		return ""
	}

	target, _ := url.Parse(destination) // destinationPath has parsed it
	if host, _, _ := hostName(target.Host); target.Host != "" && host != x.host {
		return ""
	}

	scheme := "http://"
	if x.route.Protocol == schema.BackendHTTPS {
		scheme = "https://"
	}
	return scheme + endpointHost + x.endpointPath(path)
}

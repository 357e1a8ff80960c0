package proxy

import (
	"net/http"
	"strings"
)

// serverName is the header Server of a response that has none.
const serverName = "poplin"

// Package net/http changes the case of names. These lists have the spellings of the standards, for the names that some
// servers and devices compare with case.
var (
	requestSpellings = newSpellings("Sec-WebSocket-Key", "Sec-WebSocket-Version", "Sec-WebSocket-Protocol",
		"Sec-WebSocket-Extensions", "SOAPAction", "Content-MD5")
	responseSpellings = newSpellings("Sec-WebSocket-Accept", "Sec-WebSocket-Version", "Sec-WebSocket-Protocol",
		"Sec-WebSocket-Extensions", "WWW-Authenticate", "ETag", "DAV", "Content-MD5")
)

type spellings []spelling

type spelling struct{ canonical, standard string }

func newSpellings(names ...string) (all spellings) {
	for _, name := range names {
		all = append(all, spelling{http.CanonicalHeaderKey(name), name})
	}
	return all
}

// move moves the listed fields from one header to another or the same, with their standard spellings.
func (all spellings) move(from, to http.Header) {
	for _, s := range all {
		if values := from[s.canonical]; values != nil {
			delete(from, s.canonical)
			to[s.standard] = values
		}
	}
}

// restoreRequestHeader undoes what net/http would change in a request to an endpoint.
func restoreRequestHeader(out *http.Request) {
	requestSpellings.move(out.Header, out.Header)

	// The transport writes a length of 0 only for three methods. Clients of S3 sign it, and servers of WebDAV demand it.
	switch out.Method {
	case http.MethodPost, http.MethodPut, http.MethodPatch:
	default:
		if out.Body == nil && out.Header["Content-Length"] != nil {
			out.Header["content-length"] = []string{"0"} // the transport drops the canonical name
		}
	}
}

// restoreResponseHeader completes the response of an endpoint, before httputil.ReverseProxy copies its other fields.
func restoreResponseHeader(response *http.Response) error {
	x := exchangeOf(response.Request)
	x.completeCORS(response)
	x.correctRedirects(response.Header)
	x.addLoginCookies()
	x.addAffinityCookie(response)

	header := x.Header()
	responseSpellings.move(response.Header, header)

	// Clients of S3 take the keys of an object's metadata from these names, which are in lower case.
	for name, values := range response.Header {
		if strings.HasPrefix(name, "X-Amz-Meta-") {
			delete(response.Header, name)
			header[strings.ToLower(name)] = values
		}
	}

	if response.Header["Server"] == nil {
		header["Server"] = []string{serverName}
	}
	return nil
}

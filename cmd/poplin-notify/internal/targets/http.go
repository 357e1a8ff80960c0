package targets

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
)

// maxResponse is the number of bytes that are read of a response's header, and
// of its body.
const maxResponse = 64 << 10

// newTransport returns a transport that keeps no connection: messages are rare.
func newTransport() *http.Transport {
	return &http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true, MaxResponseHeaderBytes: maxResponse}
}

// newJSONRequest returns a request with a JSON body.
func newJSONRequest(ctx context.Context, method, url string, body []byte) (*http.Request, error) {
	request, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Content-Type", "application/json")
	return request, nil
}

// roundTrip sends a request. It follows no redirect: that would give secrets
// to another server, and a login page would pass for a delivery.
func roundTrip(transport http.RoundTripper, request *http.Request) (*http.Response, error) {
	if user := request.URL.User; user != nil && request.Header.Get("Authorization") == "" {
		password, _ := user.Password()
		request.SetBasicAuth(user.Username(), password)
	}
	if request.Header.Get("User-Agent") == "" {
		request.Header.Set("User-Agent", "poplin-notify")
	}
	return transport.RoundTrip(request)
}

// exchange sends a request whose status alone tells the result. It does not
// read the body, which may be huge or never end.
func exchange(transport http.RoundTripper, request *http.Request) error {
	response, err := roundTrip(transport, request)
	if err != nil {
		return err
	}
	response.Body.Close()
	return checkStatus(response.StatusCode)
}

// readBody returns the start of a response's body, and closes it.
func readBody(response *http.Response) ([]byte, error) {
	defer response.Body.Close()
	return io.ReadAll(io.LimitReader(response.Body, maxResponse))
}

// checkStatus returns a failure unless an HTTP status means success.
func checkStatus(code int) error {
	if code/100 == 2 {
		return nil
	}

	text := strings.TrimSpace(fmt.Sprintf("HTTP status %d %s", code, http.StatusText(code)))
	if code/100 == 3 {
		text += ": redirects are not followed, so use the final URL"
	}
	return failure(text)
}

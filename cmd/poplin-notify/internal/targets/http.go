package targets

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin-notify/internal/attempt"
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

	if !isSuccess(response) {
		return statusFailure(response)
	}
	return nil
}

// readBody returns the start of a response's body, and closes it.
func readBody(response *http.Response) ([]byte, error) {
	defer response.Body.Close()
	return io.ReadAll(io.LimitReader(response.Body, maxResponse))
}

func isSuccess(response *http.Response) bool { return response.StatusCode/100 == 2 }

// statusFailure returns the failure that the status and the header of a response describe.
func statusFailure(response *http.Response) *attempt.Failure {
	code := response.StatusCode
	f := failure(strings.TrimSpace(fmt.Sprintf("HTTP status %d %s", code, http.StatusText(code))))
	f.RetryAfter = retryAfter(response.Header)

	switch code {
	case http.StatusTooManyRequests:
		f.Kind = attempt.Limited
	case http.StatusRequestEntityTooLarge, http.StatusRequestURITooLong, http.StatusRequestHeaderFieldsTooLarge:
		f.Kind = attempt.Refused
	case http.StatusBadRequest, http.StatusNotAcceptable, http.StatusUnsupportedMediaType, http.StatusUnprocessableEntity:
		f.Kind = attempt.Refused
		f.Cause += ": the receiver does not take this message; check the recipient, and that the URL has the scheme of its service"
	case http.StatusUnauthorized, http.StatusForbidden, http.StatusNotFound, http.StatusGone:
		f.Cause += ": check the URL and its token"
	}

	if code/100 == 3 {
		f.Cause += ": redirects are not followed, so use the final URL"
	}
	return f
}

// retryAfter returns the pause in the header Retry-After, which has seconds or a date.
func retryAfter(header http.Header) time.Duration {
	value := header.Get("Retry-After")
	until, err := http.ParseTime(value)
	if err != nil {
		seconds, _ := strconv.ParseFloat(value, 64) // zero if it is missing or malformed
		return pauseOf(seconds)
	}

	now, err := http.ParseTime(header.Get("Date"))
	if err != nil {
		now = time.Now()
	}
	return pauseOf(until.Sub(now).Seconds())
}

// pauseOf returns a server's number of seconds as a duration between zero and attempt.MaxRetryAfter.
func pauseOf(seconds float64) time.Duration {
	if seconds > 0 {
		return time.Duration(min(seconds, attempt.MaxRetryAfter.Seconds()) * float64(time.Second))
	}
	return 0
}

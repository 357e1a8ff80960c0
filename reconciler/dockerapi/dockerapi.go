// Package dockerapi sends requests to the socket of Docker, for the daemon and for the deployer.
// It knows no route of the API. Docker's own client would add more code to both programs than they use.
package dockerapi

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
)

// Origin starts the URL of each request. The transport ignores its host.
const Origin = "http://docker"

// NewTransport returns a transport that connects to a socket when it is used.
func NewTransport(socket string) *http.Transport {
	return &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}}
}

// Send sends a request for a path with its query. The caller closes the body of the response.
// The error is a Refusal if Docker has answered.
func Send(ctx context.Context, client *http.Client, method, path string, body io.Reader) (*http.Response, error) {
	request, err := http.NewRequestWithContext(ctx, method, Origin+path, body)
	if err != nil {
		return nil, err
	}
	request.Header.Set("Content-Type", "application/json")

	response, err := client.Do(request)
	if err != nil {
		return nil, errors.Unwrap(err) // the URL means nothing to users
	}
	if response.StatusCode < http.StatusBadRequest {
		return response, nil
	}

	defer response.Body.Close()
	return nil, RefusalIn(response)
}

// Refusal is an error that Docker reports.
type Refusal struct {
	Message string
	status  int
}

func (r Refusal) Error() string { return r.Message }

// RefusalIn reads the error that a response describes.
func RefusalIn(response *http.Response) Refusal {
	refusal := Refusal{Message: response.Status, status: response.StatusCode}
	_ = json.NewDecoder(response.Body).Decode(&refusal) // without a message, the status says enough
	return refusal
}

// IsNotFound reports whether Docker has answered that an object does not exist.
func IsNotFound(err error) bool {
	refusal, ok := errors.AsType[Refusal](err)
	return ok && refusal.status == http.StatusNotFound
}

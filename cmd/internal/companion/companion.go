// Package companion connects the daemon with the unprivileged programs that run beside it.
//
// Members of the group poplin can change the daemon, so these programs are not in it. Each has a socket of its own in the
// run directory, which only its group can use. The socket has no routes but those that the program needs: it reads its
// input there, and reports its own state.
package companion

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"time"

	"golang.org/x/net/netutil"
)

// Limits of what a program can make the daemon hold.
const (
	maxConnections = 64
	maxRequest     = 4 << 20
	requestTimeout = 10 * time.Second
)

func socketPath(runDir, program string) string { return filepath.Join(runDir, program+".sock") }

// Serve answers the requests of a program until ctx ends. The caller must be the only daemon of the run directory.
func Serve(ctx context.Context, runDir, program string, handler http.Handler) error {
	if err := Remove(runDir, program); err != nil {
		return err
	}
	listener, err := listen(socketPath(runDir, program), program)
	if err != nil {
		return fmt.Errorf("socket for %s: %w", program, err)
	}

	server := &http.Server{
		Handler: http.MaxBytesHandler(handler, maxRequest), ReadHeaderTimeout: requestTimeout, MaxHeaderBytes: 4 << 10,
	}
	stop := context.AfterFunc(ctx, func() { server.Close() })
	defer stop()

	if err := server.Serve(netutil.LimitListener(listener, maxConnections)); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// Remove removes the socket that a daemon has left behind, if there is one.
func Remove(runDir, program string) error {
	if err := os.Remove(socketPath(runDir, program)); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}

// listen opens a socket for its owner, and for a group if that exists.
func listen(path, group string) (net.Listener, error) {
	listener, err := net.Listen("unix", path)
	if err != nil {
		return nil, err
	}

	// The change of the group fails in a user namespace that maps only one. Then only the owner has access.
	mode := os.FileMode(0o600)
	if g, err := user.LookupGroup(group); err == nil {
		if id, err := strconv.Atoi(g.Gid); err == nil && os.Chown(path, -1, id) == nil {
			mode = 0o660
		}
	}

	if err := os.Chmod(path, mode); err != nil {
		return nil, errors.Join(err, listener.Close())
	}
	return listener, nil
}

// Client is a program's connection to the daemon.
type Client struct{ http http.Client }

// NewClient returns the client of a program. It connects when it is used.
func NewClient(runDir, program string) *Client {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socketPath(runDir, program))
	}
	return &Client{http.Client{Transport: &http.Transport{DialContext: dial}}}
}

// Get reads a value from the daemon. It has no timeout: the daemon may wait for a change before it answers.
func Get[T any](ctx context.Context, c *Client, path string) (*T, error) {
	response, err := c.send(ctx, http.MethodGet, path, nil)
	if err != nil {
		return nil, err
	}
	defer response.Close()

	value := new(T)
	if err := json.NewDecoder(response).Decode(value); err != nil {
		return nil, fmt.Errorf("answer of the daemon: %w", err)
	}
	return value, nil
}

// Put sends a value to the daemon.
func Put[T any](ctx context.Context, c *Client, path string, value T) error {
	body, err := json.Marshal(value)
	if err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	response, err := c.send(ctx, http.MethodPut, path, body)
	if err != nil {
		return err
	}
	return response.Close()
}

// send returns the body of a successful response.
func (c *Client) send(ctx context.Context, method, path string, body []byte) (io.ReadCloser, error) {
	request, err := http.NewRequestWithContext(ctx, method, "http://poplin"+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	response, err := c.http.Do(request)
	if err != nil {
		return nil, err
	}

	if response.StatusCode != http.StatusOK {
		defer response.Body.Close()

		text, _ := io.ReadAll(io.LimitReader(response.Body, 1<<10))
		return nil, fmt.Errorf("the daemon answers %s: %s", response.Status, bytes.TrimSpace(text))
	}
	return response.Body, nil
}

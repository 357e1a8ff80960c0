package docker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/reconciler/dockerapi"
)

// call sends a request and decodes the answer into result, unless that is nil.
func (c *Client) call(ctx context.Context, method, path string, body io.Reader, result any) error {
	ctx, cancel := context.WithTimeout(ctx, c.timing.request)
	defer cancel()

	resp, err := dockerapi.Send(ctx, &c.http, method, c.versioned(path), body)
	if err != nil {
		return err
	}
	defer resp.Body.Close()

	if result == nil {
		return nil
	}
	return json.NewDecoder(resp.Body).Decode(result)
}

func (c *Client) versioned(path string) string {
	return fmt.Sprintf("/v1.%d%s", min(c.version, 44), path)
}

// mayConnect reports whether Docker may run. If systemd listens on the socket, a connection would
// start a Docker that somebody stopped. Then Docker's PID file or the service must show that it runs.
func (c *Client) mayConnect() bool {
	exists := func(path string) bool { return durable.HasEntry(filepath.Join(filepath.Dir(c.socket), path)) }
	name := filepath.Base(c.socket)
	hasSocketUnit := func(root string) bool { return exists(root + "/systemd/system/docker.socket") }

	switch {
	case !exists(name):
		return false
	case exists(strings.TrimSuffix(name, ".sock") + ".pid"), exists("systemd/units/invocation:docker.service"):
		return true
	}
	return !exists("systemd/system") || !slices.ContainsFunc([]string{".", "../etc", "../usr/lib", "../lib"}, hasSocketUnit)
}

// errClosed says that Docker has closed the connection of a lister.
var errClosed = errors.New("connection closed")

// lister lists the containers again and again over one connection. A Docker that shuts down closes
// idle connections, and systemd would start it again for a new one. So a lister connects again only
// if it has closed the connection itself, or is told to.
type lister struct {
	client  *Client
	http    http.Client
	mayDial atomic.Bool
}

func newLister(c *Client) *lister {
	l := &lister{client: c}
	l.mayDial.Store(true)

	dial := dockerapi.NewTransport(c.socket).DialContext
	l.http.Transport = &http.Transport{DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
		if !l.mayDial.Load() {
			return nil, errClosed
		}
		return dial(ctx, network, address)
	}}
	return l
}

func (l *lister) list(ctx context.Context) (all []summary, err error) {
	ctx, cancel := context.WithTimeout(ctx, l.client.timing.request)
	defer cancel()

	resp, err := dockerapi.Send(ctx, &l.http, http.MethodGet, l.client.versioned("/containers/json"), nil)
	if err != nil {
		l.mayDial.Store(!errors.Is(err, errClosed))
		return nil, err
	}
	defer resp.Body.Close()

	text, err := io.ReadAll(resp.Body) // only then does the connection stay open
	l.mayDial.Store(err != nil)
	if err != nil {
		return nil, err
	}
	return all, json.Unmarshal(text, &all)
}

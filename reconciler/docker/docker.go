// Package docker keeps a network in a Docker daemon and follows the containers
// on it.
package docker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"reflect"
	"strings"
	"sync"
	"time"

	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/reconciler/wake"
)

// Client keeps one network in a Docker daemon and follows the containers on it.
type Client struct {
	socket  string
	http    http.Client
	log     *slog.Logger
	changed func()
	wake    chan struct{} // network changed
	version int           // of Docker's API: 1.version; used only by Run
	created string        // the network that Run has created, or ""

	listed     chan struct{} // closed after the first list
	listedOnce sync.Once

	mu         sync.Mutex
	network    *Network
	containers []Container
	problem    view.Problem
}

// New returns a client for the Docker daemon that listens on a Unix socket. It
// calls changed after Containers or Problem changed.
func New(socket string, log *slog.Logger, changed func()) *Client {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}
	transport := &http.Transport{DialContext: dial, DisableKeepAlives: true}
	return &Client{socket: socket, http: http.Client{Transport: transport}, log: log, changed: changed, wake: make(chan struct{}, 1), listed: make(chan struct{})}
}

// SetNetwork sets the desired network. With nil, Run follows no containers. The
// network stays, unless Run has created it and it has no containers.
func (c *Client) SetNetwork(n *Network) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if reflect.DeepEqual(n, c.network) {
		return
	}
	c.network = n
	wake.Signal(c.wake)
}

// Containers returns the running containers on the network, sorted by name. While
// Docker restarts, these are the last known ones, because they can keep running.
func (c *Client) Containers() []Container {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.containers
}

// Problem says why Docker's network is not as desired; What is "" if it is. Containers
// are reported in any case.
func (c *Client) Problem() view.Problem {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.problem
}

func (c *Client) publish(containers []Container, problem view.Problem) {
	c.mu.Lock()
	same := problem == c.problem && reflect.DeepEqual(containers, c.containers)
	c.containers, c.problem = containers, problem
	c.mu.Unlock()
	if !same {
		c.changed()
	}
}

// Run follows the containers until ctx is done. It connects again whenever Docker
// starts.
func (c *Client) Run(ctx context.Context) error {
	var retry <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-c.wake:
		case <-retry:
		}
		c.mu.Lock()
		n := c.network
		c.mu.Unlock()
		c.removeCreated(ctx, n)
		if n == nil {
			c.publish(nil, view.Problem{})
			retry = nil
			continue
		}
		// Usually systemd listens on the socket, and a connection would start a
		// Docker that somebody stopped.
		if c.dockerRuns() {
			c.log.Debug("not connected to Docker", "reason", c.follow(ctx, n))
		}
		retry = time.After(time.Second)
	}
}

// dockerRuns reports whether Docker has a PID file.
func (c *Client) dockerRuns() bool {
	_, err := os.Stat(strings.TrimSuffix(c.socket, ".sock") + ".pid")
	return err == nil
}

// WaitForList waits until the containers are known, but not longer than limit, and not
// at all if Docker does not run.
func (c *Client) WaitForList(limit time.Duration) {
	if c.dockerRuns() {
		select {
		case <-c.listed:
		case <-time.After(limit):
		}
	}
}

// follow follows the containers until the connection to Docker ends or another
// network is desired.
func (c *Client) follow(ctx context.Context, n *Network) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	events, err := c.subscribe(ctx) // before the list, to miss no change
	if err != nil {
		return err
	}
	ticks := time.Tick(time.Minute)
	running, problem := containers{}, view.Problem{}
	for refresh := true; ; {
		if refresh {
			if problem, err = c.ensure(ctx, n); err != nil {
				return err
			}
			if err := c.list(ctx, n.Name, running); err != nil {
				return err
			}
		}
		c.publish(running.onNetwork(), problem)
		c.listedOnce.Do(func() { close(c.listed) })
		select {
		case <-c.wake:
			wake.Signal(c.wake) // so that Run does not pause
			return errors.New("another network is desired")
		case <-ticks:
			refresh = problem.What != "" // no event may tell that its cause is gone
		case e, open := <-events:
			if !open {
				return errors.New("connection closed")
			}
			if refresh = running.apply(e, n.Name, problem.What != ""); refresh {
				time.Sleep(100 * time.Millisecond) // a burst of events costs one list
			}
			for len(events) > 0 {
				refresh = running.apply(<-events, n.Name, problem.What != "") || refresh
			}
		}
	}
}

// refusal is an error that Docker reports.
type refusal struct{ Message string }

func (r refusal) Error() string { return r.Message }

// request sends a request. The caller closes the body of the response.
func (c *Client) request(ctx context.Context, method, path string, body io.Reader) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, method, "http://docker"+path, body)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := c.http.Do(req)
	if err != nil || resp.StatusCode < http.StatusBadRequest {
		return resp, err
	}
	defer resp.Body.Close()
	refused := refusal{resp.Status}
	_ = json.NewDecoder(resp.Body).Decode(&refused) // without a message, the status says enough
	return nil, refused
}

// call sends a request and decodes the answer into result, unless that is nil.
func (c *Client) call(ctx context.Context, method, path string, body io.Reader, result any) error {
	resp, err := c.request(ctx, method, fmt.Sprintf("/v1.%d%s", min(c.version, 44), path), body)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if result == nil {
		return nil
	}
	return json.NewDecoder(resp.Body).Decode(result)
}

// Package docker keeps a network in a Docker daemon and follows the containers on it.
//
//	docker.go     the client, which connects whenever Docker runs
//	session.go    one connection: events, a list every few seconds, and the requests that follow from them
//	tracker.go    the containers, as all of these describe them
//	network.go    creates and removes the network
//	absent.go     lists the containers that are not on it, on request
//	container.go, events.go, request.go    Docker's API
package docker

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"net/http"
	"reflect"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/dockerapi"
	"github.com/poplin-net/poplin/schema/wake"
)

// Client keeps one network in a Docker daemon and follows the containers on it.
type Client struct {
	socket  string
	http    http.Client
	timing  timing
	log     *slog.Logger
	changed func()
	wake    chan struct{} // network changed
	version int           // of Docker's API: 1.version; used only by Run
	created string        // the network that Run has created, or ""

	listed     chan struct{} // closed after the first list
	listedOnce sync.Once

	mu      sync.Mutex
	network *Network
	state   state
}

// state is what a client reports.
type state struct {
	connected []Container
	network   record.Problem
	problems  []record.Problem
	stopped   bool
}

// New returns a client for the Docker daemon that listens on a Unix socket. It
// calls changed after the containers or problems changed.
func New(socket string, log *slog.Logger, changed func()) *Client {
	c := &Client{
		socket: socket, timing: defaultTiming, log: log, changed: changed, wake: make(chan struct{}, 1), listed: make(chan struct{}),
	}

	transport := dockerapi.NewTransport(socket)
	transport.DisableKeepAlives = true
	transport.ResponseHeaderTimeout = c.timing.request
	c.http.Transport = transport

	return c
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
	return slices.DeleteFunc(slices.Clone(c.Connected()), func(c Container) bool { return len(c.Addresses) == 0 })
}

// Connected is like Containers, but includes the containers on other networks. They have no Addresses.
func (c *Client) Connected() []Container { return c.current().connected }

// Problem says why Docker's network is not as desired; What is "" if it is. Containers
// are reported in any case.
func (c *Client) Problem() record.Problem { return c.current().network }

// Failures says why the containers may be incomplete or out of date.
func (c *Client) Failures() []record.Problem { return c.current().problems }

// Stopped reports whether Docker does not run.
func (c *Client) Stopped() bool { return c.current().stopped }

func (c *Client) current() state {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.state
}

func (c *Client) publish(next state) {
	c.mu.Lock()
	same := reflect.DeepEqual(next, c.state)
	c.state = next
	c.mu.Unlock()

	if !same {
		c.changed()
	}
}

// Run follows the containers until ctx is done. It connects again whenever Docker
// starts.
func (c *Client) Run(ctx context.Context) error {
	var retry <-chan time.Time
	var known *tracker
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
			c.publish(state{})
			retry, known = nil, nil
			continue
		}

		if known == nil || known.network != n.Name {
			known = newTracker(n.Name)
		}
		c.connect(ctx, n, known)
		retry = time.After(time.Second)
	}
}

// connect follows Docker while it runs. A host on which it does not run has no problem.
func (c *Client) connect(ctx context.Context, n *Network, known *tracker) {
	err := fs.ErrNotExist
	if c.mayConnect() {
		err = c.follow(ctx, n, known)
	}
	if ctx.Err() != nil {
		return
	}

	next := state{connected: known.connected(), network: c.Problem()}
	if errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, fs.ErrNotExist) {
		next.stopped = true
		c.listedOnce.Do(func() { close(c.listed) })
	} else if err != nil {
		next.problems = []record.Problem{notAnswering(err)}
		if len(c.Failures()) == 0 {
			c.log.Warn("cannot connect to Docker", "error", err)
		}
	}
	c.publish(next)
}

// WaitForList waits until the containers are known, but not longer than limit, and not
// at all if Docker does not run.
func (c *Client) WaitForList(limit time.Duration) {
	if c.mayConnect() {
		select {
		case <-c.listed:
		case <-time.After(limit):
		}
	}
}

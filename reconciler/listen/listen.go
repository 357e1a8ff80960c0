// Package listen runs the TCP sockets of services that the kernel cannot
// serve: health checks for external load balancers (healthcheck.go) and node
// ports on localhost (forward.go). The kernel could serve the latter only with
// route_localnet, which exposes every service on 127.0.0.1 to the network
// (CVE-2020-8558).
//
// Package reconciler/services decides which sockets are needed. Changes need
// no restart: only added or removed sockets are opened or closed, and each
// request uses the current state. A port that is in use by another process is
// reported in the status and retried.
package listen

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/poplin-net/poplin/schema/wake"
)

// Store keeps file descriptors across restarts of the process, like systemd's
// file descriptor store. Names are ASCII without colons. It is safe for
// concurrent use, and logs its own failures.
type Store interface {
	// Take returns the descriptor that a previous process left, once. The
	// caller closes it. The store keeps its duplicate until Remove.
	Take(name string) (descriptor int, ok bool)
	// Put stores a duplicate of a descriptor.
	Put(name string, descriptor int)
	// Remove closes the store's duplicates under a name, if any, before it returns.
	Remove(name string)
}

// Socket is a desired TCP socket. It has either a HealthCheck or a Target.
type Socket struct {
	At netip.AddrPort
	// Within limits the local addresses on which a wildcard socket answers;
	// none: any address.
	Within []netip.Prefix
	// Service is the socket's service, as namespace/name.
	Service     string
	HealthCheck *HealthCheck
	// Target is the address to which connections are forwarded.
	Target netip.AddrPort
}

// Problem is a desired socket that could not be opened.
type Problem struct {
	Socket Socket
	Err    error
}

// retryInterval is the pause before another attempt to open a socket.
const retryInterval = 3 * time.Second

// Listeners manages the sockets. It is safe for concurrent use.
type Listeners struct {
	log       *slog.Logger
	wake      chan struct{}
	forwarded Limit

	mu      sync.Mutex
	desired map[netip.AddrPort]Socket
	failed  map[netip.AddrPort]error
}

// New returns Listeners without sockets. It starts nothing.
func New(log *slog.Logger) *Listeners {
	log = cmp.Or(log, slog.New(slog.DiscardHandler))
	return &Listeners{
		log: log, wake: make(chan struct{}, 1), forwarded: Limit{Total: maxForwarded},
		desired: map[netip.AddrPort]Socket{}, failed: map[netip.AddrPort]error{},
	}
}

// SetSockets sets the desired sockets.
func (l *Listeners) SetSockets(sockets []Socket) {
	l.mu.Lock()
	changed := len(sockets) != len(l.desired)
	desired := make(map[netip.AddrPort]Socket, len(sockets))
	for _, s := range sockets {
		if _, known := l.desired[s.At]; !known {
			changed = true
		}
		desired[s.At] = s
	}
	l.desired = desired
	l.mu.Unlock()
	if changed {
		wake.Signal(l.wake)
	}
}

// Problems returns the sockets that could not be opened, sorted by address.
func (l *Listeners) Problems() []Problem {
	l.mu.Lock()
	defer l.mu.Unlock()
	var out []Problem
	for at, err := range l.failed {
		if s, desired := l.desired[at]; desired {
			out = append(out, Problem{s, err})
		}
	}
	slices.SortFunc(out, func(a, b Problem) int { return a.Socket.At.Compare(b.Socket.At) })
	return out
}

// socket returns the socket that is now desired at an address.
func (l *Listeners) socket(at netip.AddrPort) (Socket, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s, ok := l.desired[at]
	return s, ok
}

// Run keeps the desired sockets open until ctx ends. It then closes them and
// all of their connections.
func (l *Listeners) Run(ctx context.Context) error {
	open := map[netip.AddrPort]net.Listener{}
	var tasks sync.WaitGroup
	defer tasks.Wait()
	defer func() {
		for _, listener := range open {
			listener.Close()
		}
	}()
	for {
		var retry <-chan time.Time
		if failed := l.syncSockets(ctx, open, &tasks); failed {
			retry = time.After(retryInterval)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-l.wake:
		case <-retry:
		}
	}
}

// syncSockets opens missing sockets and closes undesired ones. It reports
// whether one could not be opened.
func (l *Listeners) syncSockets(ctx context.Context, open map[netip.AddrPort]net.Listener, tasks *sync.WaitGroup) bool {
	l.mu.Lock()
	var missing []Socket
	for at, s := range l.desired {
		if open[at] == nil {
			missing = append(missing, s)
		}
	}
	var undesired []net.Listener
	for at, listener := range open {
		if _, desired := l.desired[at]; !desired {
			undesired = append(undesired, listener)
			delete(open, at)
		}
	}
	l.mu.Unlock()
	for _, listener := range undesired {
		listener.Close()
	}
	slices.SortFunc(missing, func(a, b Socket) int { return a.At.Compare(b.At) })
	failed := map[netip.AddrPort]error{}
	for _, s := range missing {
		listener, err := listenAt(ctx, s.At)
		if err != nil {
			failed[s.At] = err
			continue
		}
		open[s.At] = listener
		tasks.Go(func() { l.serve(ctx, s, listener) })
	}
	l.recordFailures(failed)
	return len(failed) > 0
}

// recordFailures records failures and logs new ones.
func (l *Listeners) recordFailures(failed map[netip.AddrPort]error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for at, err := range failed {
		switch {
		case ignorable(at, err):
			delete(failed, at)
		case l.failed[at] == nil:
			l.log.Warn("cannot open a port of a service", "address", at, "service", l.desired[at].Service, "error", err)
		}
	}
	l.failed = failed
}

// ignorable reports whether a failure does not matter: a host without IPv6 has
// no ::1.
func ignorable(at netip.AddrPort, err error) bool {
	return at.Addr() == netip.IPv6Loopback() && (errors.Is(err, syscall.EADDRNOTAVAIL) || errors.Is(err, syscall.EAFNOSUPPORT))
}

func listenAt(ctx context.Context, at netip.AddrPort) (net.Listener, error) {
	network := "tcp4"
	if at.Addr().Is6() {
		network = "tcp6" // IPV6_V6ONLY
	}
	var config net.ListenConfig
	listener, err := config.Listen(ctx, network, at.String())
	if err != nil {
		return nil, fmt.Errorf("listening: %w", err)
	}
	return listener, nil
}

// serve handles the connections of a socket until it is closed.
func (l *Listeners) serve(ctx context.Context, s Socket, listener net.Listener) {
	if s.HealthCheck != nil {
		l.serveHealthCheck(ctx, s.At, listener)
		return
	}
	l.forwardAll(ctx, s.At, listener)
}

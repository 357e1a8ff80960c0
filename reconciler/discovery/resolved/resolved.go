// Package resolved configures systemd-resolved to use the node's DNS server, so
// that programs on the host can resolve names of the cluster.
package resolved

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/godbus/dbus/v5"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/schema/wake"
)

// Link is the DNS configuration of a link in systemd-resolved: names in Domain
// are resolved by Servers. The zero value means no configuration.
type Link struct {
	Link    string
	Servers []netip.Addr
	Domain  string
}

func (l Link) equal(o Link) bool {
	return l.Link == o.Link && l.Domain == o.Domain && slices.Equal(l.Servers, o.Servers)
}

// bus is the part of systemd-resolved's D-Bus interface that Client uses. Links
// are identified by their interface index.
type bus interface {
	// SetLinkDNS sets the link's DNS servers and their routing-only domain. Only
	// names in the domain are sent to the servers. It is not a search domain.
	SetLinkDNS(ctx context.Context, index int, servers []netip.Addr, domain string) error
	// CheckLink returns an error unless names in the domain are sent to the link's servers.
	CheckLink(ctx context.Context, index int, servers []netip.Addr, domain string) error
	RevertLink(ctx context.Context, index int) error
	// Starts receives a signal when systemd-resolved starts, without any link
	// configuration, or stops. It is closed with the connection.
	Starts() <-chan *dbus.Signal
	Close() error
}

const (
	// retryInterval is the time between checks of the configuration, and between failed attempts.
	retryInterval = 5 * time.Second
	// applyTimeout limits the calls of one attempt.
	applyTimeout = 10 * time.Second
)

var errNotRunning = errors.New("systemd-resolved is not running")

// Client configures systemd-resolved to use the node's DNS server. If
// systemd-resolved is not running, Client does nothing. It never changes the
// host's /etc/resolv.conf.
type Client struct {
	connect func() (bus, error)
	log     *slog.Logger
	changed chan struct{}

	mu       sync.Mutex
	desired  Link
	err      error
	failures int // consecutive

	tls tlsMode

	// Used only by the goroutine of Run.
	conn    bus
	applied Link
	index   int // of the link that has a configuration; 0 if there is none
}

// New returns a client. It connects in Run.
func New(log *slog.Logger) *Client { return newClient(systemBus, log) }

func newClient(connect func() (bus, error), log *slog.Logger) *Client {
	return &Client{connect: connect, log: log, changed: make(chan struct{}, 1)}
}

// SetLink sets the desired configuration. It must be called after each round,
// because a recreated link has a new index.
func (r *Client) SetLink(l Link) {
	r.mu.Lock()
	r.desired = l
	r.mu.Unlock()
	wake.Signal(r.changed)
}

// Run configures systemd-resolved until ctx is done. The settings stay in place.
func (r *Client) Run(ctx context.Context) error {
	tick := wake.NextTick(retryInterval)
	defer func() {
		if r.conn != nil {
			_ = r.conn.Close() // no call is pending
		}
	}()
	tryNow := true // false after a failure, until the next retry
	for {
		var starts <-chan *dbus.Signal
		if r.conn != nil {
			starts = r.conn.Starts()
		}
		select {
		case <-ctx.Done():
			return nil
		case <-tick:
			tick = wake.NextTick(retryInterval)
			tryNow = true
			r.audit(ctx)
		case _, open := <-starts:
			if !open {
				_ = r.conn.Close() // the connection to the bus was lost
				r.conn = nil
			}
			r.applied, r.index, tryNow = Link{}, 0, true
		case <-r.changed:
		}
		if !tryNow {
			continue
		}

		err := r.apply(ctx)
		r.record(err)
		tryNow = err == nil
	}
}

// Err returns why systemd-resolved does not use the configuration. It is nil if systemd-resolved
// is not running, and after a single failure: it may not have seen a new link yet.
func (r *Client) Err() error {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.failures < 2 {
		return nil
	}

	return r.err
}

// record saves the result of an attempt.
func (r *Client) record(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if err == nil || errors.Is(err, errNotRunning) {
		r.failures = 0
		return
	}

	r.err = err
	if r.failures++; r.failures == 2 {
		r.log.Warn("cannot configure systemd-resolved", "error", err)
	}
}

// audit makes apply repeat a configuration that is no longer in effect.
func (r *Client) audit(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, applyTimeout)
	defer cancel()

	if r.applied.Link != "" && r.conn.CheckLink(ctx, r.index, r.applied.Servers, r.applied.Domain) != nil {
		r.applied = Link{}
	}
}

// linkIndex returns the index of a link. net.InterfaceByName would read all links, one for each pod.
func linkIndex(name string) (int, error) {
	request, err := unix.NewIfreq(name)
	if err != nil {
		return 0, err
	}

	socket, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return 0, err
	}
	defer unix.Close(socket)

	err = unix.IoctlIfreq(socket, unix.SIOCGIFINDEX, request)
	return int(request.Uint32()), err
}

// apply applies the desired configuration if it differs from the current one.
func (r *Client) apply(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, applyTimeout)
	defer cancel()

	r.mu.Lock()
	desired := r.desired
	r.mu.Unlock()
	index := 0
	if desired.Link != "" {
		var err error
		if index, err = linkIndex(desired.Link); err != nil {
			return nil // the next round creates the link
		}
	}
	if desired.equal(r.applied) && index == r.index {
		return nil
	}
	if r.conn == nil {
		conn, err := r.connect()
		if err != nil {
			return err
		}
		r.conn = conn
	}
	if desired.Link == "" {
		index, r.index = r.index, 0
		r.applied = desired
		return r.conn.RevertLink(ctx, index)
	}
	if err := r.conn.SetLinkDNS(ctx, index, desired.Servers, desired.Domain); err != nil {
		return fmt.Errorf("link %s: %w", desired.Link, err)
	}
	r.index = index
	if err := r.conn.CheckLink(ctx, index, desired.Servers, desired.Domain); err != nil {
		return fmt.Errorf("link %s: %w", desired.Link, err)
	}

	r.applied = desired
	r.log.Info("configured systemd-resolved for the cluster's domain", "domain", desired.Domain, "link", desired.Link)
	return nil
}

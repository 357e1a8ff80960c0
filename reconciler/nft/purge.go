package nft

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/wake"
)

// purger deletes stale connections after plans. Each search makes the kernel
// walk its conntrack table, which takes milliseconds. Plans do not wait for it
// while run is running.
type purger struct {
	netns int
	log   *slog.Logger
	wake  chan struct{} // buffered, size 1

	mu      sync.Mutex
	pending frontendChanges // changes since the last complete search
	plans   int             // number of plans so far
	running bool
	docker  []netip.Prefix

	// unanswered maps ids of unanswered connections to the time when they were
	// found. Only one goroutine uses it: run or, without it, the caller of
	// schedule.
	unanswered map[string]time.Time
}

// schedule schedules a search after a plan. Without run, it searches at once.
func (p *purger) schedule(ctx context.Context, plan reconciler.Plan, desired reconciler.State) {
	p.mu.Lock()
	p.pending.add(plan, desired)
	p.plans++
	running := p.running
	p.mu.Unlock()
	if !running {
		p.purge(ctx)
		return
	}
	wake.Signal(p.wake)
}

// purgeRetryMin and purgeRetryMax are the first and the longest pause after
// a failed search. The pause doubles each time.
const (
	purgeRetryMin = 200 * time.Millisecond
	purgeRetryMax = 30 * time.Second
)

// run deletes stale connections after each plan until ctx ends.
func (p *purger) run(ctx context.Context) {
	p.setRunning(true)
	defer p.setRunning(false)
	var retry <-chan time.Time
	pause := purgeRetryMin
	for {
		select {
		case <-ctx.Done():
			return
		case <-p.wake:
		case <-retry:
		}
		retry = nil
		switch {
		case !p.purge(ctx):
			retry, pause = time.After(pause), min(2*pause, purgeRetryMax)
		case len(p.unanswered) > 0:
			retry = time.After(answerGracePeriod)
			fallthrough
		default:
			pause = purgeRetryMin
		}
	}
}

func (p *purger) setRunning(running bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.running = running
}

// answerGracePeriod is how long a removed endpoint may still answer a
// connection attempt. This is more than a round trip in a cluster, and much
// less than the second after which a client retransmits its SYN (RFC 6298
// section 2), which would go to the dead endpoint again. The answer may already
// be on its way. Without the conntrack entry it would not be translated, and a
// client that has seen its first part would wait for the rest in vain.
const answerGracePeriod = 20 * time.Millisecond

// purge searches once and reports whether it succeeded. It only logs errors,
// since the tables are correct and run tries again.
func (p *purger) purge(ctx context.Context) (done bool) {
	p.mu.Lock()
	nothing, plans := len(p.pending.removed)+len(p.pending.activated) == 0, p.plans
	gracePeriod := answerGracePeriod
	if !p.running {
		gracePeriod = 0 // there is no second search
	}
	p.mu.Unlock()
	if nothing {
		p.unanswered = nil
		return true
	}
	n, err := p.deleteStaleConnections(ctx, gracePeriod)
	if ctx.Err() != nil {
		return false // Close does the rest
	}
	if err != nil {
		p.log.Warn("cannot delete stale connections", "error", err)
		return false
	}
	if n > 0 {
		p.log.Info("deleted stale connections", "count", n)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.plans == plans && len(p.unanswered) == 0 {
		p.pending = newFrontendChanges()
	}
	return true
}

// stale uses the latest changes: an endpoint may have returned meanwhile.
func (p *purger) stale(c connection, local addressTest) bool {
	p.mu.Lock()
	defer p.mu.Unlock()

	if c.closed && c.translated && slices.ContainsFunc(p.docker, func(s netip.Prefix) bool { return s.Contains(c.endpoint.Addr()) }) {
		return p.pending.hasRemoved(c, local)
	}
	return p.pending.stale(c, local)
}

// SetDockerSubnets makes the target delete the closed connections of endpoints in these subnets when the
// endpoints are removed. Otherwise Docker does that when their containers end: it lists the entries, and
// then deletes each by its client's port and frontend. If the client has reused the port meanwhile, Docker
// deletes an open connection to another endpoint, and the client waits for its reply in vain.
func (t *Target) SetDockerSubnets(subnets []netip.Prefix) {
	t.purger.mu.Lock()
	defer t.purger.mu.Unlock()
	t.purger.docker = subnets
}

// deleteStaleConnections deletes the stale connections, except those that may
// still be answered.
func (p *purger) deleteStaleConnections(ctx context.Context, gracePeriod time.Duration) (deleted int, err error) {
	var conns [2]*netlink.Conn // one to read, one to delete while reading
	for i := range conns {
		conn, e := netlink.Dial(unix.NETLINK_NETFILTER, &netlink.Config{NetNS: p.netns})
		if e != nil {
			return 0, fmt.Errorf("conntrack: %w", e)
		}
		defer func() { err = errors.Join(err, conn.Close()) }()
		conns[i] = conn
	}
	local, err := localAddresses(p.netns)
	if err != nil {
		return 0, err
	}
	unanswered := map[string]time.Time{}
	for m, err := range request(conns[0], conntrackGet, netlink.Dump, unix.AF_UNSPEC) {
		if err = errors.Join(err, ctx.Err()); err != nil {
			return deleted, fmt.Errorf("conntrack: %w", err)
		}
		c, ok := parseConnection(m)
		if !ok || !p.stale(c, local) {
			continue
		}
		if since := p.unansweredSince(c); time.Since(since) < gracePeriod {
			unanswered[string(c.id)] = since
			continue
		}
		n, err := p.deleteIfStale(conns[1], c, local)
		deleted += n
		if err != nil {
			return deleted, fmt.Errorf("conntrack: %w", err)
		}
	}
	p.unanswered = unanswered
	return deleted, nil
}

// deleteIfStale deletes a connection if it is still stale. It reads it again
// first, because on a busy machine it may have been answered since.
func (p *purger) deleteIfStale(conn *netlink.Conn, c connection, local addressTest) (deleted int, err error) {
	if c.protocol != schema.UDP {
		current, exists, err := c.reread(conn)
		if err != nil || !exists || !p.stale(current, local) {
			return 0, err
		}
	}
	return 1, deleteConnection(conn, c)
}

// unansweredSince returns when an unanswered connection was found. UDP
// connections need no grace period, since at most a datagram is lost.
func (p *purger) unansweredSince(c connection) time.Time {
	if c.protocol == schema.UDP || c.closed {
		return time.Time{}
	}
	if t, known := p.unanswered[string(c.id)]; known {
		return t
	}
	return time.Now()
}

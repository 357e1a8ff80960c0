// Package probe tests the paths to other nodes with ICMP echo requests through
// the overlay. A request counts as lost after three tries and the recent round trip.
//
// Small requests, a few per second, show whether the nodes are reachable. Those
// that gossip has lost are asked every second: their endpoints stay as long as
// they answer.
//
// Lost pings alone prove nothing, because many firewalls drop them. After the first
// loss, each ping is accompanied by TCP connections, and an answer to either counts.
// They go to pods if possible, which also shows that the peer forwards packets.
//
// Requests as large as the route allows, about one per second and at least one per
// peer and minute, find path MTU black holes:
// paths that drop such packets without an ICMP error, although smaller
// packets arrive. TCP connections over such a path hang as soon as they send full
// segments.
//
// Paths without traffic get far fewer requests; see Prober.SetIdle.
package probe

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/poplin-net/poplin/overlay/internal/lag"
	"github.com/poplin-net/poplin/schema/wake"
)

const (
	// probeInterval is the time between two probes of a path.
	probeInterval = time.Minute
	// maxAttempts is how often a request is sent before it counts as lost.
	maxAttempts = 3
	// smallSize is the size in bytes of a packet that every path lets through.
	smallSize = 128
	// pingSize is that of the requests which only test whether a peer is reachable. They are a little larger with IPv6.
	pingSize = 48
	// targetInterval is the pause between two peers, so that their replies do not
	// arrive all at once.
	targetInterval = time.Millisecond
)

// Target is a peer whose path is probed.
type Target struct {
	Node    string
	Address netip.Addr // of the peer, reached through the overlay
	Size    int        // maximum size in bytes of a packet to it, including the IP header
	// RefusedPort is a port of TCP and UDP that the peer refuses at Address, whatever its firewall says. 0 stands for none.
	RefusedPort uint16
}

// BlackHole is a path MTU black hole: packets of Target.Size get lost.
type BlackHole struct {
	Target
	// PathMTU is the size in bytes of the largest packet that arrives.
	PathMTU int
}

// Options configure a Prober.
type Options struct {
	// Node is the name of this node. With it, the two ends of an unused path share the work. It may be "".
	Node string
	// ReplyTimeout is how long to wait for a reply to a large request; 0 means one
	// second.
	ReplyTimeout time.Duration
	// Changed is called when a suspect became reachable or unreachable, or the result of
	// Silent, Broken or BlackHoles changed. It must not block.
	Changed func()
	// Pods returns ports of a few pods of a node that would accept or refuse a connection from this one. It may be nil.
	Pods func(Target) []netip.AddrPort
	Log  *slog.Logger
}

// Prober probes paths while Run runs. Its other methods may be called by any
// goroutine.
type Prober struct {
	options Options
	wake    chan struct{}
	hurry   chan struct{} // receives a value when there is a new suspect
	replan  chan struct{} // receives a value when a ping may be due earlier than planned
	opened  chan struct{} // closed when Run has opened the sockets

	mu         sync.Mutex
	targets    []Target
	peers      map[string]*reachability // of the targets, by node
	joined     time.Time                // when it got its first targets
	suspects   []string
	reported   []string // see SetReported
	isPrepared bool     // SetTargets has been called
	rest       rest
	waiting    map[uint64]attempt // by cookie
	sockets    [2]*socket         // IPv4, IPv6; nil if it could not be opened

	blackHoles  map[Target]BlackHole // of the targets
	formerHoles map[Target]BlackHole // of earlier targets of their nodes
}

// New returns a prober without targets.
func New(o Options) *Prober {
	o.ReplyTimeout = cmp.Or(o.ReplyTimeout, time.Second)
	return &Prober{
		options: o, wake: make(chan struct{}, 1), hurry: make(chan struct{}, 1), replan: make(chan struct{}, 1),
		opened: make(chan struct{}),
		peers:  map[string]*reachability{}, waiting: map[uint64]attempt{},
		blackHoles: map[Target]BlackHole{}, formerHoles: map[Target]BlackHole{},
	}
}

// SetTargets replaces the targets. New and changed ones are probed immediately.
func (p *Prober) SetTargets(targets []Target) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.isPrepared = true
	if slices.Equal(targets, p.targets) {
		return
	}
	p.targets = slices.Clone(targets)
	p.updatePeers()
	p.updateBlackHoles()
	wake.Signal(p.wake)
	wake.Signal(p.replan)
}

// BlackHoles returns the black holes that the last probes found, in order of the
// targets.
func (p *Prober) BlackHoles() []BlackHole {
	p.mu.Lock()
	defer p.mu.Unlock()
	var out []BlackHole
	for _, t := range p.targets {
		if hole, ok := p.blackHoles[t]; ok {
			out = append(out, hole)
		}
	}
	return out
}

// PathMTUs returns the size of each node's target, or that of its black hole.
func (p *Prober) PathMTUs() map[string]int {
	p.mu.Lock()
	defer p.mu.Unlock()
	out := map[string]int{}
	for _, t := range p.targets {
		out[t.Node] = cmp.Or(p.blackHoles[t].PathMTU, t.Size)
	}
	return out
}

// Run probes the targets until ctx is done. It needs CAP_NET_RAW. Without it, Run
// logs a warning and probes nothing.
func (p *Prober) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	for i, v6 := range []bool{false, true} {
		s, err := openSocket(v6)
		if err != nil {
			p.options.Log.Warn("cannot probe the paths to other nodes", "error", err)
			continue
		}
		p.sockets[i] = s
		g.Go(func() error { <-ctx.Done(); return s.conn.Close() })
		g.Go(func() error { return p.listen(ctx, s) })
	}
	close(p.opened)
	g.Go(func() error { return p.pingAll(ctx) })
	g.Go(func() error {
		ticks := time.Tick(probeInterval)
		var probed []Target
		for {
			select {
			case <-ctx.Done():
				return nil
			case <-p.wake:
			case <-ticks:
				if !p.isIdle() {
					probed = nil
				}
				p.forgetLost()
			}
			probed = p.probeAllBut(ctx, probed)
		}
	})
	return g.Wait()
}

// listen receives replies and wakes the goroutines that wait for them.
func (p *Prober) listen(ctx context.Context, s *socket) error {
	buf := make([]byte, maxReply)
	for {
		cookie, err := s.receive(buf)
		switch {
		case ctx.Err() != nil || errors.Is(err, net.ErrClosed):
			return nil
		case err != nil:
			continue // for example, the address was removed
		}
		p.recordAnswer(cookie)
	}
}

// probeAllBut probes every target once that is not among the probed ones. It returns all targets.
func (p *Prober) probeAllBut(ctx context.Context, probed []Target) []Target {
	p.mu.Lock()
	targets := p.targets
	p.mu.Unlock()
	var g sync.WaitGroup
	for _, t := range targets {
		if slices.Contains(probed, t) {
			continue
		}

		g.Go(func() { p.probeTarget(ctx, t) })
		wake.Wait(ctx, time.After(p.slowed(targetInterval)))
	}
	g.Wait()
	return targets
}

// slowed returns the pause between two peers. An overloaded node sends no bursts, and among many peers it pings less.
// So does one whose answers wait in a queue.
func (p *Prober) slowed(pause time.Duration) time.Duration {
	const peersPerPause, longest = 8, time.Second

	p.mu.Lock()
	defer p.mu.Unlock()

	crowds := time.Duration(len(p.targets) / peersPerPause)
	delay := lag.Allowance()
	if crowds > 0 {
		delay = max(delay, lag.LongestRoundTrip()-pingTimeout)
	}
	return max(pause, min(delay, (1+crowds)*pingPause, longest))
}

// Allowance returns how much longer than usual this process should wait for a peer, because it gets too little
// processor time. It is zero on a host that keeps up.
func Allowance() time.Duration { return lag.Allowance() }

func (p *Prober) notify() {
	if p.options.Changed != nil {
		p.options.Changed()
	}
}

// Ping reports whether an address answers an echo request of a size, including the IP header.
// Size 0 stands for a small request.
func (p *Prober) Ping(ctx context.Context, to netip.Addr, size int) bool {
	select {
	case <-p.opened:
		return p.arrives(ctx, p.targetAt(to), cmp.Or(size, smallSize), pingTimeout)
	case <-ctx.Done():
		return false
	}
}

// targetAt returns the target with an address, or one without a node.
func (p *Prober) targetAt(address netip.Addr) Target {
	p.mu.Lock()
	defer p.mu.Unlock()

	if i := slices.IndexFunc(p.targets, func(t Target) bool { return t.Address == address }); i >= 0 {
		return p.targets[i]
	}
	return Target{Address: address}
}

// socketFor returns the socket for an address, or nil if there is none.
func (p *Prober) socketFor(to netip.Addr) *socket {
	if to.Is6() {
		return p.sockets[1]
	}
	return p.sockets[0]
}

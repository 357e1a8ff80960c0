package probe

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"syscall"

	"github.com/poplin-net/poplin/overlay/internal/lag"
	"github.com/poplin-net/poplin/overlay/internal/wake"
)

const (
	// After maxMissedTries, only one of so many pings is accompanied by TCP. Each unanswered
	// try stays in the connection tracking table for two minutes.
	maxMissedTries = 5
	// ignoredAfter is how many pings in a row must be lost while TCP is answered. A lossy line hardly does that.
	ignoredAfter = 5
	// dnsPort is open to other nodes on a host that follows the manual. Releases up to 0.4.0 drop packets to Target.RefusedPort.
	dnsPort = 53
)

// IgnoringPings returns the nodes that gossip finds alive and that answer TCP, but no pings.
func (p *Prober) IgnoringPings() []string {
	return p.nodesWhere(func(r *reachability) bool {
		return r.missedPings >= ignoredAfter && r.losses == 0 && r.missedTries == 0
	})
}

// shouldConnect reports whether TCP connections accompany the next ping of a target.
func (p *Prober) shouldConnect(t Target) bool {
	p.mu.Lock()
	defer p.mu.Unlock()

	r := p.peers[t.Node]
	if r == nil || r.missedPings == 0 || t.RefusedPort == 0 {
		return false
	}
	return r.missedTries < maxMissedTries || r.missedPings%maxMissedTries == 0
}

// recordMissedPing records a ping without a reply, and what became of the TCP connections beside it.
func (p *Prober) recordMissedPing(t Target, tried, connected bool) {
	p.mu.Lock()
	defer p.mu.Unlock()

	r := p.peers[t.Node]
	if r == nil {
		return
	}

	r.missedPings++
	if connected {
		r.missedTries = 0
	} else if tried {
		r.missedTries++
	}
}

// connect tries some pods of a target, or else the node itself, until ctx ends. It signals if one accepts or refuses.
// It avoids the ports of the pods' servers: those would log the connections, and some would block their source.
func (p *Prober) connect(ctx context.Context, t Target, answer chan struct{}) {
	var destinations []netip.AddrPort
	if p.options.Pods != nil {
		for _, pod := range p.options.Pods(t) {
			destinations = append(destinations, netip.AddrPortFrom(pod, t.RefusedPort))
		}
	}
	if len(destinations) == 0 {
		destinations = []netip.AddrPort{netip.AddrPortFrom(t.Address, t.RefusedPort), netip.AddrPortFrom(t.Address, dnsPort)}
	}

	for _, to := range destinations {
		go func() {
			conn, err := new(net.Dialer).DialContext(ctx, "tcp", to.String())
			if err == nil {
				_ = conn.Close()
			}
			if err == nil || errors.Is(err, syscall.ECONNREFUSED) {
				wake.Signal(answer)
			}
		}()
	}
}

// awaitEither waits for an answer that a slow line has delayed: to TCP, or to the ping. ctx must end afterwards.
func awaitEither(ctx context.Context, connected chan struct{}, echoed <-chan struct{}) bool {
	go func() {
		select {
		case <-echoed:
			wake.Signal(connected)
		case <-ctx.Done():
		}
	}()
	return lag.Wait(ctx, connected, lag.MaxRoundTrip-maxAttempts*pingTimeout)
}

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
	// silentConnectEvery limits the TCP connections to a peer that answers nothing: one try for so many pings. Each
	// unanswered try stays in the connection tracking table for two minutes.
	silentConnectEvery = 5
	// ignoredAfter is how many pings in a row must be lost while TCP is answered. A lossy line hardly does that.
	ignoredAfter = 5
)

// IgnoringPings returns the nodes that gossip finds alive and that answer TCP, but no pings.
func (p *Prober) IgnoringPings() []string {
	return p.nodesWhere(func(r *reachability) bool { return r.needsTCP && r.losses == 0 && r.missedPings >= ignoredAfter })
}

// shouldConnect reports whether TCP connections accompany the next ping of a target.
func (p *Prober) shouldConnect(t Target) bool {
	p.mu.Lock()
	defer p.mu.Unlock()

	r := p.peers[t.Node]
	switch {
	case r == nil || r.missedPings == 0:
		return false
	case r.silent || (p.isSuspect(t.Node) && !(r.needsTCP && r.reachable)):
		return r.missedPings%silentConnectEvery == 0
	}
	return true
}

// recordMethod records what a target has answered in time.
func (p *Prober) recordMethod(t Target, echoed, connected bool) {
	p.mu.Lock()
	defer p.mu.Unlock()

	r := p.peers[t.Node]
	if r == nil {
		return
	}

	if !echoed {
		r.missedPings++
	}
	if echoed || connected {
		r.needsTCP = !echoed
	}
}

// connect tries the ports of a target until ctx ends, and signals if one of them accepts or refuses.
func connect(ctx context.Context, t Target, answer chan struct{}) {
	for _, port := range t.Ports {
		if port == 0 {
			continue
		}

		go func() {
			conn, err := new(net.Dialer).DialContext(ctx, "tcp", netip.AddrPortFrom(t.Address, port).String())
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

package probe

import (
	"context"
	"errors"
	"net/netip"
	"time"

	rawsocket "github.com/mdlayher/socket"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/overlay/internal/lag"
	"github.com/poplin-net/poplin/schema/wake"
)

const (
	// After maxMissedTries, only one of so many pings is accompanied by TCP. Each unanswered
	// try stays in the connection tracking table for two minutes.
	maxMissedTries = 5
	// ignoredAfter is how many pings in a row must be lost while TCP is answered. A lossy line hardly does that.
	ignoredAfter = 5
	// dnsPort is open to other nodes on a host that follows the manual. Its firewall may drop packets to Target.RefusedPort.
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

	if p.mayBeStarting(t.Node, time.Now()) && !p.isSuspect(t.Node) {
		return // connections would accompany its next ping, and end the rest of both nodes
	}

	r.missedPings++
	if connected {
		r.missedTries = 0
	} else if tried {
		r.missedTries++
	}
}

// connect tries some pods of a target, or else the node itself, until ctx ends. It signals if one answers.
func (p *Prober) connect(ctx context.Context, t Target, answer chan struct{}) {
	var destinations []netip.AddrPort
	if p.options.Pods != nil {
		destinations = p.options.Pods(t)
	}
	if len(destinations) == 0 {
		destinations = []netip.AddrPort{netip.AddrPortFrom(t.Address, t.RefusedPort), netip.AddrPortFrom(t.Address, dnsPort)}
	}

	for _, to := range destinations {
		go func() {
			if answersSYN(ctx, to) {
				wake.Signal(answer)
			}
		}()
	}
}

// answersSYN reports whether a port accepts a connection or resets it. A refusal by ICMP is no answer: it comes from a firewall.
//
// The handshake ends with a reset in place of its last ACK, so a server gets no connection to log, or to block this node for.
func answersSYN(ctx context.Context, to netip.AddrPort) bool {
	family, level, queueErrors := unix.AF_INET6, unix.IPPROTO_IPV6, unix.IPV6_RECVERR
	var address unix.Sockaddr = &unix.SockaddrInet6{Addr: to.Addr().As16(), Port: int(to.Port())}
	if to.Addr().Is4() {
		family, level, queueErrors = unix.AF_INET, unix.IPPROTO_IP, unix.IP_RECVERR
		address = &unix.SockaddrInet4{Addr: to.Addr().As4(), Port: int(to.Port())}
	}

	// Package net would close the socket of a refused connection, and with it the queue of its ICMP errors.
	conn, err := rawsocket.Socket(family, unix.SOCK_STREAM, 0, "probe", nil)
	if err != nil {
		return false
	}
	defer conn.Close()

	raw, err := conn.SyscallConn()
	if err != nil {
		return false
	}

	// Without these options, the test is only less exact.
	_ = raw.Control(func(fd uintptr) {
		_ = unix.SetsockoptInt(int(fd), level, queueErrors, 1)
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_QUICKACK, 0)
		_ = unix.SetsockoptLinger(int(fd), unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1})
	})

	if _, err = conn.Connect(ctx, address); !errors.Is(err, unix.ECONNREFUSED) {
		return err == nil
	}

	_ = raw.Control(func(fd uintptr) { _, _, err = unix.Recvfrom(int(fd), nil, unix.MSG_ERRQUEUE) })
	return errors.Is(err, unix.EAGAIN)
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

package listen

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/poplin-net/poplin/schema/wake"
)

// Limits of forwarded connections.
const (
	// maxForwarded is the largest number of connections at one time, for all
	// sockets together. Each needs two file descriptors.
	maxForwarded = 2048
	// dialTimeout limits how long connecting to a service may take.
	dialTimeout = 10 * time.Second
	// acceptRetryPause is the pause after a failed accept, for example without
	// free file descriptors.
	acceptRetryPause = 100 * time.Millisecond
)

// forwardAll forwards connections until the listener is closed. It returns
// when all connections have ended.
func (l *Listeners) forwardAll(ctx context.Context, at netip.AddrPort, listener net.Listener) {
	var running sync.WaitGroup
	defer running.Wait()
	for {
		c, err := listener.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			if !wake.Wait(ctx, time.After(acceptRetryPause)) {
				return
			}
			continue
		}
		client := c.(*net.TCPConn)
		l.forwarded.Add(client)
		running.Go(func() {
			defer l.forwarded.Remove(client)
			l.forward(ctx, at, client)
		})
	}
}

// forward forwards one connection. If the service cannot be reached, it resets
// the client's connection, as the service would.
func (l *Listeners) forward(ctx context.Context, at netip.AddrPort, client *net.TCPConn) {
	s, ok := l.socket(at)
	if !ok {
		reset(client)
		return
	}
	dialer := net.Dialer{Timeout: dialTimeout}
	c, err := dialer.DialContext(ctx, "tcp", s.Target.String())
	if err != nil {
		reset(client)
		return
	}
	service := c.(*net.TCPConn)
	stop := context.AfterFunc(ctx, func() { reset(client); reset(service) })
	defer stop()
	var back sync.WaitGroup
	back.Go(func() { pipe(client, service) })
	pipe(service, client)
	back.Wait()
	client.Close()
	service.Close()
}

// pipe copies data in one direction. At its end it closes that direction only,
// so the other continues. After an error it resets both connections.
func pipe(to, from *net.TCPConn) {
	_, err := io.Copy(to, from) // in the kernel, by splice(2)
	if err == nil {
		err = to.CloseWrite()
	}
	if err != nil {
		reset(to)
		reset(from)
	}
}

// reset closes a connection with a TCP RST, which the peer sees as an error.
func reset(c *net.TCPConn) {
	_ = c.SetLinger(0) // if this fails, Close still works
	c.Close()
}

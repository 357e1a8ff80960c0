package proxy

import (
	"context"
	"crypto/tls"
	"fmt"
	"log"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

// idleGrace is how long a proxy that stops keeps idle connections. A request that is on its way gets its response, which
// tells the client to use a new connection.
const idleGrace = 250 * time.Millisecond

// Serve serves HTTP and HTTPS on two TCP listeners until ctx ends. It then closes them, and finishes the running requests
// for at most five seconds. It does not wait for websockets.
func (p *Proxy) Serve(ctx context.Context, plain, secure net.Listener) error {
	clients := &clients{proxy: p}
	server := p.newServer(clients)

	stopLog := p.accessLog.start()
	defer stopLog()

	group, ctx := errgroup.WithContext(ctx)
	for _, listener := range []net.Listener{
		limitedListener{plain, clients},
		tls.NewListener(limitedListener{secure, clients}, server.TLSConfig.Clone()),
	} {
		context.AfterFunc(ctx, func() { listener.Close() })
		group.Go(func() error {
			if err := server.Serve(listener); ctx.Err() == nil {
				return fmt.Errorf("serve %s: %w", listener.Addr(), err)
			}
			return nil
		})
	}
	err := group.Wait()

	p.drain(server, clients)
	for _, e := range p.state.Load().endpoints {
		e.closeIdleConnections()
	}
	return err
}

func (p *Proxy) newServer(clients *clients) *http.Server {
	server := &http.Server{
		Handler:           p,
		Protocols:         new(http.Protocols),
		TLSConfig:         &tls.Config{GetCertificate: p.certificates.GetCertificate, NextProtos: []string{"h2", "http/1.1"}},
		ReadHeaderTimeout: p.limits.header,
		ReadTimeout:       p.limits.header + p.limits.stall, // for requests that reach no handler; an exchange lifts it
		IdleTimeout:       p.limits.idle,
		MaxHeaderBytes:    maxHeader,
		ConnContext:       withClient,
		ConnState:         clients.noteState,
		ErrorLog:          log.New(&serverLog{log: p.log}, "", 0),

		// With priorities, a response could wait behind others for longer than limits.stall, which would end it.
		DisableClientPriority: true,

		HTTP2: &http.HTTP2Config{
			MaxConcurrentStreams: 128,
			MaxReadFrameSize:     bufferSize,
			WriteByteTimeout:     p.limits.stall,

			// By default they are equal, and an upload that its endpoint does not read blocks all others of the connection.
			// A stream can send its buffer once in each round trip. net/http allows less than 4 MiB.
			MaxReceiveBufferPerStream:     1280 << 10,
			MaxReceiveBufferPerConnection: 4<<20 - 1,
		},
	}

	server.Protocols.SetHTTP1(true)
	server.Protocols.SetHTTP2(true)
	server.Protocols.SetUnencryptedHTTP2(true)
	return server
}

// drain finishes the requests of the accepted connections. Server.Shutdown alone drops those that it has not read yet.
func (p *Proxy) drain(server *http.Server, clients *clients) {
	p.draining.Store(true)
	start := time.Now()

	for range time.Tick(5 * time.Millisecond) {
		open, busy := clients.count()
		if waited := time.Since(start); open == 0 || busy == 0 && waited > idleGrace || waited > p.limits.drain {
			break
		}
	}

	// This sends GOAWAY to the clients of HTTP/2. The errors are about closed listeners, and about the timeout.
	ctx, cancel := context.WithTimeout(context.Background(), min(idleGrace, p.limits.drain-time.Since(start)))
	defer cancel()
	_ = server.Shutdown(ctx)
	_ = server.Close()
}

// serverLog takes the messages of an http.Server. Nearly all are about what a client did wrong, and anybody can be one.
type serverLog struct {
	log      *slog.Logger
	throttle throttle
}

func (l *serverLog) Write(line []byte) (int, error) {
	message := strings.TrimSpace(string(line))
	isOurs := strings.HasPrefix(message, "http: Accept error") ||
		strings.HasPrefix(message, "http: panic") || strings.HasPrefix(message, "http2: panic")

	if isOurs && l.throttle.allow() {
		l.log.Error("the HTTP server reports an error", "error", message)
	}
	return len(line), nil
}

// clients counts the connections of clients.
type clients struct {
	proxy       *Proxy
	connections quota
	busy        atomic.Int64 // connections that have a request, or wait for their first

	invalidHeaders throttle // of the PROXY protocol
}

func (c *clients) count() (open, busy int) { return c.connections.count(), int(c.busy.Load()) }

// admit counts a connection and returns it, or returns nil if it exceeds a limit.
func (c *clients) admit(conn *net.TCPConn) *clientConn {
	address := parseAddress(conn.RemoteAddr().String())
	if !c.take(address) {
		return nil
	}

	client := &clientConn{TCPConn: conn, clients: c, address: address}
	if s := c.proxy.state.Load(); s.table.ProxyProtocol && s.isTrusted(address) {
		client.preamble = new(preamble)
	}
	return client
}

// take counts a connection of a client, or logs that it exceeds a limit and returns false.
func (c *clients) take(address netip.Addr) bool {
	ok := c.connections.take(address, c.proxy.state.Load(), c.proxy.limits.connections)
	if !ok && c.connections.warnings.allow() {
		c.proxy.log.Warn("too many connections: closed a new one", "client", address)
	}
	return ok
}

func (c *clients) noteState(conn net.Conn, state http.ConnState) {
	client, ok := socketOf(conn).(*clientConn)
	if !ok {
		return
	}

	switch isBusy := state == http.StateNew || state == http.StateActive; {
	case client.busy.Swap(isBusy) == isBusy:
	case isBusy:
		c.busy.Add(1)
	default:
		c.busy.Add(-1)
	}
}

// clientConn is a connection that counts until it is closed.
type clientConn struct {
	*net.TCPConn
	clients      *clients
	address      netip.Addr // for which the connection counts
	preamble     *preamble  // nil unless the peer may use the PROXY protocol
	busy, closed atomic.Bool
	isSending    atomic.Bool // the client has got a response before the end of its request
}

type clientKey struct{}

func withClient(ctx context.Context, conn net.Conn) context.Context {
	return context.WithValue(ctx, clientKey{}, socketOf(conn))
}

func clientOf(r *http.Request) *clientConn { return r.Context().Value(clientKey{}).(*clientConn) }

func (c *clientConn) Close() error {
	switch {
	case c.closed.Swap(true):
		return net.ErrClosed
	case c.isSending.Load():
		go c.linger()
		return nil
	}
	return c.closeNow()
}

func (c *clientConn) closeNow() error {
	err := c.TCPConn.Close()
	if c.preamble != nil {
		c.preamble.once.Do(c.readPreamble) // a running call may still change the address
	}

	c.clients.connections.release(c.address)
	return err
}

// linger discards what the client still sends, and closes the connection then.
func (c *clientConn) linger() {
	defer c.closeNow()

	err := c.CloseWrite()
	buffer := make([]byte, bufferSize)
	for start := time.Now(); err == nil && time.Since(start) < maxLinger; {
		_ = c.SetReadDeadline(time.Now().Add(lingerTimeout)) // it fails only on a closed connection
		_, err = c.TCPConn.Read(buffer)
	}
}

// limitedListener closes the connections that exceed a limit.
type limitedListener struct {
	net.Listener
	clients *clients
}

func (l limitedListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if client := l.clients.admit(conn.(*net.TCPConn)); client != nil {
			return client, nil
		}

		conn.Close()
	}
}

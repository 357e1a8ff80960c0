package proxy

import (
	"bufio"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/pires/go-proxyproto"
)

// preambleBuffer holds a header of version 1, which the library needs in one piece. It is smaller than the buffer of
// net/http, so nothing is left in it when a connection is hijacked.
const preambleBuffer = 256

// acceptMixedFamilies lets a TCP6 line have a plain IPv4 address. nginx writes that if only the other address is IPv6.
var acceptMixedFamilies = sync.OnceFunc(func() { proxyproto.V1AcceptIPv4InTCP6 = true })

// preamble is the start of a connection that may have a header of the PROXY protocol.
type preamble struct {
	once   sync.Once
	remote net.Addr // the announced client, or else the peer
	rest   []byte   // read from the socket, but no part of the header
}

// RemoteAddr returns the client that the peer announces, or else the peer. It may wait for the peer's first bytes.
// net/http calls it in the goroutine of the connection, before it sets any deadline.
func (c *clientConn) RemoteAddr() net.Addr {
	if c.preamble == nil {
		return c.TCPConn.RemoteAddr()
	}

	c.preamble.once.Do(c.readPreamble)
	return c.preamble.remote
}

// Read skips the header of the PROXY protocol.
func (c *clientConn) Read(data []byte) (int, error) {
	if p := c.preamble; p != nil {
		p.once.Do(c.readPreamble)

		if len(p.rest) > 0 {
			n := copy(data, p.rest)
			p.rest = p.rest[n:]
			return n, nil
		}
	}
	return c.TCPConn.Read(data)
}

// readPreamble closes the socket if the header is invalid or late, or if its client exceeds a limit.
func (c *clientConn) readPreamble() {
	proxy := c.clients.proxy
	c.preamble.remote = c.TCPConn.RemoteAddr()

	acceptMixedFamilies()
	_ = c.SetReadDeadline(time.Now().Add(proxy.limits.header)) // it fails only on a closed connection
	reader := bufio.NewReaderSize(c.TCPConn, preambleBuffer)
	header, err := proxyproto.Read(reader)
	_ = c.SetReadDeadline(time.Time{})

	if err != nil && !errors.Is(err, proxyproto.ErrNoProxyProtocol) {
		// Health checks often end with a reset.
		if _, isOfSocket := errors.AsType[net.Error](err); !isOfSocket && c.clients.invalidHeaders.allow() {
			proxy.log.Warn("invalid header of the PROXY protocol: closed the connection", "peer", c.address, "error", err)
		}
		c.TCPConn.Close()
		return
	}

	if err == nil && header.Command.IsProxy() && !c.assignTo(header.SourceAddr) {
		c.TCPConn.Close()
		return
	}
	c.preamble.rest, _ = reader.Peek(reader.Buffered())
}

// assignTo counts the connection for an announced client instead of the peer. It returns false if that exceeds a limit.
func (c *clientConn) assignTo(client net.Addr) bool {
	source, isTCP := client.(*net.TCPAddr)
	if !isTCP {
		return true
	}

	address := source.AddrPort().Addr().Unmap()
	if !c.clients.take(address) {
		return false
	}

	c.clients.connections.release(c.address)
	c.address = address
	c.preamble.remote = source
	return true
}

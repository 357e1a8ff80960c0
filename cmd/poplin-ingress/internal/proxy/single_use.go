package proxy

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// singleUseConn carries one request of HTTP/1 that cannot be repeated. A kept connection would lose it now and then: servers
// close those when they are idle, when a worker ends, or after each response without notice. The proxy cannot tell that
// from a crash in the middle of the request.
//
// It also lets an endpoint answer before the end of an upload. http.Transport would drop the response if a write fails,
// and the rest of the upload if the response ends.
type singleUseConn struct {
	net.Conn
	// released ends when the transport has read all that it wants.
	released context.Context
	release  context.CancelFunc
	isHeld   atomic.Bool
	// isAccepted says that an acceptedBody closes the connection.
	isAccepted atomic.Bool

	sent        chan struct{} // closed after the last write
	noteSent    func()
	isLastWrite atomic.Bool
	hasStalled  atomic.Bool // the endpoint has stopped reading after its response
}

func newSingleUseConn(conn net.Conn) *singleUseConn {
	// This frees the port as soon as the endpoint has acknowledged the end of the connection. With TIME-WAIT, the ports for
	// one endpoint would run out at 470 requests a second.
	withDescriptor(conn, func(descriptor int) { _ = unix.SetsockoptInt(descriptor, unix.IPPROTO_TCP, unix.TCP_LINGER2, -1) })

	c := &singleUseConn{Conn: conn, sent: make(chan struct{})}
	c.released, c.release = context.WithCancel(context.Background())
	c.noteSent = sync.OnceFunc(func() { close(c.sent) })
	return c
}

// NetConn is for socketOf.
func (c *singleUseConn) NetConn() net.Conn { return c.Conn }

// CloseWrite is for upgraded connections.
func (c *singleUseConn) CloseWrite() error { return closeWrite(c.Conn) }

// Write reports an error only after the transport has read what the endpoint sent before it closed the connection.
func (c *singleUseConn) Write(data []byte) (int, error) {
	if c.released.Err() != nil {
		c.limitWrite()
	}

	n, err := c.Conn.Write(data)
	if err != nil && !c.isSent() {
		c.hasStalled.Store(errors.Is(err, os.ErrDeadlineExceeded))
		<-c.released.Done()
	}

	if c.isLastWrite.Load() {
		c.noteSent()
	}
	return n, err
}

// Close leaves a held connection open for the rest of the upload.
func (c *singleUseConn) Close() error {
	c.release()
	if !c.isHeld.Load() {
		return c.Conn.Close()
	}

	c.limitWrite()
	return nil
}

func (c *singleUseConn) limitWrite() {
	_ = c.SetWriteDeadline(time.Now().Add(defaultLimits.stall)) // it fails only on a closed connection
}

func (c *singleUseConn) isSent() bool {
	select {
	case <-c.sent:
		return true
	default:
		return false
	}
}

// keepOpenForUpload keeps the connection open until ctx ends, if the request is not sent yet.
func (c *singleUseConn) keepOpenForUpload(ctx context.Context) {
	if !c.isSent() {
		c.isHeld.Store(true)
		context.AfterFunc(ctx, func() {
			if !c.isAccepted.Load() {
				c.Conn.Close()
			}
		})
	}
}

// noteEnd takes the result of writing the request. The transport still has the end of a chunked body in its buffer then.
func (c *singleUseConn) noteEnd(isChunked bool, err error) {
	if err == nil && isChunked {
		c.isLastWrite.Store(true)
		return
	}

	c.noteSent()
	if err != nil {
		_ = closeWrite(socketOf(c)) // a client that stops its upload at the header of an error still wants the body
	}
}

// acceptedBody is the body of a successful response. An application may confirm a request first, and read its body then.
type acceptedBody struct {
	io.ReadCloser
	conn    *singleUseConn
	attempt *attempt
}

// Close waits for the rest of the upload. Each read and each write of that has a deadline.
func (b acceptedBody) Close() error {
	b.conn.isAccepted.Store(true)
	defer b.conn.Conn.Close()

	err := b.ReadCloser.Close()
	x, e := b.attempt.exchange, b.attempt.endpoint

	// Some clients stop sending when they have the response, and others wait for it.
	select {
	case <-b.conn.sent:
		return err
	case <-time.After(lingerTimeout):
		_ = x.FlushError() // an error means that the client has left
	}

	select {
	case <-b.conn.sent:
	case <-x.request.Context().Done():
	}

	// A client may leave right after its last byte, which is then still on its way.
	select {
	case <-b.conn.sent:
	case <-time.After(x.proxy.limits.stall):
	}

	if b.conn.hasStalled.Load() && e.warnings.allow() {
		x.proxy.log.Warn("an endpoint has confirmed an upload, but has not read all of it", "endpoint", e.host)
	}
	return err
}

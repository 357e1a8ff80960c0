//go:build linux

package lab

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"

	"golang.org/x/sys/unix"
)

// serveTCP answers HTTP requests on all addresses of the calling thread's
// network namespace.
func serveTCP(e endpoint) (io.Closer, error) {
	var config net.ListenConfig
	config.SetMultipathTCP(false)
	listener, err := config.Listen(context.Background(), "tcp", fmt.Sprintf(":%d", e.port))
	if err != nil {
		return nil, err
	}
	return serveHTTP(e, listener), nil
}

// serveSCTP is like serveTCP, with one-to-one style SCTP sockets (RFC 6458,
// section 4), which work like those of TCP.
func serveSCTP(e endpoint) (io.Closer, error) {
	fd, err := unix.Socket(unix.AF_INET6, unix.SOCK_STREAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.IPPROTO_SCTP)
	if err != nil {
		return nil, fmt.Errorf("SCTP socket: %w", err)
	}
	file := os.NewFile(uintptr(fd), "sctp")
	defer file.Close()
	if err := unix.Bind(fd, &unix.SockaddrInet6{Port: int(e.port)}); err != nil {
		return nil, fmt.Errorf("SCTP bind: %w", err)
	}
	if err := unix.Listen(fd, unix.SOMAXCONN); err != nil {
		return nil, fmt.Errorf("SCTP listen: %w", err)
	}
	listener, err := net.FileListener(file)
	if err != nil {
		return nil, fmt.Errorf("SCTP listener: %w", err)
	}
	return serveHTTP(e, listener), nil
}

// serveHTTP answers requests until it is closed, which also closes connections.
func serveHTTP(e endpoint, listener net.Listener) io.Closer {
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		if from, err := netip.ParseAddrPort(r.RemoteAddr); err == nil {
			_, _ = io.WriteString(w, e.answer(clientText(from.Addr()))) // the client may have gone
		}
	})}
	go func() { _ = server.Serve(listener) }() // returns when it is closed
	return server
}

func clientText(a netip.Addr) string { return a.Unmap().WithZone("").String() }

// serveUDP answers datagrams from the address that they were sent to.
func serveUDP(e endpoint) (io.Closer, error) {
	conn, err := net.ListenUDP("udp", &net.UDPAddr{Port: int(e.port)})
	if err != nil {
		return nil, err
	}
	raw, err := conn.SyscallConn()
	if err != nil {
		conn.Close()
		return nil, err
	}
	err = raw.Control(func(fd uintptr) {
		// This also works for IPv4. In a kernel without IPv6 it fails, and the routes
		// choose the address of the answers.
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_IPV6, unix.IPV6_RECVPKTINFO, 1)
	})
	go answerUDP(e, conn)
	return conn, err
}

// answerUDP answers until the socket is closed.
func answerUDP(e endpoint, conn *net.UDPConn) {
	control := make([]byte, unix.CmsgSpace(unix.SizeofInet6Pktinfo))
	for {
		_, n, _, client, err := conn.ReadMsgUDPAddrPort(nil, control)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			continue // an ICMP error for an earlier answer
		}
		var source []byte
		if messages, _ := unix.ParseSocketControlMessage(control[:n]); len(messages) > 0 {
			source = unix.PktInfo6(&unix.Inet6Pktinfo{Addr: [16]byte(messages[0].Data)})
		}
		_, _, _ = conn.WriteMsgUDPAddrPort([]byte(e.answer(clientText(client.Addr()))), source, client) // UDP may lose it
	}
}

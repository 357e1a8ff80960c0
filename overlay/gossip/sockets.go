package gossip

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"syscall"
	"time"

	"github.com/hashicorp/memberlist"
	"golang.org/x/sys/unix"
)

const (
	// receiveBuffer is the size in bytes that memberlist's own transport asks for. It gets
	// only net.core.rmem_max, by default a tenth of that, and does not expose its socket.
	receiveBuffer = 2 << 20
	// errorPause follows an error of a socket, such as too many open files.
	errorPause = 50 * time.Millisecond
)

// sockets are the sockets of a transport.
type sockets struct {
	tcp *net.TCPListener
	udp *net.UDPConn
}

func openSockets(config net.ListenConfig, bind netip.AddrPort) (sockets, error) {
	tcp, err := config.Listen(context.Background(), "tcp", bind.String())
	if err != nil {
		return sockets{}, err
	}

	udp, err := config.ListenPacket(context.Background(), "udp", tcp.Addr().String())
	if err != nil {
		tcp.Close()
		return sockets{}, err
	}

	opened := sockets{tcp.(*net.TCPListener), udp.(*net.UDPConn)}
	growBuffer(opened.udp, receiveBuffer)

	return opened, nil
}

// freeBind lets a socket bind to an address that the host does not have.
func freeBind(_, _ string, raw syscall.RawConn) error {
	var err error
	controlErr := raw.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_FREEBIND, 1) })
	return errors.Join(controlErr, err)
}

// growBuffer sets the size of the receive buffer. In a user namespace, rmem_max still limits it.
func growBuffer(conn *net.UDPConn, size int) {
	_ = conn.SetReadBuffer(size) // a smaller buffer works too

	raw, _ := conn.SyscallConn() // fails for nil only
	_ = raw.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, size) })
}

// FinalAdvertiseAddr implements memberlist.Transport.
func (s sockets) FinalAdvertiseAddr(ip string, port int) (net.IP, int, error) {
	if ip == "" {
		local := s.tcp.Addr().(*net.TCPAddr)
		return local.IP, local.Port, nil
	}

	a, err := netip.ParseAddr(ip)
	if err != nil {
		return nil, 0, fmt.Errorf("advertised address: %w", err)
	}

	return a.Unmap().AsSlice(), port, nil
}

// WriteTo implements memberlist.Transport.
func (s sockets) WriteTo(packet []byte, address string) (time.Time, error) {
	to, err := netip.ParseAddrPort(address)
	if err == nil {
		_, err = s.udp.WriteToUDPAddrPort(packet, to)
	}

	return time.Now(), err
}

// DialTimeout implements memberlist.Transport. Other nodes accept only the address
// that they know, and this host may have several.
func (s sockets) DialTimeout(address string, timeout time.Duration) (net.Conn, error) {
	d := net.Dialer{Timeout: timeout, LocalAddr: &net.TCPAddr{IP: s.tcp.Addr().(*net.TCPAddr).IP}, Control: limitSegments}
	return d.Dial("tcp", address)
}

// maxSegment keeps the packets of a stream within 1,200 bytes, also with IPv6.
const maxSegment = 1140

// limitSegments makes both ends of a stream send small packets. Gossip does not use the routes that follow a measured
// MTU, so a line that silently drops large packets would keep peers on an old record of a node.
func limitSegments(_, _ string, raw syscall.RawConn) error {
	return raw.Control(func(fd uintptr) {
		_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_MAXSEG, maxSegment) // most lines work without it
	})
}

// receive passes packets to handle until the socket is closed.
func (s sockets) receive(handle func(*memberlist.Packet)) {
	buffer := make([]byte, 64<<10)
	for {
		n, from, err := s.udp.ReadFromUDP(buffer)
		switch {
		case errors.Is(err, net.ErrClosed):
			return
		case err != nil:
			time.Sleep(errorPause)
		case n > 0: // memberlist expects the byte with the type
			handle(&memberlist.Packet{Buf: bytes.Clone(buffer[:n]), From: from, Timestamp: time.Now()})
		}
	}
}

// accept passes connections to handle until the socket is closed.
func (s sockets) accept(handle func(net.Conn)) {
	for {
		conn, err := s.tcp.Accept()
		switch {
		case errors.Is(err, net.ErrClosed):
			return
		case err != nil:
			time.Sleep(errorPause)
		default:
			handle(conn)
		}
	}
}

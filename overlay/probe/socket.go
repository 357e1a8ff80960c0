package probe

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"syscall"

	"golang.org/x/net/icmp"
	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"
	"golang.org/x/sys/unix"
)

const (
	headerICMP = 8 // bytes
	maxReply   = 64 << 10
)

// socket sends and receives ICMP echo messages for IPv4 or IPv6. Its path MTU
// discovery is that of IP_PMTUDISC_PROBE: it sets DF and ignores the cached path
// MTU.
type socket struct {
	conn           *net.IPConn
	request, reply icmp.Type
	header         int // size in bytes of the IP and ICMP headers
}

func openSocket(v6 bool) (*socket, error) {
	s := &socket{request: ipv4.ICMPTypeEcho, reply: ipv4.ICMPTypeEchoReply, header: ipHeader(v6) + headerICMP}
	network := "ip4:icmp"
	if v6 {
		s.request, s.reply = ipv6.ICMPTypeEchoRequest, ipv6.ICMPTypeEchoReply
		network = "ip6:ipv6-icmp"
	}
	conn, err := net.ListenIP(network, nil)
	if err != nil {
		return nil, fmt.Errorf("probes: %w", err)
	}
	s.conn = conn
	if err := ignorePathMTU(conn, v6); err != nil {
		return nil, errors.Join(fmt.Errorf("probes: %w", err), conn.Close())
	}
	receiveOnlyReplies(conn, v6)
	return s, nil
}

// receiveOnlyReplies keeps the requests of peers from waking the process. The socket also works if that fails.
func receiveOnlyReplies(conn *net.IPConn, v6 bool) {
	if v6 {
		var filter ipv6.ICMPFilter
		filter.SetAll(true)
		filter.Accept(ipv6.ICMPTypeEchoReply)
		_ = ipv6.NewPacketConn(conn).SetICMPFilter(&filter)
		return
	}

	var filter ipv4.ICMPFilter
	filter.SetAll(true)
	filter.Accept(ipv4.ICMPTypeEchoReply)
	_ = ipv4.NewPacketConn(conn).SetICMPFilter(&filter)
}

func ipHeader(v6 bool) int {
	if v6 {
		return ipv6.HeaderLen
	}
	return ipv4.HeaderLen
}

// ignorePathMTU makes a socket set DF, and send what fits its link.
func ignorePathMTU(conn syscall.Conn, v6 bool) error {
	level, option, value := unix.IPPROTO_IP, unix.IP_MTU_DISCOVER, unix.IP_PMTUDISC_PROBE
	if v6 {
		level, option, value = unix.IPPROTO_IPV6, unix.IPV6_MTU_DISCOVER, unix.IPV6_PMTUDISC_PROBE
	}

	raw, err := conn.SyscallConn()
	if err != nil {
		return err
	}

	var optionErr error
	err = raw.Control(func(fd uintptr) { optionErr = unix.SetsockoptInt(int(fd), level, option, value) })
	return errors.Join(err, optionErr)
}

// send sends an echo request of the given size, including the IP header. The
// reply contains the cookie.
func (s *socket) send(to netip.Addr, size int, cookie uint64) error {
	data := make([]byte, max(size-s.header, 8))
	binary.BigEndian.PutUint64(data, cookie)
	// The kernel fills in the checksum of ICMPv6.
	message, err := (&icmp.Message{Type: s.request, Body: &icmp.Echo{Data: data}}).Marshal(nil)
	if err != nil {
		return err
	}
	_, err = s.conn.WriteToIP(message, &net.IPAddr{IP: to.AsSlice()})
	return err
}

// receive waits for an echo reply and returns its cookie.
func (s *socket) receive(buf []byte) (uint64, error) {
	for {
		n, _, err := s.conn.ReadFromIP(buf)
		if err != nil {
			return 0, err
		}
		message, err := icmp.ParseMessage(s.request.Protocol(), buf[:n])
		if err != nil || message.Type != s.reply {
			continue
		}
		if echo, ok := message.Body.(*icmp.Echo); ok && len(echo.Data) >= 8 {
			return binary.BigEndian.Uint64(echo.Data), nil
		}
	}
}

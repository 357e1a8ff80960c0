package nft

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/schema"
)

// Attributes and messages of ctnetlink (linux/netfilter/nfnetlink_conntrack.h,
// nf_conntrack_common.h) that golang.org/x/sys/unix does not define.
const (
	conntrackChange = unix.NFNL_SUBSYS_CTNETLINK << 8
	conntrackGet    = unix.NFNL_SUBSYS_CTNETLINK<<8 | 1
	conntrackDelete = unix.NFNL_SUBSYS_CTNETLINK<<8 | 2

	ctaTupleOrig   = 1
	ctaTupleReply  = 2
	ctaStatus      = 3
	ctaProtoInfo   = 4
	ctaTimeout     = 7
	ctaID          = 12
	ctaZone        = 18
	ctaTimestamp   = 20
	ctaTupleIP     = 1
	ctaTupleProto  = 2
	ctaProtoNumber = 1
	ctaProtoSource = 2
	ctaProtoTarget = 3
	ctaInfoTCP     = 1
	ctaTCPState    = 1
	ctaTimeStart   = 1

	tcpTimeWait = 7
	tcpClose    = 8

	statusSeenReply = 1 << 1
	statusAssured   = 1 << 2
	statusSrcNAT    = 1 << 4
	statusDstNAT    = 1 << 5
)

// connection contains the fields of a conntrack entry that stale and LimitClients
// need.
type connection struct {
	protocol   schema.Protocol
	from       netip.Addr // client
	fromPort   uint16
	to         netip.AddrPort // original destination
	endpoint   netip.AddrPort // source of the replies
	translated bool           // with destination NAT
	replied    bool           // the endpoint has answered
	closed     bool           // a TCP connection has ended
	// tuple identifies it, as the kernel sent it. For a translated connection it is that of the replies: the
	// client may reuse its port for another endpoint, and the new entry may even get the same id.
	tuple    []byte
	id, zone []byte
}

// parseConnection parses a conntrack entry. ok is false if it has no ports.
func parseConnection(m []byte) (c connection, ok bool) {
	var status uint32
	var reply []byte
	for a := range attributes(m) {
		switch a.kind {
		case ctaTupleOrig:
			c.tuple = a.data
			var from netip.AddrPort
			from, c.to, c.protocol = parseTuple(a.data)
			c.from = from.Addr()
			c.fromPort = from.Port()
		case ctaTupleReply:
			reply = a.data
			c.endpoint, _, _ = parseTuple(a.data)
		case ctaProtoInfo:
			c.closed = isClosed(a.data)
		case ctaStatus:
			status = a.uint32()
		case ctaID:
			c.id = a.data
		case ctaZone:
			c.zone = a.data
		}
	}
	c.translated, c.replied = status&statusDstNAT != 0, status&statusSeenReply != 0
	if c.translated {
		c.tuple = reply
	}
	return c, c.to.Port() != 0 && c.endpoint.IsValid()
}

// isClosed reports whether the protocol's part of an entry is that of a TCP connection that has ended.
func isClosed(info []byte) bool {
	tcp, _ := find(info, ctaInfoTCP)
	state, _ := find(tcp.data, ctaTCPState)
	return len(state.data) == 1 && (state.data[0] == tcpTimeWait || state.data[0] == tcpClose)
}

// parseTuple parses the tuple of one direction.
func parseTuple(b []byte) (from, to netip.AddrPort, p schema.Protocol) {
	var source, target netip.Addr
	var sourcePort, targetPort uint16
	for a := range attributes(b) {
		for part := range attributes(a.data) {
			switch {
			case a.kind == ctaTupleIP && part.kind%2 == 1: // CTA_IP_V4_SRC, CTA_IP_V6_SRC
				source, _ = netip.AddrFromSlice(part.data)
			case a.kind == ctaTupleIP:
				target, _ = netip.AddrFromSlice(part.data)
			case a.kind != ctaTupleProto:
			case part.kind == ctaProtoNumber && len(part.data) == 1:
				p = schema.Protocol(part.data[0])
			case part.kind == ctaProtoSource && len(part.data) == 2:
				sourcePort = binary.BigEndian.Uint16(part.data)
			case part.kind == ctaProtoTarget && len(part.data) == 2:
				targetPort = binary.BigEndian.Uint16(part.data)
			}
		}
	}
	return netip.AddrPortFrom(source, sourcePort), netip.AddrPortFrom(target, targetPort), p
}

// family returns the kernel's number of the connection's address family.
func (c connection) family() byte { return byte(ruleset.KernelFamily(schema.FamilyOf(c.to.Addr()))) }

// attributes returns the attributes that identify the connection.
func (c connection) attributes() []netlink.Attribute {
	var direction uint16 = ctaTupleOrig
	if c.translated {
		direction = ctaTupleReply
	}

	list := []netlink.Attribute{{Type: direction | unix.NLA_F_NESTED, Data: c.tuple}, {Type: ctaID, Data: c.id}}
	if c.zone != nil {
		list = append(list, netlink.Attribute{Type: ctaZone, Data: c.zone})
	}
	return list
}

// reread reads a connection again. ok is false if it is gone.
//
// The reply has the flag NLM_F_MULTI (Linux 6.18), but no NLMSG_DONE follows,
// which netlink.Conn would wait for. So reread receives the datagram itself.
func (c connection) reread(conn *netlink.Conn) (current connection, ok bool, err error) {
	m, err := message(conntrackGet, 0, c.family(), c.attributes()...)
	if err == nil {
		_, err = conn.Send(m)
	}
	if err != nil {
		return connection{}, false, err
	}
	answer, err := datagram(conn)
	if err != nil || len(answer) < unix.NLMSG_HDRLEN+nfgenmsgSize {
		return connection{}, false, err
	}
	if binary.NativeEndian.Uint16(answer[4:]) == unix.NLMSG_ERROR {
		errno := unix.Errno(-int32(binary.NativeEndian.Uint32(answer[unix.NLMSG_HDRLEN:])))
		if errno == unix.ENOENT {
			return connection{}, false, nil
		}
		return connection{}, false, errno
	}
	current, ok = parseConnection(answer[unix.NLMSG_HDRLEN+nfgenmsgSize:])
	return current, ok && bytes.Equal(current.id, c.id), nil
}

// datagram receives one raw datagram.
func datagram(conn *netlink.Conn) ([]byte, error) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return nil, err
	}
	buffer := make([]byte, 1<<13)
	n := 0
	e := raw.Read(func(fd uintptr) bool {
		n, _, err = unix.Recvfrom(int(fd), buffer, unix.MSG_DONTWAIT)
		return !errors.Is(err, unix.EAGAIN) && !errors.Is(err, unix.EINTR)
	})
	return buffer[:max(n, 0)], errors.Join(e, err)
}

// deleteConnection deletes a connection. A missing one is no error.
func deleteConnection(conn *netlink.Conn, c connection) error {
	return alterConnection(conn, conntrackDelete, c)
}

// alterConnection sends a request that deletes or changes a connection. A missing one is no error.
func alterConnection(conn *netlink.Conn, kind netlink.HeaderType, c connection, changes ...netlink.Attribute) error {
	for _, err := range request(conn, kind, netlink.Acknowledge, c.family(), append(c.attributes(), changes...)...) {
		if err != nil && !errors.Is(err, unix.ENOENT) {
			return err
		}
	}
	return nil
}

// DeleteConnections deletes the conntrack entries of connections from or to some addresses, also of those
// that were translated to them. It runs concurrently with commits.
func (t *Target) DeleteConnections(ctx context.Context, addresses map[netip.Addr]bool) error {
	return withConn(t.netns, unix.NETLINK_NETFILTER, func(reader *netlink.Conn) error {
		return withConn(t.netns, unix.NETLINK_NETFILTER, func(writer *netlink.Conn) error {
			for m, err := range request(reader, conntrackGet, netlink.Dump, unix.AF_UNSPEC) {
				if c, _ := parseConnection(m); addresses[c.from] || addresses[c.endpoint.Addr()] { // also those without ports
					err = deleteConnection(writer, c)
				}
				if err = errors.Join(err, ctx.Err()); err != nil {
					return fmt.Errorf("conntrack: %w", err)
				}
			}
			return nil
		})
	})
}

// addressTest reports whether an address belongs to this host.
type addressTest func(netip.Addr) bool

// localAddresses returns a test for the addresses in a network namespace.
func localAddresses(netns int) (addressTest, error) {
	conn, err := netlink.Dial(unix.NETLINK_ROUTE, &netlink.Config{NetNS: netns})
	if err != nil {
		return nil, fmt.Errorf("addresses: %w", err)
	}
	answers, err := conn.Execute(netlink.Message{
		Header: netlink.Header{Type: unix.RTM_GETADDR, Flags: netlink.Request | netlink.Dump},
		Data:   make([]byte, unix.SizeofIfAddrmsg),
	})
	if err = errors.Join(err, conn.Close()); err != nil {
		return nil, fmt.Errorf("addresses: %w", err)
	}
	known := map[netip.Addr]bool{}
	for _, m := range answers {
		if len(m.Data) < unix.SizeofIfAddrmsg {
			continue
		}
		for a := range attributes(m.Data[unix.SizeofIfAddrmsg:]) {
			if ip, ok := netip.AddrFromSlice(a.data); ok && (a.kind == unix.IFA_LOCAL || a.kind == unix.IFA_ADDRESS) {
				known[ip] = true
			}
		}
	}
	return func(a netip.Addr) bool { return known[a] || a.IsLoopback() }, nil
}

package linux

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"slices"
	"syscall"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler/object"
)

// eventBuffer is the size in bytes of the receive buffer, which holds the
// events during a long Apply. After an overflow everything is read again.
const eventBuffer = 4 << 20

// eventGroups are the rtnetlink multicast groups that report changes of
// managed objects. Netconf messages report settings such as forwarding and
// rp_filter; the library has no helper for them.
var eventGroups = [...]int{
	unix.RTNLGRP_LINK, unix.RTNLGRP_IPV4_IFADDR, unix.RTNLGRP_IPV6_IFADDR, unix.RTNLGRP_IPV4_ROUTE,
	unix.RTNLGRP_IPV6_ROUTE, unix.RTNLGRP_IPV4_NETCONF, unix.RTNLGRP_IPV6_NETCONF,
}

// eventSocket receives rtnetlink events.
type eventSocket struct {
	file *os.File
	// all says that it receives the events of every namespace that has an id
	// here. Without CAP_NET_BROADCAST it receives only those of this namespace.
	all bool
	// filter is the program of filterNeighbours; nil: none.
	filter []unix.SockFilter
}

// errOverflow says that events were lost.
var errOverflow = errors.New("events were lost")

// openEvents opens a socket that receives the events of groups, in this
// namespace or everywhere.
func openEvents(everywhere bool, groups ...int) (*eventSocket, error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_ROUTE)
	if err != nil {
		return nil, fmt.Errorf("events: %w", err)
	}
	s := &eventSocket{file: os.NewFile(uintptr(fd), "rtnetlink events")}
	s.all = everywhere && unix.SetsockoptInt(fd, unix.SOL_NETLINK, unix.NETLINK_LISTEN_ALL_NSID, 1) == nil
	if unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, eventBuffer) != nil {
		// Without the privilege, net.core.rmem_max is the limit.
		_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF, eventBuffer)
	}
	err = unix.Bind(fd, &unix.SockaddrNetlink{Family: unix.AF_NETLINK})
	for _, group := range groups {
		err = errors.Join(err, unix.SetsockoptInt(fd, unix.SOL_NETLINK, unix.NETLINK_ADD_MEMBERSHIP, group))
	}
	if err != nil {
		s.Close()
		return nil, fmt.Errorf("events: %w", err)
	}
	return s, nil
}

func (s *eventSocket) Close() error { return s.file.Close() }

// filterNeighbours makes a socket for neighbour events receive only those of some links. In a large LAN, each
// probe of a peer changes its ARP entry several times, which would wake the daemon. Calls must not overlap.
func (s *eventSocket) filterNeighbours(links []int) {
	const indexOffset = unix.SizeofNlMsghdr + 4 // of ndm_ifindex

	filter := []unix.SockFilter{{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: indexOffset}}
	for _, index := range links {
		loaded := binary.BigEndian.Uint32(binary.NativeEndian.AppendUint32(nil, uint32(index))) // filters read in network order
		filter = append(filter,
			unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ, K: loaded, Jf: 1},
			unix.SockFilter{Code: unix.BPF_RET, K: eventBuffer})
	}
	filter = append(filter, unix.SockFilter{Code: unix.BPF_RET})

	if slices.Equal(filter, s.filter) {
		return
	}
	s.filter = filter

	raw, _ := s.file.SyscallConn()     // fails for nil only
	_ = raw.Control(func(fd uintptr) { // fails for a closed socket only
		program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
		if unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &program) != nil {
			_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_DETACH_FILTER, 0) // the former filter would hide events
		}
	})
}

// receive waits for messages and returns them with the id of their namespace,
// hostNSID for this one. The error is errOverflow if events were lost, and
// os.ErrClosed after Close. The messages are valid until the next call with
// the same buffer.
func (s *eventSocket) receive(buf []byte) (msgs []syscall.NetlinkMessage, nsid int, err error) {
	raw, err := s.file.SyscallConn()
	if err != nil {
		return nil, hostNSID, err
	}
	oob := make([]byte, unix.CmsgSpace(4))
	var n, oobn int
	var from unix.Sockaddr
	var recvErr error
	err = raw.Read(func(fd uintptr) bool {
		n, oobn, _, from, recvErr = unix.Recvmsg(int(fd), buf, oob, 0)
		return !errors.Is(recvErr, unix.EAGAIN)
	})
	switch {
	case err != nil:
		return nil, hostNSID, err
	case errors.Is(recvErr, unix.ENOBUFS):
		return nil, hostNSID, errOverflow
	case recvErr != nil:
		return nil, hostNSID, recvErr
	}
	if sender, ok := from.(*unix.SockaddrNetlink); !ok || sender.Pid != nl.PidKernel {
		return nil, hostNSID, nil // from a process, not the kernel
	}
	msgs, err = syscall.ParseNetlinkMessage(buf[:n])
	return msgs, messageNSID(oob[:oobn]), err
}

// messageNSID returns the namespace id in a message's control data, or
// hostNSID.
func messageNSID(oob []byte) int {
	control, err := unix.ParseSocketControlMessage(oob)
	if err != nil {
		return hostNSID
	}
	for _, c := range control {
		if c.Header.Level == unix.SOL_NETLINK && c.Header.Type == unix.NETLINK_LISTEN_ALL_NSID && len(c.Data) >= 4 {
			return int(int32(binary.NativeEndian.Uint32(c.Data)))
		}
	}
	return hostNSID
}

// isRelevant reports whether an event of the host's namespace may concern a
// managed object or an input. It drops the events that can be frequent:
// those of a routing daemon's routes and of dynamic neighbours.
func (t *Target) isRelevant(m syscall.NetlinkMessage) bool {
	switch m.Header.Type {
	case unix.RTM_NEWROUTE, unix.RTM_DELROUTE:
		if len(m.Data) < unix.SizeofRtMsg {
			return false
		}
		r := nl.DeserializeRtMsg(m.Data)
		if describesLink(int(r.Dst_len), int(r.Protocol)) {
			t.hostLinks.routesChanged.Store(true)
			return true
		}
		return r.Protocol == object.RouteProtocol
	case unix.RTM_NEWNEIGH, unix.RTM_DELNEIGH:
		if len(m.Data) < ndmsgSize {
			return false
		}
		index := binary.NativeEndian.Uint32(m.Data[4:]) // ndm_ifindex
		return (*t.vxlans.Load())[int(index)] != ""
	}
	return true
}

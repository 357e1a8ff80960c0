package sockets

import (
	"encoding/binary"
	"errors"
	"net"
	"slices"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/schema"
)

// Sizes in bytes, from linux/inet_diag.h.
const (
	diagRequestSize = 56 // struct inet_diag_req_v2
	diagMessageSize = 72 // struct inet_diag_msg
)

// Listeners returns the sockets of TCP or UDP that wait for others.
//
// The firewall asks every few seconds, so Listeners prefers inet_diag, which skips the table of connections.
// BenchmarkListeners takes 0.05 ms that way. With /proc it takes 10 ms, and 3 ms more for each 1,000 connections.
func Listeners(protocol schema.Protocol) ([]Socket, error) {
	state := Listen
	if protocol == schema.UDP {
		state = unconnected
	}

	ipv4, err4 := dump(unix.AF_INET, protocol, state)
	ipv6, err6 := dump(unix.AF_INET6, protocol, state)
	if errors.Join(err4, err6) != nil {
		return readIn(protocol, state)
	}
	return slices.Concat(ipv4, ipv6), nil
}

// dump asks inet_diag for the sockets in a state. The functions of package netlink ask for all states.
func dump(family int, protocol schema.Protocol, state State) (out []Socket, _ error) {
	size := net.IPv4len
	if family == unix.AF_INET6 {
		size = net.IPv6len
	}

	body := make([]byte, diagRequestSize)
	body[0] = byte(family)
	body[1] = byte(protocol)
	binary.NativeEndian.PutUint32(body[4:], 1<<state)
	request := nl.NewNetlinkRequest(nl.SOCK_DIAG_BY_FAMILY, unix.NLM_F_DUMP)
	request.AddRawData(body)

	messages, err := request.Execute(unix.NETLINK_SOCK_DIAG, nl.SOCK_DIAG_BY_FAMILY)
	for _, m := range messages {
		if len(m) >= diagMessageSize {
			out = append(out, Socket{
				Protocol: protocol, State: state,
				Local:  endOf(m[8:8+size], uint64(binary.BigEndian.Uint16(m[4:]))),
				Remote: endOf(m[24:24+size], uint64(binary.BigEndian.Uint16(m[6:]))),
				UID:    binary.NativeEndian.Uint32(m[64:]),
				Inode:  binary.NativeEndian.Uint32(m[68:]),
			})
		}
	}
	return out, err
}

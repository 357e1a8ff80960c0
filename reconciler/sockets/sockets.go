// Package sockets lists the TCP and UDP sockets of the calling thread's network namespace.
package sockets

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"slices"

	"github.com/prometheus/procfs"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// State is the state of a socket, from the kernel's net/tcp_states.h.
type State int

// The states that callers look for.
const (
	Established State = 1
	SynReceived State = 3
	FinWait1    State = 4 // the server has closed it, but the client may lack the end of the response
	finWait2    State = 5
	unconnected State = 7 // a UDP socket that takes packets from all
	closeWait   State = 8
	Listen      State = 10
)

// Socket is a listener or a connection.
type Socket struct {
	Protocol      schema.Protocol
	Local, Remote netip.AddrPort
	State         State
	// Inode is 0 if no process has the socket, as for a tunnel of the kernel.
	Inode, UID uint32
}

// Read returns all sockets of TCP or UDP, those of IPv4 first. It reads /proc, because some kernels lack inet_diag.
func Read(protocol schema.Protocol) ([]Socket, error) {
	proc, err := procfs.NewFS("/proc/thread-self")
	if err != nil {
		return nil, err
	}

	var rows procfs.NetIPSocket
	if protocol == schema.UDP {
		rows, err = bothFamilies(proc.NetUDP, proc.NetUDP6)
	} else {
		//lint:ignore SA1019 The library recommends inet_diag, which not all kernels have.
		rows, err = bothFamilies(proc.NetTCP, proc.NetTCP6)
	}
	if err != nil { // not wrapped: callers take a missing file for a feature that is off
		return nil, fmt.Errorf("cannot list the %s sockets: %v", protocol, err)
	}

	out := make([]Socket, len(rows))
	for i, row := range rows {
		out[i] = Socket{
			Protocol: protocol, Local: endOf(row.LocalAddr, row.LocalPort), Remote: endOf(row.RemAddr, row.RemPort),
			State: State(row.St), Inode: uint32(row.Inode), UID: uint32(row.UID),
		}
	}
	return out, nil
}

// Connections returns the TCP sockets that can still receive data.
func Connections() ([]Socket, error) {
	return readIn(schema.TCP, SynReceived, Established, FinWait1, finWait2, closeWait)
}

func readIn(protocol schema.Protocol, states ...State) ([]Socket, error) {
	all, err := Read(protocol)
	return lists.Filter(all, func(s Socket) bool { return slices.Contains(states, s.State) }), err
}

// bothFamilies joins the tables of a protocol. A kernel without IPv6 lacks the second.
func bothFamilies[Table procfs.NetTCP | procfs.NetUDP](readIPv4, readIPv6 func() (Table, error)) (procfs.NetIPSocket, error) {
	ipv4, err4 := readIPv4()
	ipv6, err6 := readIPv6()
	if errors.Is(err6, fs.ErrNotExist) {
		err6 = nil
	}
	return slices.Concat(procfs.NetIPSocket(ipv4), procfs.NetIPSocket(ipv6)), errors.Join(err4, err6)
}

func endOf(ip net.IP, port uint64) netip.AddrPort {
	address, _ := netip.AddrFromSlice(ip)
	return netip.AddrPortFrom(address.Unmap(), uint16(port))
}

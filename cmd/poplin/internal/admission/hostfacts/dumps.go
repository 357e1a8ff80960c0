package hostfacts

import (
	"encoding/binary"
	"errors"
	"net"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/cmd/poplin/internal/admission/hostfit"
	"github.com/poplin-net/poplin/schema"
)

// Sizes in bytes and attributes, from linux/inet_diag.h and linux/neighbour.h.
const (
	diagRequestSize = 56 // struct inet_diag_req_v2
	diagMessageSize = 72 // struct inet_diag_msg
	tableHeaderSize = 4  // struct ndtmsg
	tableThreshold3 = 4  // NDTA_THRESH3
	tableConfig     = 5  // NDTA_CONFIG
)

// Socket is a socket of the host's network namespace.
type Socket struct {
	Protocol      schema.Protocol
	Local, Remote netip.AddrPort
	// Inode is 0 if no process has the socket, as for a tunnel of the kernel.
	Inode, UID uint32
}

// states has a bit for each state of a socket.
type states uint32

// listening returns the state of the sockets that wait for others.
func listening(protocol schema.Protocol) states {
	if protocol == schema.UDP {
		return 1 << netlink.TCP_CLOSE // not connected
	}
	return 1 << netlink.TCP_LISTEN
}

// ReadListeners returns the sockets of TCP or UDP that wait for others.
func ReadListeners(protocol schema.Protocol) ([]Socket, error) {
	return readBothFamilies(protocol, listening(protocol))
}

// ReadConnections returns the TCP sockets that can still receive data.
func ReadConnections() ([]Socket, error) {
	const receiving = 1<<netlink.TCP_SYN_RECV | 1<<netlink.TCP_ESTABLISHED | 1<<netlink.TCP_FIN_WAIT1 | 1<<netlink.TCP_FIN_WAIT2
	return readBothFamilies(schema.TCP, receiving|1<<netlink.TCP_CLOSE_WAIT)
}

func readBothFamilies(protocol schema.Protocol, wanted states) ([]Socket, error) {
	ipv4, err4 := readSockets(unix.AF_INET, protocol, wanted)
	ipv6, err6 := readSockets(unix.AF_INET6, protocol, wanted)

	return append(ipv4, ipv6...), errors.Join(slices.DeleteFunc([]error{err4, err6}, isHarmless)...)
}

// readListeners adds the sockets that wait for others.
func readListeners(f *hostfit.Facts, family int, protocol schema.Protocol, sshPorts []uint16) error {
	sockets, err := readSockets(family, protocol, listening(protocol))
	for _, s := range sockets {
		isSSH := slices.Contains(sshPorts, s.Local.Port())
		f.Listeners = append(f.Listeners, hostfit.Listener{Protocol: protocol, Address: s.Local, SSH: isSSH})
	}
	return err
}

func readSockets(family int, protocol schema.Protocol, wanted states) ([]Socket, error) {
	sockets, err := dumpSockets(family, protocol, wanted)
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
		return socketsInProc(family, protocol, wanted)
	}
	return sockets, err
}

// dumpSockets returns the sockets in some states. The library would dump all connections, too.
func dumpSockets(family int, protocol schema.Protocol, wanted states) (out []Socket, _ error) {
	size := net.IPv4len
	if family == unix.AF_INET6 {
		size = net.IPv6len
	}

	body := make([]byte, diagRequestSize)
	body[0] = byte(family)
	body[1] = byte(protocol)
	binary.NativeEndian.PutUint32(body[4:], uint32(wanted))
	request := nl.NewNetlinkRequest(nl.SOCK_DIAG_BY_FAMILY, unix.NLM_F_DUMP)
	request.AddRawData(body)

	messages, err := request.Execute(unix.NETLINK_SOCK_DIAG, nl.SOCK_DIAG_BY_FAMILY)
	for _, m := range messages {
		if len(m) >= diagMessageSize {
			out = append(out, Socket{
				Protocol: protocol,
				Local:    netip.AddrPortFrom(toAddr(m[8:8+size]), binary.BigEndian.Uint16(m[4:])),
				Remote:   netip.AddrPortFrom(toAddr(m[24:24+size]), binary.BigEndian.Uint16(m[6:])),
				UID:      binary.NativeEndian.Uint32(m[64:]),
				Inode:    binary.NativeEndian.Uint32(m[68:]),
			})
		}
	}
	return out, err
}

// readNeighbourTable adds the usage of a neighbour table. Unlike /proc, netlink has it in every
// network namespace.
func readNeighbourTable(f *hostfit.Facts, family int) error {
	request := nl.NewNetlinkRequest(unix.RTM_GETNEIGHTBL, unix.NLM_F_DUMP)
	request.AddRawData([]byte{0: byte(family), tableHeaderSize - 1: 0})
	messages, err := request.Execute(unix.NETLINK_ROUTE, unix.RTM_NEWNEIGHTBL)
	if err != nil || len(messages) == 0 || len(messages[0]) < tableHeaderSize {
		return err
	}

	attributes, err := nl.ParseRouteAttrAsMap(messages[0][tableHeaderSize:]) // the other messages are about links
	limit, config := attributes[tableThreshold3].Value, attributes[tableConfig].Value
	if err != nil || len(limit) < 4 || len(config) < 8 {
		return err
	}
	table := hostfit.NeighbourTable{
		Family: toFamily(family), Entries: int(binary.NativeEndian.Uint32(config[4:])), Max: int(binary.NativeEndian.Uint32(limit)),
	}

	if table.Entries > table.Max/2 { // permanent entries do not count towards the limit
		var entries []netlink.Neigh
		entries, err = netlink.NeighList(0, family)
		for _, e := range entries {
			if e.State&netlink.NUD_PERMANENT != 0 {
				table.Entries--
			}
		}
	}
	f.NeighbourTables = append(f.NeighbourTables, table)
	return err
}

package health

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"

	"golang.org/x/sys/unix"
)

// Constants of linux/sock_diag.h, linux/inet_diag.h and net/tcp_states.h.
const (
	sockDiagByFamily = 20
	tcpListen        = 10
	diagRequest      = 56 // bytes of struct inet_diag_req_v2
)

// errNoDiag is the error of a kernel without inet_diag (CONFIG_INET_DIAG).
var errNoDiag = errors.New("the kernel has no inet_diag")

// diag queries the sockets of a network namespace: the one of the thread that
// opened it, wherever it is used.
//
// The kernel answers while a request is sent, so diag does without Go's poller. With a
// netlink library, these checks were a third of the work of an idle node with 250 containers.
type diag struct {
	socket int
	device uint32       // index of the link on which connections arrive
	local  []netip.Addr // the addresses to which a server may be bound
}

// hostNameAddress is the loopback address that /etc/hosts of Debian gives the host's name.
var hostNameAddress = netip.AddrFrom4([4]byte{127, 0, 1, 1})

// openDiag opens a diag for the calling thread's namespace. It also finds
// sockets that are bound to the link with index device; 0: none. local are the addresses of the namespace.
func openDiag(device int, local ...netip.Addr) (*diag, error) {
	socket, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return nil, fmt.Errorf("sock_diag: %w", err)
	}

	d := &diag{socket, uint32(device), append(local, hostNameAddress)}
	if err := d.checkSupport(); err != nil {
		d.Close()
		return nil, err
	}
	return d, nil
}

// checkSupport asks for all listeners. A kernel without inet_diag answers every other
// request like one for a port without a listener.
func (d *diag) checkSupport() error {
	_, err := d.request(netip.IPv4Unspecified(), 0, unix.NLM_F_DUMP)
	if errors.Is(err, unix.ENOENT) {
		return errNoDiag
	}

	for err == nil { // discard the rest of the answer
		_, err = unix.Read(d.socket, make([]byte, 1))
	}
	if !errors.Is(err, unix.EAGAIN) {
		return fmt.Errorf("sock_diag: %w", err)
	}
	return nil
}

// Close implements portCheck.
func (d *diag) Close() error { return unix.Close(d.socket) }

// missing implements listeners. A port has a listener if a connection to it at
// one of the addresses would be accepted.
func (d *diag) missing(addresses []netip.Addr, ports []uint16) ([]uint16, error) {
	var out []uint16
	for _, port := range ports {
		found := false
		for _, a := range addresses {
			ok, err := d.listens(a, port)
			if err != nil {
				return nil, err
			}
			found = found || ok
		}
		if !found {
			out = append(out, port)
		}
	}
	return out, nil
}

// elsewhere implements portCheck. It asks for each local address, because a list of all sockets costs
// a search through the connections of the whole host.
func (d *diag) elsewhere(port uint16) netip.Addr {
	for _, a := range d.local {
		if bound, err := d.request(a, port, 0); err == nil && bound.IsValid() {
			return bound
		}
	}
	return netip.Addr{}
}

// listens reports whether a connection to an address and port would find a
// listener. The kernel looks it up as for a packet, in constant time and
// including dual-stack sockets (inet_diag_find_one_icsk in
// net/ipv4/inet_diag.c).
func (d *diag) listens(a netip.Addr, port uint16) (bool, error) {
	bound, err := d.request(a, port, 0)
	if errors.Is(err, unix.ENOENT) {
		return false, nil
	}
	return bound.IsValid(), err
}

// request sends an inet_diag request, and returns the address of the first socket in the answer if that
// is a listener. Addresses and ports are in network byte order, everything else in host byte order.
func (d *diag) request(local netip.Addr, port, flags uint16) (bound netip.Addr, err error) {
	var message [unix.NLMSG_HDRLEN + diagRequest]byte
	header, b := message[:unix.NLMSG_HDRLEN], message[unix.NLMSG_HDRLEN:]
	binary.NativeEndian.PutUint32(header, uint32(len(message)))
	binary.NativeEndian.PutUint16(header[4:], sockDiagByFamily)
	binary.NativeEndian.PutUint16(header[6:], unix.NLM_F_REQUEST|flags)

	b[0], b[1] = unix.AF_INET, unix.IPPROTO_TCP
	if local.Is6() {
		b[0] = unix.AF_INET6
	}
	binary.NativeEndian.PutUint32(b[4:], 1<<tcpListen)
	binary.BigEndian.PutUint16(b[8:], port)
	copy(b[12:], local.AsSlice())
	binary.NativeEndian.PutUint32(b[44:], d.device)
	binary.NativeEndian.PutUint64(b[48:], ^uint64(0)) // INET_DIAG_NOCOOKIE in both words

	if _, err := unix.Write(d.socket, message[:]); err != nil {
		return netip.Addr{}, err
	}
	if _, err := unix.Read(d.socket, message[:]); err != nil { // the kernel discards what does not fit
		return netip.Addr{}, err
	}

	if binary.NativeEndian.Uint16(header[4:]) == sockDiagByFamily {
		return listenerAddress(b), nil
	}
	if code := int32(binary.NativeEndian.Uint32(b)); code < 0 { // of NLMSG_ERROR or NLMSG_DONE
		return netip.Addr{}, unix.Errno(-code)
	}
	return netip.Addr{}, nil
}

// listenerAddress returns the local address in a struct inet_diag_msg. It is invalid if the socket is no listener.
func listenerAddress(b []byte) netip.Addr {
	switch {
	case b[1] != tcpListen:
		return netip.Addr{}
	case b[0] == unix.AF_INET:
		return netip.AddrFrom4([4]byte(b[8:]))
	}
	return netip.AddrFrom16([16]byte(b[8:])).Unmap()
}

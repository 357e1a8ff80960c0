//go:build linux

package announce

import (
	"errors"
	"fmt"
	"net"
	"net/netip"

	"golang.org/x/sys/unix"
)

// ndHopLimit is the hop limit of neighbour discovery.
const ndHopLimit = 255

// broadcast returns the broadcast address of Ethernet as packet sockets take it.
func broadcast() [8]byte { return [8]byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff} }

// Send announces once, to the neighbours on a link, that this host has an
// address. It needs CAP_NET_RAW. It does nothing on a link without Ethernet
// addresses.
func Send(link string, address netip.Addr) error {
	l, err := net.InterfaceByName(link)
	if err != nil {
		return fmt.Errorf("announcing %s on %s: %w", address, link, err)
	}
	if len(l.HardwareAddr) != macSize {
		return nil
	}
	if address.Is4() {
		err = sendARP(l, address)
	} else {
		err = sendAdvertisement(l, address)
	}
	if err != nil {
		return fmt.Errorf("announcing %s on %s: %w", address, link, err)
	}
	return nil
}

func sendARP(l *net.Interface, address netip.Addr) error {
	// With protocol 0 the socket receives nothing.
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	to := &unix.SockaddrLinklayer{Ifindex: l.Index, Halen: macSize, Addr: broadcast()}
	return errors.Join(
		unix.Sendto(fd, arpFrame(arpRequest, l.HardwareAddr, address), 0, to),
		unix.Sendto(fd, arpFrame(arpReply, l.HardwareAddr, address), 0, to))
}

// sendAdvertisement lets the kernel fill in the source and the checksum.
func sendAdvertisement(l *net.Interface, address netip.Addr) error {
	fd, err := unix.Socket(unix.AF_INET6, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.IPPROTO_ICMPV6)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	// Neighbours discard other hop limits (RFC 4861 section 7.1.2).
	if err := unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, unix.IPV6_MULTICAST_HOPS, ndHopLimit); err != nil {
		return err
	}
	everyNode := netip.MustParseAddr("ff02::1").As16()
	return unix.Sendto(fd, advertisement(l.HardwareAddr, address), 0, &unix.SockaddrInet6{Addr: everyNode, ZoneId: uint32(l.Index)})
}

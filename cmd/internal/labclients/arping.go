//go:build linux

package main

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"log"
	"net"
	"net/netip"
	"os"
	"slices"

	"golang.org/x/sys/unix"
)

// arpProbe is a program for scripts: arp-probe LINK ADDRESS… sends an ARP probe (RFC 5227) for each
// address. It prints "ADDRESS is-at MAC" for the first reply, and fails if none comes in a second.
func arpProbe() {
	check := func(err error) {
		if err != nil {
			log.Fatal(err)
		}
	}
	link, err := net.InterfaceByName(os.Args[1])
	check(err)

	protocol := binary.NativeEndian.Uint16([]byte{8, 6})
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM, int(protocol))
	check(err)
	check(unix.SetsockoptTimeval(fd, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &unix.Timeval{Sec: 1}))

	everyone := &unix.SockaddrLinklayer{Protocol: protocol, Ifindex: link.Index, Halen: 6, Addr: [8]byte{255, 255, 255, 255, 255, 255}}
	for _, address := range os.Args[2:] {
		probe := slices.Concat([]byte{0, 1, 8, 0, 6, 4, 0, 1}, link.HardwareAddr, make([]byte, 10), netip.MustParseAddr(address).AsSlice())
		check(unix.Sendto(fd, probe, 0, everyone))
	}

	reply, prober := make([]byte, 28), slices.Concat(link.HardwareAddr, make([]byte, 4))
	for reply[7] != 2 || !bytes.Equal(reply[18:], prober) {
		_, _, err := unix.Recvfrom(fd, reply, 0)
		check(err)
	}
	fmt.Println(net.IP(reply[14:18]), "is-at", net.HardwareAddr(reply[8:14]))
}

//go:build linux

package main

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"

	"golang.org/x/sys/unix"
)

// sniff is a program for scripts: sniff FILE writes the packets of all links
// except lo to FILE, in both directions, until it is killed. It creates FILE
// when it is listening. The lines are
//
//	DEVICE in|out LENGTH tcp|udp SOURCE DESTINATION PORT [rst]
//	DEVICE in|out LENGTH icmp SOURCE DESTINATION TYPE
//	DEVICE in|out LENGTH arp reply ADDRESS is-at MAC
func sniff() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: sniff FILE")
		os.Exit(2)
	}

	fmt.Fprintln(os.Stderr, "sniff:", writePackets(os.Args[1])) // it returns only after an error
	os.Exit(1)
}

func writePackets(path string) error {
	const all = unix.ETH_P_ALL>>8 | unix.ETH_P_ALL&0xff<<8 // in network byte order
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM, all)
	if err != nil {
		return err
	}
	file, err := os.Create(path)
	if err != nil {
		return err
	}
	links := map[int]string{}
	packet := make([]byte, 1<<16)
	for {
		n, from, err := unix.Recvfrom(fd, packet, 0)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil {
			return err
		}
		link := from.(*unix.SockaddrLinklayer)
		if links[link.Ifindex] == "" {
			i, err := net.InterfaceByIndex(link.Ifindex)
			if err != nil {
				continue // the link was deleted
			}
			links[link.Ifindex] = i.Name
		}
		direction := "in"
		if link.Pkttype == unix.PACKET_OUTGOING {
			direction = "out"
		}
		if text := describePacket(packet[:n]); text != "" && links[link.Ifindex] != "lo" {
			fmt.Fprintf(file, "%s %s %d %s\n", links[link.Ifindex], direction, n, text)
		}
	}
}

// describePacket returns "" for packets that are neither IP nor ARP replies.
func describePacket(p []byte) string {
	var protocol byte
	var source, destination netip.Addr
	var payload []byte
	switch {
	case len(p) >= 28 && bytes.Equal(p[:8], []byte{0, 1, 8, 0, 6, 4, 0, 2}):
		return fmt.Sprintf("arp reply %s is-at %s", netip.AddrFrom4([4]byte(p[14:18])), net.HardwareAddr(p[8:14]))
	case len(p) >= 24 && p[0]>>4 == 4:
		protocol, payload = p[9], p[int(p[0]&15)*4:]
		source, destination = netip.AddrFrom4([4]byte(p[12:16])), netip.AddrFrom4([4]byte(p[16:20]))
	case len(p) >= 44 && p[0]>>4 == 6:
		protocol, payload = p[6], p[40:]
		source, destination = netip.AddrFrom16([16]byte(p[8:24])), netip.AddrFrom16([16]byte(p[24:40]))
	default:
		return ""
	}
	text := fmt.Sprintf(" %s %s", source, destination)
	switch {
	case protocol == unix.IPPROTO_ICMP || protocol == unix.IPPROTO_ICMPV6:
		return fmt.Sprintf("icmp%s %d", text, payload[0])
	case protocol == unix.IPPROTO_TCP:
		reset := ""
		if len(payload) > 13 && payload[13]&4 != 0 {
			reset = " rst"
		}
		return fmt.Sprintf("tcp%s %d%s", text, binary.BigEndian.Uint16(payload[2:]), reset)
	case protocol == unix.IPPROTO_UDP:
		return fmt.Sprintf("udp%s %d", text, binary.BigEndian.Uint16(payload[2:]))
	}
	return fmt.Sprint(protocol, text)
}

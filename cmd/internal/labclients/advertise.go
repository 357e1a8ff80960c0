//go:build linux

package main

import (
	"log"
	"net"
	"os"

	"golang.org/x/net/icmp"
	"golang.org/x/net/ipv6"
)

// advertise is a program for scripts: advertise LINK sends one router advertisement
// (RFC 4861 section 4.2) that makes the sender a default router for half an hour.
func advertise() {
	conn, err := icmp.ListenPacket("ip6:ipv6-icmp", "::")
	if err != nil {
		log.Fatal(err)
	}
	defer conn.Close()

	const lifetime = 1800
	message := [16]byte{0: byte(ipv6.ICMPTypeRouterAdvertisement), 6: lifetime >> 8, 7: lifetime & 0xff}
	to := &net.IPAddr{IP: net.IPv6linklocalallnodes, Zone: os.Args[1]}
	if _, err := conn.IPv6PacketConn().WriteTo(message[:], &ipv6.ControlMessage{HopLimit: 255}, to); err != nil {
		log.Fatal(err)
	}
}

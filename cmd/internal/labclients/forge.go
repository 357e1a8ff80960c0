//go:build linux

package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"slices"
	"time"

	"github.com/miekg/dns"
	"golang.org/x/sys/unix"
)

// forgeUsage is the usage of forge, which sends packets that must be rejected.
// COUNT is their number; TO is the ADDRESS:PORT of a tunnel or of gossip.
const forgeUsage = `usage:
  forge inner COUNT TO SOURCE DESTINATION   packets with a datagram to DESTINATION, ADDRESS:PORT, as if from SOURCE
  forge spoofed COUNT TO OUTER SOURCE DESTINATION
                                            the same, in packets as if from the address OUTER
  forge vxlan COUNT TO MAC SOURCE DESTINATION
                                            the same, in frames to MAC in the VXLAN network 1; of either family
  forge plain COUNT VIA SOURCE DESTINATION  the same, as they are; VIA is not looked at
  forge truncated COUNT TO                  packets that are shorter than they say
  forge queries COUNT TO                    DNS queries from random pods, 2,000 a second; TO has no port
  forge claims COUNT ADDRESS                ARP replies or neighbour advertisements that claim ADDRESS, 100 a second
  forge random COUNT TO                     random bytes of random lengths, as datagrams
  forge stream COUNT TO                     random bytes, over a TCP connection each`

func forge() {
	if err := forgeAll(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "forge:", err)
		os.Exit(1)
	}
}

func forgeAll(args []string) error {
	if len(args) < 3 {
		return errors.New(forgeUsage)
	}
	kind, count, to, rest := args[0], number(args[1]), args[2], args[3:]
	random := rand.NewChaCha8([32]byte{1}) // the same bytes each time
	for i := range count {
		var err error
		switch {
		case kind == "inner" && len(rest) == 2:
			err = sendUDP(to, forgedPacket(rest[0], rest[1]))
		case kind == "spoofed" && len(rest) == 3:
			err = sendSpoofed(to, rest[0], forgedPacket(rest[1], rest[2]))
		case kind == "vxlan" && len(rest) == 3:
			err = sendUDP(to, vxlanFrame(rest[0], forgedPacket(rest[1], rest[2])))
		case kind == "plain" && len(rest) == 2:
			err = sendRaw(netip.MustParseAddrPort(rest[1]).Addr(), forgedPacket(rest[0], rest[1]))
		case kind == "truncated" && len(rest) == 0:
			whole := forgedPacket("192.0.2.99", "192.0.2.98:9")
			err = sendUDP(to, whole[:1+i%(len(whole)-1)])
		case kind == "queries" && len(rest) == 0:
			err = sendQuery(netip.MustParseAddr(to), random)
			time.Sleep(time.Second / 2000)
		case kind == "claims" && len(rest) == 0:
			err = claimAddress(netip.MustParseAddr(to))
			time.Sleep(time.Second / 100)
		case kind == "random" && len(rest) == 0:
			err = sendUDP(to, randomBytes(random))
		case kind == "stream" && len(rest) == 0:
			err = sendTCP(to, randomBytes(random))
		default:
			err = errors.New(forgeUsage)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// sendQuery asks for a random name as if from a random address in 10.244.1.0/24.
func sendQuery(to netip.Addr, random *rand.ChaCha8) error {
	n := random.Uint64()
	query, err := new(dns.Msg).SetQuestion(fmt.Sprintf("%x.example.com.", n), dns.TypeA).Pack()
	if err != nil {
		return err
	}
	return sendRaw(to, ipv4Packet(netip.AddrFrom4([4]byte{10, 244, 1, byte(n)}), to, udpDatagram(4000, 53, query)))
}

// claimAddress tells all hosts on the link that the address a belongs to eth0.
func claimAddress(a netip.Addr) error {
	link, err := net.InterfaceByName("eth0")
	if err != nil {
		return err
	}
	mac, ip := link.HardwareAddr, a.AsSlice()
	kind, payload := uint16(unix.ETH_P_ARP), slices.Concat([]byte{0, 1, 8, 0, 6, 4, 0, 2}, mac, ip, mac, ip)
	if a.Is6() {
		everyone := netip.MustParseAddr("ff02::1")
		// Type 136 with the flag "override" and the option "target link-layer address".
		message := slices.Concat([]byte{136, 0, 0, 0, 0x20, 0, 0, 0}, ip, []byte{2, 1}, mac)
		pseudo := slices.Concat(ip, everyone.AsSlice(), []byte{0, 0, 0, byte(len(message)), 0, 0, 0, unix.IPPROTO_ICMPV6})
		binary.BigEndian.PutUint16(message[2:], checksum(append(pseudo, message...)))
		kind, payload = unix.ETH_P_IPV6, ipv6Packet(a, everyone, message)
		payload[6], payload[7] = unix.IPPROTO_ICMPV6, 255
	}
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	return unix.Sendto(fd, payload, 0, &unix.SockaddrLinklayer{
		Protocol: kind>>8 | kind<<8, Ifindex: link.Index, Halen: 6, Addr: [8]byte{255, 255, 255, 255, 255, 255},
	})
}

func randomBytes(random *rand.ChaCha8) []byte {
	b := make([]byte, 1+random.Uint64()%1400)
	_, _ = random.Read(b) // never fails
	return b
}

// vxlanFrame encapsulates a packet in an Ethernet frame and in VXLAN with the
// VNI 1 (RFC 7348).
func vxlanFrame(to string, packet []byte) []byte {
	mac, err := net.ParseMAC(to)
	if err != nil {
		panic(err)
	}
	b := append([]byte{8, 0, 0, 0, 0, 0, 1, 0}, mac...)
	b = append(b, 2, 0, 0, 0, 0, 1) // from a locally administered address
	kind := uint16(unix.ETH_P_IP)
	if packet[0]>>4 == 6 {
		kind = unix.ETH_P_IPV6
	}
	return append(binary.BigEndian.AppendUint16(b, kind), packet...)
}

// forgedPacket returns an IP packet with a UDP datagram.
func forgedPacket(source, destination string) []byte {
	to := netip.MustParseAddrPort(destination)
	datagram := udpDatagram(4000, to.Port(), []byte("forged\n"))
	if to.Addr().Is6() {
		return ipv6Packet(netip.MustParseAddr(source), to.Addr(), datagram)
	}
	return ipv4Packet(netip.MustParseAddr(source), to.Addr(), datagram)
}

// udpDatagram returns a datagram without checksum, as IPv4 allows (RFC 768).
func udpDatagram(from, to uint16, payload []byte) []byte {
	b := make([]byte, 8, 8+len(payload))
	binary.BigEndian.PutUint16(b[0:], from)
	binary.BigEndian.PutUint16(b[2:], to)
	binary.BigEndian.PutUint16(b[4:], uint16(8+len(payload)))
	return append(b, payload...)
}

func ipv4Packet(source, destination netip.Addr, payload []byte) []byte {
	b := make([]byte, 20, 20+len(payload))
	b[0], b[8], b[9] = 0x45, 64, unix.IPPROTO_UDP
	binary.BigEndian.PutUint16(b[2:], uint16(20+len(payload)))
	copy(b[12:], source.AsSlice())
	copy(b[16:], destination.AsSlice())
	binary.BigEndian.PutUint16(b[10:], checksum(b))
	return append(b, payload...)
}

// checksum returns the checksum of an even number of bytes (RFC 1071).
func checksum(b []byte) uint16 {
	var sum uint32
	for i := 0; i < len(b); i += 2 {
		sum += uint32(binary.BigEndian.Uint16(b[i:]))
	}
	for sum > 0xffff {
		sum = sum&0xffff + sum>>16
	}
	return ^uint16(sum)
}

func ipv6Packet(source, destination netip.Addr, payload []byte) []byte {
	b := make([]byte, 40, 40+len(payload))
	b[0], b[6], b[7] = 0x60, unix.IPPROTO_UDP, 64
	binary.BigEndian.PutUint16(b[4:], uint16(len(payload)))
	copy(b[8:], source.AsSlice())
	copy(b[24:], destination.AsSlice())
	return append(b, payload...)
}

func sendUDP(to string, packet []byte) error { return sendOver("udp4", to, packet) }

// sendTCP ignores errors that mean that the other side closed the connection.
func sendTCP(to string, bytes []byte) error {
	err := sendOver("tcp4", to, bytes)
	if errors.Is(err, unix.ECONNRESET) || errors.Is(err, unix.EPIPE) {
		return nil
	}
	return err
}

func sendOver(network, to string, bytes []byte) error {
	conn, err := net.Dial(network, to)
	if err != nil {
		return err
	}
	defer conn.Close()
	_, err = conn.Write(bytes)
	return err
}

// sendSpoofed sends a tunnel packet with the source address outer.
func sendSpoofed(to, outer string, packet []byte) error {
	target := netip.MustParseAddrPort(to)
	return sendRaw(target.Addr(), ipv4Packet(netip.MustParseAddr(outer), target.Addr(), udpDatagram(target.Port(), target.Port(), packet)))
}

// sendRaw sends a packet that has its own IP header.
func sendRaw(to netip.Addr, packet []byte) error {
	family, target := unix.AF_INET6, unix.Sockaddr(&unix.SockaddrInet6{Addr: to.As16()})
	if to.Is4() {
		family, target = unix.AF_INET, &unix.SockaddrInet4{Addr: to.As4()}
	}
	fd, err := unix.Socket(family, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.IPPROTO_RAW)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	return unix.Sendto(fd, packet, 0, target)
}

package announce

import (
	"crypto/sha256"
	"encoding/binary"
	"net"
	"net/netip"
	"slices"
)

// macSize is the length of an Ethernet address in bytes.
const macSize = 6

// The operations of ARP (RFC 826).
const (
	arpRequest = 1
	arpReply   = 2
)

// arpFrame returns the Ethernet frame of a gratuitous ARP: a broadcast with
// the address as both sender and target. RFC 5227 section 3 prefers requests,
// but some devices only process replies.
func arpFrame(operation uint16, mac net.HardwareAddr, address netip.Addr) []byte {
	const ethernet, ipv4 = 1, 0x0800
	ip := address.AsSlice()
	b := append([]byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff}, mac...)
	b = binary.BigEndian.AppendUint16(b, 0x0806) // EtherType of ARP
	b = binary.BigEndian.AppendUint16(b, ethernet)
	b = binary.BigEndian.AppendUint16(b, ipv4)
	b = append(b, byte(len(mac)), byte(len(ip)))
	b = binary.BigEndian.AppendUint16(b, operation)
	b = append(append(b, mac...), ip...)
	target := make([]byte, len(mac)) // unknown in a request
	if operation == arpReply {
		target = mac
	}
	return append(append(b, target...), ip...)
}

// Offsets in an ARP packet for IPv4 over Ethernet, and its size.
const (
	arpOperation = 6
	arpSenderMAC = 8
	arpSender    = 14
	arpTargetMAC = 18
	arpTarget    = 24
	arpSize      = 28
)

// arpHeader starts an ARP packet for IPv4 over Ethernet.
const arpHeader = "\x00\x01\x08\x00\x06\x04"

// parseProbe parses an ARP probe: a request without a sender address (RFC 5227 section 2.1.1).
func parseProbe(b []byte) (sender net.HardwareAddr, target netip.Addr, ok bool) {
	if len(b) < arpSize || string(b[:arpOperation]) != arpHeader ||
		binary.BigEndian.Uint16(b[arpOperation:]) != arpRequest || binary.BigEndian.Uint32(b[arpSender:]) != 0 {
		return nil, netip.Addr{}, false
	}
	return b[arpSenderMAC:arpSender], netip.AddrFrom4([4]byte(b[arpTarget:])), true
}

// probeReply returns the ARP packet that tells the sender of a probe who has an address.
func probeReply(mac net.HardwareAddr, address netip.Addr, prober net.HardwareAddr) []byte {
	return slices.Concat([]byte(arpHeader), []byte{0, arpReply}, mac, address.AsSlice(), prober, netip.IPv4Unspecified().AsSlice())
}

// clusterMark returns what the nodes of a cluster write into the target MAC address of their probes. Other
// receivers ignore that field (RFC 5227 section 2.1.1).
func clusterMark(cluster string) []byte {
	sum := sha256.Sum256([]byte(cluster))
	return append([]byte{0x02}, sum[:macSize-1]...) // a locally administered address
}

// probe returns the ARP packet with which a node of a cluster asks who has an address.
func probe(mac net.HardwareAddr, address netip.Addr, cluster string) []byte {
	sender := netip.IPv4Unspecified().AsSlice()
	return slices.Concat([]byte(arpHeader), []byte{0, arpRequest}, mac, sender, clusterMark(cluster), address.AsSlice())
}

// parseProbeReply parses the answer to an ARP probe.
func parseProbeReply(b []byte) (_ Conflict, ok bool) {
	if len(b) < arpSize || string(b[:arpOperation]) != arpHeader ||
		binary.BigEndian.Uint16(b[arpOperation:]) != arpReply || binary.BigEndian.Uint32(b[arpTarget:]) != 0 {
		return Conflict{}, false
	}
	return Conflict{Address: netip.AddrFrom4([4]byte(b[arpSender:])), MAC: net.HardwareAddr(b[arpSenderMAC:arpSender]).String()}, true
}

// The types, flags and options of neighbour discovery (RFC 4861 section 4).
const (
	typeSolicitation  = 135
	typeAdvertisement = 136

	flagSolicited = 0x40
	flagOverride  = 0x20

	optionSourceMAC = 1
	optionTargetMAC = 2
)

// Offsets in a neighbour solicitation or advertisement, and the unit in which options state their size.
const (
	ndFlags      = 4
	ndTarget     = 8
	ndOptions    = 24
	ndOptionUnit = 8
)

// solicitation returns a neighbour solicitation without its checksum, and the multicast group to send it to.
func solicitation(mac net.HardwareAddr, address netip.Addr) (message []byte, group [16]byte) {
	group = netip.MustParseAddr("ff02::1:ff00:0").As16()
	copy(group[13:], address.AsSlice()[13:])

	return slices.Concat([]byte{typeSolicitation, 0, 0, 0, 0, 0, 0, 0}, address.AsSlice(), []byte{optionSourceMAC, 1}, mac), group
}

// parseOwnerAdvertisement parses the answer of an address's owner to a solicitation. A proxy, such as another
// node, clears the override flag (RFC 4861 section 7.2.8), and announcements lack the solicited flag.
func parseOwnerAdvertisement(b []byte) (_ Conflict, ok bool) {
	const flags = flagSolicited | flagOverride
	if len(b) < ndOptions || b[0] != typeAdvertisement || b[ndFlags]&flags != flags {
		return Conflict{}, false
	}

	for rest := b[ndOptions:]; len(rest) >= ndOptionUnit; {
		size := int(rest[1]) * ndOptionUnit
		if size == 0 || size > len(rest) {
			break
		}
		if rest[0] == optionTargetMAC {
			return Conflict{Address: netip.AddrFrom16([16]byte(b[ndTarget:])), MAC: net.HardwareAddr(rest[2:][:macSize]).String()}, true
		}
		rest = rest[size:]
	}
	return Conflict{}, false
}

// advertisement returns an unsolicited neighbour advertisement without its
// checksum (RFC 4861 section 4.4). The override flag makes neighbours replace
// their cache entry.
func advertisement(mac net.HardwareAddr, address netip.Addr) []byte {
	b := []byte{typeAdvertisement, 0, 0, 0, flagOverride, 0, 0, 0}
	b = append(b, address.AsSlice()...)
	return append(append(b, optionTargetMAC, 1), mac...)
}

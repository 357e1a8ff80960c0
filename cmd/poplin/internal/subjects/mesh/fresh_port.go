package mesh

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// Fresh ports lie above Linux's default ephemeral ports.
const (
	firstFreshPort = 61000
	freshPorts     = 1<<16 - firstFreshPort
)

// freshPort returns a port that only two nodes use, and only for the attempts of one period. Both compute the same one.
//
// A router with Linux keeps the source port of a new flow, unless another flow is in the way: that of a second node
// behind it, or a handshake that came too early. It then picks a port that no relay sees, and copies it to the
// host's later flows from the same port. A fresh port has no such history, so the peer can predict it.
func freshPort(nodes [2]string, now time.Time, period time.Duration) uint16 {
	sum := sha256.Sum256(fmt.Appendln(nil, min(nodes[0], nodes[1]), max(nodes[0], nodes[1]), now.Truncate(period).Unix()))
	return uint16(firstFreshPort + binary.BigEndian.Uint32(sum[:])%freshPorts)
}

// The messages and attributes of ctnetlink, from linux/netfilter/nfnetlink_conntrack.h.
const (
	conntrackNew    = unix.NFNL_SUBSYS_CTNETLINK << 8
	conntrackDelete = conntrackNew + 2

	ctaTupleOrig, ctaTupleReply, ctaSourceNAT, ctaTimeout = 1, 2, 6, 7
	ctaTupleIP, ctaTupleProto                             = 1, 2
	ctaIPv4Source, ctaIPv4Target                          = 1, 2
	ctaProtoNumber, ctaProtoSource, ctaProtoTarget        = 1, 2, 3
	ctaNATProto, ctaNATFirstPort                          = 3, 1
)

// flow makes the UDP packets from a local port to an IPv4 endpoint leave this host from a public port.
//
// WireGuard has one port for all peers, so a conntrack entry translates it. The entry lives as long as packets use it.
// For the host's firewall, the local port stays that of WireGuard.
type flow struct {
	local, public uint16
	to            netip.AddrPort
}

// mirrorPort opens a flow whose public port has the number of the endpoint's.
func mirrorPort(local uint16, to netip.AddrPort) error {
	err := flow{local: local, public: to.Port(), to: to}.request(conntrackNew, netlink.Create|netlink.Excl)

	// An earlier attempt of this period has made the entry. If a packet has made one without the translation
	// instead, as after a flush, this attempt fails, and the next period has another port.
	if errors.Is(err, unix.EEXIST) {
		return nil
	}
	return err
}

// replace opens the flow in place of an earlier one to its endpoint.
func (f flow) replace() error {
	const attempts = 10 // a packet between the two requests makes an entry without the translation

	for n := 1; ; n++ {
		if err := f.request(conntrackDelete, 0); err != nil && !errors.Is(err, unix.ENOENT) {
			return err
		}
		if f.public == f.local {
			return nil
		}

		if err := f.request(conntrackNew, netlink.Create|netlink.Excl); !errors.Is(err, unix.EEXIST) || n == attempts {
			return err
		}
	}
}

// request sends one message about the flow's entry to the kernel.
func (f flow) request(message netlink.HeaderType, flags netlink.HeaderFlags) error {
	route, err := net.DialUDP("udp4", nil, net.UDPAddrFromAddrPort(f.to)) // sends nothing
	if err != nil {
		return err
	}
	defer route.Close()
	from := netip.AddrPortFrom(route.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap(), f.local)

	entry, err := encodeEntry(from, f.to, f.public)
	if err != nil {
		return err
	}

	conn, err := netlink.Dial(unix.NETLINK_NETFILTER, nil)
	if err != nil {
		return err
	}
	defer conn.Close()

	_, err = conn.Execute(netlink.Message{
		Header: netlink.Header{Type: message, Flags: netlink.Request | netlink.Acknowledge | flags},
		Data:   append([]byte{unix.AF_INET, unix.NFNETLINK_V0, 0, 0}, entry...),
	})
	return err
}

// encodeEntry returns the attributes of the conntrack entry for a flow.
func encodeEntry(from, to netip.AddrPort, public uint16) ([]byte, error) {
	entry := netlink.NewAttributeEncoder()
	entry.ByteOrder = binary.BigEndian

	entry.Nested(ctaTupleOrig, encodeTuple(from, to))
	entry.Nested(ctaTupleReply, encodeTuple(to, from))
	entry.Uint32(ctaTimeout, uint32(punchPeriod.Seconds()))

	entry.Nested(ctaSourceNAT, func(nat *netlink.AttributeEncoder) error {
		nat.Nested(ctaNATProto, func(ports *netlink.AttributeEncoder) error {
			ports.Uint16(ctaNATFirstPort, public)
			return nil
		})
		return nil
	})
	return entry.Encode()
}

// encodeTuple returns a function that writes one direction of a UDP flow.
func encodeTuple(from, to netip.AddrPort) func(*netlink.AttributeEncoder) error {
	return func(tuple *netlink.AttributeEncoder) error {
		tuple.Nested(ctaTupleIP, func(ip *netlink.AttributeEncoder) error {
			ip.Bytes(ctaIPv4Source, from.Addr().AsSlice())
			ip.Bytes(ctaIPv4Target, to.Addr().AsSlice())
			return nil
		})

		tuple.Nested(ctaTupleProto, func(udp *netlink.AttributeEncoder) error {
			udp.Uint8(ctaProtoNumber, unix.IPPROTO_UDP)
			udp.Uint16(ctaProtoSource, from.Port())
			udp.Uint16(ctaProtoTarget, to.Port())
			return nil
		})
		return nil
	}
}

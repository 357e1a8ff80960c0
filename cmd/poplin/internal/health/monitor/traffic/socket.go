package traffic

import (
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"

	"github.com/mdlayher/socket"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
)

// awaitPacket returns errUsed when a packet from or to the ranges passes a link. It fails if the link goes down.
func awaitPacket(ctx context.Context, link string, ranges []netip.Prefix) error {
	conn, err := openSocket(link, ranges)
	if err != nil {
		return fmt.Errorf("link %s: %w", link, err)
	}

	_, _, err = conn.Recvfrom(ctx, make([]byte, 1), 0)
	go conn.Close() // the kernel takes many milliseconds for that

	if err != nil {
		return fmt.Errorf("link %s: %w", link, err)
	}
	return errUsed
}

func openSocket(link string, ranges []netip.Prefix) (*socket.Conn, error) {
	device, err := net.InterfaceByName(link)
	if err != nil {
		return nil, err
	}

	program, err := bpf.Assemble(filter(ranges))
	if err != nil {
		return nil, err
	}

	// Without a protocol, the socket receives nothing until it has its filter and is bound.
	conn, err := socket.Socket(unix.AF_PACKET, unix.SOCK_DGRAM, 0, "traffic", nil)
	if err != nil {
		return nil, err
	}

	allProtocols := binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, unix.ETH_P_ALL))
	if err = conn.SetBPF(program); err == nil {
		err = conn.Bind(&unix.SockaddrLinklayer{Protocol: allProtocols, Ifindex: device.Index})
	}
	if err != nil {
		conn.Close()
		return nil, err
	}
	return conn, nil
}

// header describes the packets of an address family. Its first four fields are offsets.
type header struct {
	protocol, source, destination, payload uint32

	etherType, icmp        uint32
	echoRequest, echoReply uint32
}

// The headers have neither options nor extensions, as those of probes.
var (
	ipv4 = header{
		protocol: 9, source: 12, destination: 16, payload: 20,
		etherType: unix.ETH_P_IP, icmp: unix.IPPROTO_ICMP, echoRequest: 8, echoReply: 0,
	}
	ipv6 = header{
		protocol: 6, source: 8, destination: 24, payload: 40,
		etherType: unix.ETH_P_IPV6, icmp: unix.IPPROTO_ICMPV6, echoRequest: 128, echoReply: 129,
	}
)

// The socket gets one byte of a packet that counts, and nothing of others.
var (
	count  = bpf.RetConstant{Val: 1}
	ignore = bpf.RetConstant{Val: 0}
)

// filter returns the program that finds packets from or to the ranges, except for probes.
func filter(ranges []netip.Prefix) []bpf.Instruction {
	var program []bpf.Instruction

	for _, h := range []header{ipv4, ipv6} {
		family := h.ignoreProbes()
		for _, r := range ranges {
			if r.Addr().Is4() == (h == ipv4) {
				family = append(family, countRange(h.source, r)...)
				family = append(family, countRange(h.destination, r)...)
			}
		}

		program = append(program,
			bpf.LoadExtension{Num: bpf.ExtProto},
			bpf.JumpIf{Cond: bpf.JumpEqual, Val: h.etherType, SkipTrue: 1},
			bpf.Jump{Skip: uint32(len(family))})
		program = append(program, family...)
	}
	return append(program, ignore)
}

// ignoreProbes ignores echo messages whose identifier and sequence number are both zero. The probes of
// all releases are like that, and those of the program ping are not.
func (h header) ignoreProbes() []bpf.Instruction {
	return []bpf.Instruction{
		bpf.LoadAbsolute{Off: h.protocol, Size: 1},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: h.icmp, SkipFalse: 6},
		bpf.LoadAbsolute{Off: h.payload, Size: 1},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: h.echoRequest, SkipTrue: 1},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: h.echoReply, SkipFalse: 3},
		bpf.LoadAbsolute{Off: h.payload + 4, Size: 4},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: 0, SkipFalse: 1},
		ignore,
	}
}

// countRange counts a packet if the address at an offset is in a range.
func countRange(offset uint32, r netip.Prefix) []bpf.Instruction {
	const wordBits, wordLength = 32, 3 // the instructions that compare one word

	address := r.Masked().Addr().AsSlice()
	mask := net.CIDRMask(r.Bits(), r.Addr().BitLen())
	words := (r.Bits() + wordBits - 1) / wordBits

	var out []bpf.Instruction
	for i := range words {
		rest := uint8((words-1-i)*wordLength + 1)
		out = append(out,
			bpf.LoadAbsolute{Off: offset + uint32(4*i), Size: 4},
			bpf.ALUOpConstant{Op: bpf.ALUOpAnd, Val: binary.BigEndian.Uint32(mask[4*i:])},
			bpf.JumpIf{Cond: bpf.JumpEqual, Val: binary.BigEndian.Uint32(address[4*i:]), SkipFalse: rest})
	}
	return append(out, count)
}

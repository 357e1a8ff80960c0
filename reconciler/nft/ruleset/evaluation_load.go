package ruleset

import (
	"encoding/binary"
	"fmt"

	"github.com/poplin-net/poplin/schema"

	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// offset returns the position of a register in evaluation.registers. It is the
// reverse of register.
func offset(register uint32) int {
	if register >= unix.NFT_REG32_00 {
		return int(register-unix.NFT_REG32_00) * 4
	}
	return int(register-unix.NFT_REG_1) * 16
}

// assumedLinkIndex is the assumed index of the incoming link: any but loopback.
// Packets from this host to itself are traced only until they reach the
// loopback link, since their connection's NAT is decided by then.
const assumedLinkIndex = 2

// assumedSourcePort is the assumed source port, from ip_local_port_range.
const assumedSourcePort = 50000

// assumedHopLimit is the default of Linux.
const assumedHopLimit = 64

// load evaluates an expression that writes a register.
func (e *evaluation) load(x expr.Any) error {
	switch x := x.(type) {
	case *expr.Payload:
		return e.loadPayload(x)
	case *expr.Meta:
		switch {
		case x.SourceRegister && x.Key == expr.MetaKeyPRIORITY:
			at := offset(x.Register)
			copy(e.priority[:], e.registers[at:at+len(e.priority)])
		case x.SourceRegister:
			return fmt.Errorf("setting meta key %d is not known", x.Key)
		case x.Key == expr.MetaKeyPRIORITY:
			e.store(x.Register, e.priority[:])
		case x.Key == expr.MetaKeyL4PROTO:
			e.store(x.Register, []byte{byte(e.packet.Protocol)})
		case x.Key == expr.MetaKeySKUID:
			e.storeNumber(x.Register, 0) // assume that root sends the packet
		case x.Key == expr.MetaKeyPKTTYPE:
			e.store(x.Register, []byte{unix.PACKET_HOST})
		case x.Key == expr.MetaKeyIIF:
			e.storeNumber(x.Register, assumedLinkIndex)
		case x.Key == expr.MetaKeyIIFNAME:
			e.store(x.Register, LinkBytes(e.incomingLink()))
		case x.Key == expr.MetaKeyOIFNAME:
			e.store(x.Register, LinkBytes(e.path.Hop.Link))
		default:
			return fmt.Errorf("meta key %d is not known", x.Key)
		}
	case *expr.Ct:
		return e.loadConnection(x)
	case *expr.Fib:
		return e.loadAddressType(x)
	case *expr.Numgen:
		if x.Type != unix.NFT_NG_RANDOM {
			return fmt.Errorf("number generator %d is not known", x.Type)
		}
		e.storeNumber(x.Register, e.random(x.Modulus)+x.Offset)
	case *expr.Hash:
		if x.Type != expr.HashTypeJenkins {
			return fmt.Errorf("hash %d is not known", x.Type)
		}
		at := offset(x.SourceRegister)
		hash := jhash(e.registers[at:at+int(x.Length)], x.Seed)
		e.storeNumber(x.DestRegister, uint32(uint64(hash)*uint64(x.Modulus)>>32)+x.Offset) // reciprocal_scale
	case *expr.Immediate:
		e.store(x.Register, x.Data)
	case *expr.Bitwise:
		e.bitwise(x)
	default:
		return fmt.Errorf("expression %T is not known", x)
	}
	return nil
}

// incomingLink returns the name of the incoming link.
func (e *evaluation) incomingLink() string {
	if e.packet.Link != "" {
		return e.packet.Link
	}
	return e.route(e.original.Source).Link
}

// store writes bytes to registers and pads the last word with zeros.
func (e *evaluation) store(register uint32, b []byte) {
	at := offset(register)
	clear(e.registers[at : at+(len(b)+3)&^3])
	copy(e.registers[at:], b)
	for word := at / 4; word < (at+len(b)+3)/4; word++ {
		e.loaded |= 1 << word
	}
}

func (e *evaluation) storeNumber(register, n uint32) {
	e.store(register, binary.NativeEndian.AppendUint32(nil, n))
}

// loadPayload loads a header field. It supports addresses, the protocol, the
// destination port and the type of an echo request.
func (e *evaluation) loadPayload(x *expr.Payload) error {
	var header []byte
	known := false
	switch x.Base {
	case expr.PayloadBaseNetworkHeader:
		source := map[schema.Family]uint32{schema.IPv4: 12, schema.IPv6: 8}[e.rules.family]
		protocol := map[schema.Family]uint32{schema.IPv4: 9, schema.IPv6: 6}[e.rules.family]
		header = append(make([]byte, source), e.packet.Source.AsSlice()...)
		header = append(header, e.packet.Destination.Addr().AsSlice()...)
		header[protocol] = byte(e.packet.Protocol)
		known = x.Offset >= source || x.Offset == protocol && x.Len == 1
		if e.rules.family == schema.IPv6 && x.Offset == hopLimitOffset && x.Len == 1 {
			header[hopLimitOffset], known = assumedHopLimit, true
		}
	case expr.PayloadBaseTransportHeader:
		header = binary.BigEndian.AppendUint16(header, assumedSourcePort)
		header = binary.BigEndian.AppendUint16(header, e.packet.Destination.Port())
		known = x.Offset+x.Len <= 2 || e.packet.Destination.Port() != 0
		if e.isEchoRequest() {
			header[0], header[1] = map[schema.Family]byte{schema.IPv4: 8, schema.IPv6: 128}[e.rules.family], 0
			known = true
		}
	}
	if !known || int(x.Offset+x.Len) > len(header) {
		return fmt.Errorf("bytes %d to %d of header %d are not known", x.Offset, x.Offset+x.Len-1, x.Base)
	}
	e.store(x.DestRegister, header[x.Offset:x.Offset+x.Len])
	return nil
}

// isEchoRequest reports whether the packet is an ICMP echo request.
func (e *evaluation) isEchoRequest() bool {
	return e.packet.Protocol == unix.IPPROTO_ICMP || e.packet.Protocol == unix.IPPROTO_ICMPV6
}

// loadConnection loads a conntrack field.
func (e *evaluation) loadConnection(x *expr.Ct) error {
	to := e.original.Destination
	switch x.Key {
	case expr.CtKeySTATUS:
		var status uint32
		if e.path.Translated || e.redirected {
			status = 1 << 5 // IPS_DST_NAT of enum ip_conntrack_status
		}
		e.storeNumber(x.Register, status)
		return nil
	case expr.CtKeySTATE:
		e.storeNumber(x.Register, expr.CtStateBitNEW)
		return nil
	case expr.CtKeyDIRECTION:
		e.store(x.Register, []byte{expr.CtDirOriginal})
		return nil
	case expr.CtKeyDSTIP, expr.CtKeyDSTIP6:
		e.store(x.Register, to.Addr().AsSlice())
	case expr.CtKeyPROTODST:
		e.store(x.Register, binary.BigEndian.AppendUint16(nil, to.Port()))
	case expr.CtKeyPROTOCOL:
		e.store(x.Register, []byte{byte(e.original.Protocol)})
	default:
		return fmt.Errorf("connection key %d is not known", x.Key)
	}
	if !x.OptDirection || x.Direction != expr.CtDirOriginal {
		return fmt.Errorf("connection key %d is known of the original direction only", x.Key)
	}
	return nil
}

// loadAddressType loads an address type: local or unicast.
func (e *evaluation) loadAddressType(x *expr.Fib) error {
	if !x.ResultADDRTYPE || x.FlagIIF || x.FlagOIF || x.FlagMARK || x.FlagSADDR == x.FlagDADDR {
		return fmt.Errorf("lookup of routes %+v is not known", *x)
	}
	address := e.packet.Destination.Addr()
	if x.FlagSADDR {
		address = e.packet.Source
	}
	kind := uint32(unix.RTN_UNICAST)
	if e.route(address).Local {
		kind = unix.RTN_LOCAL
	}
	e.storeNumber(x.Register, kind)
	return nil
}

func (e *evaluation) bitwise(x *expr.Bitwise) {
	from, to := offset(x.SourceRegister), offset(x.DestRegister)
	for i := range int(x.Len) {
		e.registers[to+i] = e.registers[from+i]&x.Mask[i] ^ x.Xor[i]
	}
}

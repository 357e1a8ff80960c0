package table

import (
	"encoding/binary"
	"net/netip"
	"slices"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/schema"
)

// field is a part of the key of a set.
type field struct {
	value    ruleset.Value
	datatype nftables.SetDatatype
}

var (
	protocolField   = field{ruleset.Protocol(), nftables.TypeInetProto}
	sourcePortField = field{ruleset.Payload(expr.PayloadBaseTransportHeader, 0, 2), nftables.TypeInetService}
	portField       = field{ruleset.Payload(expr.PayloadBaseTransportHeader, 2, 2), nftables.TypeInetService}
	inLinkField     = field{ruleset.Link(), nftables.TypeIFName}
	outLinkField    = field{ruleset.Value{Words: unix.IFNAMSIZ / 4, Load: ruleset.Meta(expr.MetaKeyOIFNAME).Load}, nftables.TypeIFName}
)

func sourceField(f schema.Family) field      { return field{ruleset.Source(f), addressType(f)} }
func destinationField(f schema.Family) field { return field{ruleset.Destination(f), addressType(f)} }

func addressType(f schema.Family) nftables.SetDatatype {
	if f == schema.IPv6 {
		return nftables.TypeIP6Addr
	}
	return nftables.TypeIPAddr
}

// key concatenates the values of fields. Each takes whole registers of four bytes.
func key(values ...[]byte) []byte {
	var out []byte
	for _, v := range values {
		out = append(out, v...)
		out = append(out, make([]byte, -len(v)&3)...)
	}
	return out
}

func portBytes(port uint16) []byte { return binary.BigEndian.AppendUint16(nil, port) }

func protocolBytes(p schema.Protocol) []byte { return []byte{byte(p)} }

func verdict(kind expr.VerdictKind, chain string) ruleset.Rule {
	return ruleset.Rule{&expr.Verdict{Kind: kind, Chain: chain}}
}

func accept() ruleset.Rule           { return verdict(expr.VerdictAccept, "") }
func jump(chain string) ruleset.Rule { return verdict(expr.VerdictJump, chain) }
func goTo(chain string) ruleset.Rule { return verdict(expr.VerdictGoto, chain) }

func equals(f field, data []byte) ruleset.Rule { return ruleset.Compare(expr.CmpOpEq, f.value, data) }

func portIs(protocol schema.Protocol, port uint16) ruleset.Rule {
	return ruleset.Join(equals(protocolField, protocolBytes(protocol)), equals(portField, portBytes(port)))
}

func protocolIsNot(protocols ...schema.Protocol) ruleset.Rule {
	var out ruleset.Rule
	for _, p := range protocols {
		out = ruleset.Join(out, ruleset.Compare(expr.CmpOpNeq, protocolField.value, protocolBytes(p)))
	}
	return out
}

// portProtocols are those for which schema.Protocol.HasPorts is true, the most frequent first.
var portProtocols = []schema.Protocol{schema.TCP, schema.UDP, schema.SCTP}

func lacksPorts() ruleset.Rule { return protocolIsNot(portProtocols...) }

func familyIs(f schema.Family) ruleset.Rule {
	return ruleset.Compare(expr.CmpOpEq, ruleset.Meta(expr.MetaKeyNFPROTO), []byte{byte(ruleset.KernelFamily(f))})
}

// linkIs matches the incoming link. It matches all links if the pattern is "".
func linkIs(pattern string) ruleset.Rule {
	switch prefix, isPattern := strings.CutSuffix(pattern, "*"); {
	case pattern == "":
		return nil
	case isPattern:
		return equals(inLinkField, []byte(prefix))
	}
	return equals(inLinkField, ruleset.LinkBytes(pattern))
}

func destinationIn(p netip.Prefix) ruleset.Rule {
	family := schema.FamilyOf(p.Addr())
	r := schema.RangeOf(p)
	within := &expr.Range{Op: expr.CmpOpEq, Register: unix.NFT_REG_1, FromData: r.First.AsSlice(), ToData: r.Last.AsSlice()}

	return slices.Concat(familyIs(family), ruleset.Load(ruleset.Destination(family)), ruleset.Rule{within})
}

// destinationIsLocal matches packets for an address of this host or, with expr.CmpOpNeq, all others.
func destinationIsLocal(op expr.CmpOp) ruleset.Rule {
	kind := ruleset.Value{Words: 1, Load: func(r uint32) expr.Any { return &expr.Fib{Register: r, FlagDADDR: true, ResultADDRTYPE: true} }}
	return ruleset.Compare(op, kind, binary.NativeEndian.AppendUint32(nil, unix.RTN_LOCAL))
}

// stateIn matches packets in one of some states of conntrack.
func stateIn(states uint32) ruleset.Rule {
	return masked(conntrack(expr.CtKeySTATE), binary.NativeEndian.AppendUint32(nil, states), expr.CmpOpNeq, make([]byte, 4))
}

// isOriginal matches the packets of the side that has begun a connection.
func isOriginal() ruleset.Rule {
	return ruleset.Compare(expr.CmpOpEq, conntrack(expr.CtKeyDIRECTION), []byte{0})
}

// isNotExpected matches the connections that no helper of conntrack has announced, as it does for the GRE of PPTP.
func isNotExpected() ruleset.Rule {
	const ipsExpected = 1
	return masked(conntrack(expr.CtKeySTATUS), binary.NativeEndian.AppendUint32(nil, ipsExpected), expr.CmpOpEq, make([]byte, 4))
}

// acceptsConnection matches the packet with which a TCP server agrees to a connection.
func acceptsConnection() ruleset.Rule {
	const flagsOffset, synAck = 13, 0x12
	flags := ruleset.Payload(expr.PayloadBaseTransportHeader, flagsOffset, 1)

	return ruleset.Join(equals(protocolField, protocolBytes(schema.TCP)), masked(flags, []byte{synAck}, expr.CmpOpEq, []byte{synAck}))
}

func conntrack(key expr.CtKey) ruleset.Value {
	return ruleset.Value{Words: 1, Load: func(r uint32) expr.Any { return &expr.Ct{Key: key, Register: r} }}
}

// masked compares some bits of a value.
func masked(v ruleset.Value, mask []byte, op expr.CmpOp, data []byte) ruleset.Rule {
	size := uint32(len(mask))

	return ruleset.Rule{
		v.Load(unix.NFT_REG_1),
		&expr.Bitwise{SourceRegister: unix.NFT_REG_1, DestRegister: unix.NFT_REG_1, Len: size, Mask: mask, Xor: make([]byte, size)},
		&expr.Cmp{Op: op, Register: unix.NFT_REG_1, Data: data},
	}
}

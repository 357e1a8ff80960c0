package ruleset

import (
	"encoding/binary"
	"net/netip"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// Rule is the expressions of a rule, in the form that the kernel returns.
type Rule []expr.Any

// Join concatenates parts into one rule.
func Join(parts ...Rule) Rule {
	var out Rule
	for _, p := range parts {
		out = append(out, p...)
	}
	return out
}

// Value is a value that an expression can load into registers.
type Value struct {
	Words int // its length in words of four bytes
	Load  func(register uint32) expr.Any
	clear bool // clear all bits after loading
}

// register returns the register at a word of four bytes. Like the kernel, it
// uses the old name of a 16-byte register where one starts.
func register(word int) uint32 {
	if word%4 == 0 {
		return unix.NFT_REG_1 + uint32(word/4)
	}
	return unix.NFT_REG32_00 + uint32(word)
}

// Load loads values into consecutive registers, starting with the first.
func Load(values ...Value) Rule {
	var out Rule
	word := 0
	for _, v := range values {
		out = append(out, v.Load(register(word)))
		if v.clear {
			zeros := make([]byte, 4*v.Words)
			out = append(out, &expr.Bitwise{SourceRegister: register(word), DestRegister: register(word), Len: uint32(len(zeros)), Mask: zeros, Xor: zeros})
		}
		word += v.Words
	}
	return out
}

// in matches if the set contains the concatenated values.
func in(set object.SetName, values ...Value) Rule {
	return append(Load(values...), &expr.Lookup{SourceRegister: register(0), SetName: string(set)})
}

// notIn matches if the set does not contain the concatenated values.
func notIn(set object.SetName, values ...Value) Rule {
	return append(Load(values...), &expr.Lookup{SourceRegister: register(0), SetName: string(set), Invert: true})
}

// vmap looks up the concatenated values in a verdict map.
func vmap(set object.SetName, values ...Value) Rule {
	return append(Load(values...), &expr.Lookup{SourceRegister: register(0), SetName: string(set), IsDestRegSet: true})
}

// Compare matches if a value is equal (or not equal) to data.
func Compare(op expr.CmpOp, v Value, data []byte) Rule {
	return append(Load(v), &expr.Cmp{Op: op, Register: register(0), Data: data})
}

// cleared returns an address with all bits cleared. This is the wildcard
// address in a form that nft can list.
func cleared(v Value) Value {
	v.clear = true
	return v
}

// Payload is a part of a packet's header.
func Payload(base expr.PayloadBase, offset, length uint32) Value {
	return Value{Words: int(length+3) / 4, Load: func(r uint32) expr.Any {
		return &expr.Payload{DestRegister: r, Base: base, Offset: offset, Len: length}
	}}
}

// Meta is a property of the packet outside its headers.
func Meta(key expr.MetaKey) Value {
	return Value{Words: 1, Load: func(r uint32) expr.Any { return &expr.Meta{Key: key, Register: r} }}
}

// original is a field of the connection's original tuple in conntrack.
func original(key expr.CtKey, words int) Value {
	return Value{Words: words, Load: func(r uint32) expr.Any {
		return &expr.Ct{Key: key, Register: r, OptDirection: true, Direction: expr.CtDirOriginal}
	}}
}

// random is a random number in [offset, offset+modulus), in host byte order.
func random(modulus int, offset uint32) Value {
	return Value{Words: 1, Load: func(r uint32) expr.Any {
		return &expr.Numgen{Register: r, Modulus: uint32(modulus), Type: unix.NFT_NG_RANDOM, Offset: offset}
	}}
}

// number is a constant in host byte order.
func number(n uint32) Value {
	return Value{Words: 1, Load: func(r uint32) expr.Any {
		return &expr.Immediate{Register: r, Data: binary.NativeEndian.AppendUint32(nil, n)}
	}}
}

// Protocol is the packet's layer 4 protocol.
func Protocol() Value { return Meta(expr.MetaKeyL4PROTO) }

// Link is the name of the incoming link.
func Link() Value {
	return Value{Words: unix.IFNAMSIZ / 4, Load: func(r uint32) expr.Any { return &expr.Meta{Key: expr.MetaKeyIIFNAME, Register: r} }}
}

func port() Value { return Payload(expr.PayloadBaseTransportHeader, 2, 2) }

// Source is the packet's source address.
func Source(f schema.Family) Value {
	if f == schema.IPv4 {
		return Payload(expr.PayloadBaseNetworkHeader, 12, 4)
	}
	return Payload(expr.PayloadBaseNetworkHeader, 8, 16)
}

// Destination is the packet's destination address.
func Destination(f schema.Family) Value {
	if f == schema.IPv4 {
		return Payload(expr.PayloadBaseNetworkHeader, 16, 4)
	}
	return Payload(expr.PayloadBaseNetworkHeader, 24, 16)
}

// originalDestination is the destination address of the original tuple. It uses
// the family-specific keys, because nft aborts when it lists the generic one.
func originalDestination(f schema.Family) Value {
	if f == schema.IPv4 {
		return original(expr.CtKeyDSTIP, 1)
	}
	return original(expr.CtKeyDSTIP6, 4)
}

func originalPort() Value { return original(expr.CtKeyPROTODST, 1) }

// ProtocolIs matches packets of a layer 4 protocol.
func ProtocolIs(p uint8) Rule { return Compare(expr.CmpOpEq, Protocol(), []byte{p}) }

// direction selects the source or the destination of a packet.
type direction bool

const (
	toDestination direction = false
	fromSource    direction = true
)

// priority is the packet's; it carries a value from one lookup to the next.
func priority() Value { return Meta(expr.MetaKeyPRIORITY) }

// setPriority sets the packet's priority to the value of the first register.
func setPriority(loads Rule) Rule {
	return append(loads, &expr.Meta{Key: expr.MetaKeyPRIORITY, SourceRegister: true, Register: register(0)})
}

// resetPriority sets the packet's priority to none.
func resetPriority() Rule { return setPriority(Load(number(0))) }

// local matches if the source or destination is (or is not) an address of this
// host.
func local(op expr.CmpOp, end direction) Rule { return addressType(op, end, unix.RTN_LOCAL) }

// addressType matches if the source or destination is (or is not) of an address
// type, which is the type of the route to it.
func addressType(op expr.CmpOp, end direction, is uint32) Rule {
	kind := Value{Words: 1, Load: func(r uint32) expr.Any {
		return &expr.Fib{Register: r, FlagSADDR: end == fromSource, FlagDADDR: end == toDestination, ResultADDRTYPE: true}
	}}
	return Compare(op, kind, binary.NativeEndian.AppendUint32(nil, is))
}

// notLoopback matches destinations other than loopback.
func notLoopback(f schema.Family) Rule {
	if f == schema.IPv6 {
		return Compare(expr.CmpOpNeq, Destination(f), netip.IPv6Loopback().AsSlice())
	}
	// Like nft, compare only the first byte to match 127.0.0.0/8.
	return Compare(expr.CmpOpNeq, Payload(expr.PayloadBaseNetworkHeader, 16, 1), []byte{127})
}

const ipsDstNAT = 1 << 5 // enum ip_conntrack_status

// Translated matches packets of connections with destination NAT.
func Translated() Rule { return connection(expr.CtKeySTATUS, expr.CmpOpNeq, ipsDstNAT) }

// notTranslated matches packets of connections without destination NAT.
func notTranslated() Rule { return connection(expr.CtKeySTATUS, expr.CmpOpEq, ipsDstNAT) }

// untracked matches packets that belong to no connection.
func untracked() Rule {
	return connection(expr.CtKeySTATE, expr.CmpOpNeq, expr.CtStateBitINVALID|expr.CtStateBitUNTRACKED)
}

// connection compares some bits of a field of conntrack with zero.
func connection(key expr.CtKey, op expr.CmpOp, mask uint32) Rule {
	field := Value{Words: 1, Load: func(r uint32) expr.Any { return &expr.Ct{Key: key, Register: r} }}
	return Join(Load(field), compareBits(op, binary.NativeEndian.AppendUint32(nil, mask)))
}

// compareBits compares some bits of the first register with zero.
func compareBits(op expr.CmpOp, mask []byte) Rule {
	zeros := make([]byte, len(mask))
	return Rule{
		&expr.Bitwise{SourceRegister: register(0), DestRegister: register(0), Len: uint32(len(mask)), Mask: mask, Xor: zeros},
		&expr.Cmp{Op: op, Register: register(0), Data: zeros},
	}
}

// notFromHost matches packets from other hosts and pods. Packets from this host
// to itself arrive on lo, which always has index 1.
func notFromHost() Rule {
	return Compare(expr.CmpOpNeq, Meta(expr.MetaKeyIIF), binary.NativeEndian.AppendUint32(nil, 1))
}

// translate looks up an endpoint in a map and sends the connection there.
func translate(f schema.Family, set object.SetName, values ...Value) Rule {
	return Join(loadEndpoint(set, 0, values...), destinationNAT(f, 0))
}

// loadEndpoint looks up the values in a map and loads the result, an address
// and a port, into the registers from word on. It does not match if there is no
// such element.
func loadEndpoint(set object.SetName, word int, values ...Value) Rule {
	return append(Load(values...),
		&expr.Lookup{SourceRegister: register(0), SetName: string(set), IsDestRegSet: true, DestRegister: register(word)})
}

// destinationNAT translates the destination to the address and port in the
// registers from word on.
func destinationNAT(f schema.Family, word int) Rule {
	port := word + addressLength(f)/4
	return Rule{&expr.NAT{Type: expr.NATTypeDestNAT, Family: uint32(KernelFamily(f)), RegAddrMin: register(word), RegAddrMax: register(word),
		RegProtoMin: register(port), RegProtoMax: register(port), Specified: true}}
}

// sourceNAT looks up an address in a map and translates the source to it and a
// random port.
func sourceNAT(f schema.Family, set object.SetName, values ...Value) Rule {
	return append(loadEndpoint(set, 0, values...),
		&expr.NAT{Type: expr.NATTypeSourceNAT, Family: uint32(KernelFamily(f)), RegAddrMin: register(0), RegAddrMax: register(0), FullyRandom: true})
}

// updateSet adds an element to a dynamic set or renews its timeout. If the set
// is full and does not contain the element, the rule does not match.
func updateSet(set object.SetName, timeout time.Duration, values ...Value) Rule {
	return append(Load(values...),
		&expr.Dynset{SrcRegKey: register(0), SetName: string(set), Operation: unix.NFT_DYNSET_OP_UPDATE, Timeout: timeout})
}

// masquerade translates the source to this host's address and a random port.
// Without fully-random, sequential port allocation collides under load.
func masquerade() Rule { return Rule{&expr.Masq{FullyRandom: true}} }

func jump(chain string) Rule  { return Rule{&expr.Verdict{Kind: expr.VerdictJump, Chain: chain}} }
func goTo(chain string) Rule  { return Rule{&expr.Verdict{Kind: expr.VerdictGoto, Chain: chain}} }
func leave() Rule             { return Rule{&expr.Verdict{Kind: expr.VerdictReturn}} }
func drop() Rule              { return Rule{&expr.Verdict{Kind: expr.VerdictDrop}} }
func redirect() Rule          { return Rule{&expr.Redir{}} }
func reject(t, c uint32) Rule { return Rule{&expr.Reject{Type: t, Code: uint8(c)}} }

// echoRequest matches ICMP echo requests.
func echoRequest(f schema.Family) Rule {
	number, kind := uint8(unix.IPPROTO_ICMP), byte(8)
	if f == schema.IPv6 {
		number, kind = unix.IPPROTO_ICMPV6, 128
	}
	return Join(ProtocolIs(number), Compare(expr.CmpOpEq, Payload(expr.PayloadBaseTransportHeader, 0, 1), []byte{kind}))
}

// Hook is the type, hook and priority of a base chain.
type Hook struct {
	Kind     nftables.ChainType
	Number   *nftables.ChainHook
	Priority *nftables.ChainPriority
}

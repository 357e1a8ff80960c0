package ruleset

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// text formats a rule as nft 1.0.6 lists it.
func (r *Table) text(list Rule) string {
	p := ruleWriter{family: r.family, sets: r.sets}
	for _, x := range list {
		p.expression(x)
	}
	return strings.Join(p.words, " ")
}

// ruleWriter formats a rule. Its registers hold the text of each value.
type ruleWriter struct {
	family    schema.Family
	sets      map[object.SetName]*setIndex
	registers [registerBytes / 4]string
	words     []string
	// protocol is a pending protocol match. nft omits it if the next expression
	// implies it.
	protocol string
}

func (p *ruleWriter) write(format string, args ...any) {
	if p.protocol != "" {
		p.words = append(p.words, p.protocol)
		p.protocol = ""
	}
	p.words = append(p.words, fmt.Sprintf(format, args...))
}

func (p *ruleWriter) expression(x expr.Any) {
	switch x := x.(type) {
	case *expr.Lookup:
		p.lookup(x)
	case *expr.Cmp:
		p.compare(p.registers[offset(x.Register)/4], x)
	case *expr.Dynset:
		p.dynset(x)
	case *expr.NAT:
		if x.Type == expr.NATTypeSourceNAT {
			p.write("snat to %s fully-random", p.registers[offset(x.RegAddrMin)/4])
			return
		}
		p.write("dnat %s to %s", p.family.NFT(), p.registers[offset(x.RegAddrMin)/4])
	case *expr.Masq:
		p.write("masquerade fully-random")
	case *expr.Redir:
		p.write("redirect")
	case *expr.Counter:
		p.write("counter packets %d bytes %d", x.Packets, x.Bytes)
	case *expr.Reject:
		if x.Type == unix.NFT_REJECT_TCP_RST {
			p.protocol = ""
			p.write("reject with tcp reset")
			return
		}
		p.write("reject")
	case *expr.Verdict:
		p.write("%s", verdictText(x))
	default:
		p.load(x)
	}
}

func verdictText(x *expr.Verdict) string {
	switch x.Kind {
	case expr.VerdictJump:
		return "jump " + x.Chain
	case expr.VerdictGoto:
		return "goto " + x.Chain
	case expr.VerdictReturn:
		return "return"
	case expr.VerdictAccept:
		return "accept"
	case expr.VerdictDrop:
		return "drop"
	}
	return fmt.Sprint("verdict ", x.Kind)
}

// key returns the text of a set's key in registers.
func (p *ruleWriter) key(set string, register uint32) string {
	var parts []string
	at := offset(register) / 4
	for _, part := range p.sets[object.SetName(set)].layout.Key {
		parts = append(parts, p.registers[at])
		at += part.width(p.family) / 4
	}
	return strings.Join(parts, " . ")
}

func (p *ruleWriter) lookup(x *expr.Lookup) {
	key := p.key(x.SetName, x.SourceRegister)
	switch {
	case x.Invert:
		p.write("%s != @%s", key, x.SetName)
	case !x.IsDestRegSet && strings.Contains(key, " & ") && !strings.Contains(key, " . "):
		p.write("%s == @%s", key, x.SetName)
	case !x.IsDestRegSet:
		p.write("%s @%s", key, x.SetName)
	case p.sets[object.SetName(x.SetName)].layout.Verdict():
		p.write("%s vmap @%s", key, x.SetName)
	default:
		p.registers[offset(x.DestRegister)/4] = fmt.Sprintf("%s map @%s", key, x.SetName)
	}
}

func (p *ruleWriter) dynset(x *expr.Dynset) {
	verb := map[uint32]string{unix.NFT_DYNSET_OP_ADD: "add", unix.NFT_DYNSET_OP_UPDATE: "update"}[x.Operation]
	text := p.key(x.SetName, x.SrcRegKey)
	if layout := p.sets[object.SetName(x.SetName)].layout; layout.Name.IsPolicy() {
		// A match of the protocol becomes a part of the port's name.
		text = strings.NewReplacer("th dport", strings.TrimPrefix(p.protocol, "meta l4proto ")+" dport", "0x00000000", "0").Replace(text)
		p.protocol = ""
	}
	if x.Timeout > 0 {
		text += " timeout " + duration(x.Timeout)
	}
	p.write("%s @%s { %s }", verb, x.SetName, text)
}

// duration formats whole seconds as nft does, without units that are zero.
func duration(d time.Duration) string {
	var out strings.Builder
	for _, unit := range []struct {
		is   time.Duration
		name string
	}{{24 * time.Hour, "d"}, {time.Hour, "h"}, {time.Minute, "m"}, {time.Second, "s"}} {
		if n := d / unit.is; n > 0 {
			fmt.Fprint(&out, int(n), unit.name)
			d -= n * unit.is
		}
	}
	return out.String()
}

func (p *ruleWriter) compare(what string, x *expr.Cmp) {
	text := fmt.Sprintf("%#x", x.Data)
	switch {
	case strings.HasPrefix(what, "ct stat"):
		// nft omits the comparison with 0.
		p.write("%s", map[expr.CmpOp]string{expr.CmpOpNeq: what, expr.CmpOpEq: strings.Replace(what, " dnat", " ! dnat", 1)}[x.Op])
		return
	case what == "meta l4proto" && x.Op == expr.CmpOpNeq:
		text = schema.Protocol(x.Data[0]).NFT()
	case what == "meta l4proto":
		p.protocol = what + " " + schema.Protocol(x.Data[0]).NFT()
		return
	case strings.HasSuffix(what, " type") && strings.HasPrefix(what, "icmp"):
		p.protocol = ""
		names := map[byte]string{neighborSolicitation: "nd-neighbor-solicit", neighborAdvertisement: "nd-neighbor-advert"}
		text = cmp.Or(names[x.Data[0]], "echo-request")
	case strings.HasPrefix(what, "fib "):
		text = map[uint32]string{unix.RTN_LOCAL: "local", unix.RTN_UNICAST: "unicast"}[binary.NativeEndian.Uint32(x.Data)]
	case what == "iif": // the skeleton compares iif with lo only
		text = `"lo"`
	case what == "meta pkttype": // the skeleton compares it with packets for this host only
		text = "host"
	case what == "meta skuid": // the skeleton compares it with root only
		text = "0"
	case what == "oifname" || what == "iifname":
		text = fmt.Sprintf("%q", unix.ByteSliceToString(x.Data))
	case what == "ip6 hoplimit":
		text = fmt.Sprint(x.Data[0])
	case what == "th sport" || what == "th dport":
		text = fmt.Sprint(binary.BigEndian.Uint16(x.Data))
	case len(x.Data) == 1:
		text = fmt.Sprintf("%d.0.0.0/8", x.Data[0])
	case len(x.Data) == addressLength(p.family):
		a, _ := netip.AddrFromSlice(x.Data)
		text = a.String()
	}
	p.write("%s %s%s", what, map[expr.CmpOp]string{expr.CmpOpNeq: "!= ", expr.CmpOpGte: ">= "}[x.Op], text)
}

func (p *ruleWriter) load(x expr.Any) {
	switch x := x.(type) {
	case *expr.Payload:
		p.registers[offset(x.DestRegister)/4] = p.payload(x)
	case *expr.Meta:
		if x.SourceRegister { // the rules set no other key
			p.write("meta priority set %s", strings.Replace(p.registers[offset(x.Register)/4], "0x00000000", "none", 1))
			return
		}
		p.registers[offset(x.Register)/4] = map[expr.MetaKey]string{expr.MetaKeyPRIORITY: "meta priority",
			expr.MetaKeyL4PROTO: "meta l4proto", expr.MetaKeySKUID: "meta skuid", expr.MetaKeyIIF: "iif", expr.MetaKeyIIFNAME: "iifname",
			expr.MetaKeyPKTTYPE: "meta pkttype", expr.MetaKeyOIFNAME: "oifname"}[x.Key]
	case *expr.Ct:
		p.registers[offset(x.Register)/4] = map[expr.CtKey]string{expr.CtKeySTATUS: "ct status dnat", expr.CtKeySTATE: "ct state",
			expr.CtKeyDSTIP: "ct original ip daddr", expr.CtKeyDSTIP6: "ct original ip6 daddr",
			expr.CtKeyPROTODST: "ct original proto-dst", expr.CtKeyPROTOCOL: "ct original protocol"}[x.Key]
	case *expr.Fib:
		end := "daddr"
		if x.FlagSADDR {
			end = "saddr"
		}
		p.registers[offset(x.Register)/4] = "fib " + end + " type"
	case *expr.Numgen:
		p.registers[offset(x.Register)/4] = fmt.Sprintf("numgen random mod %d", x.Modulus) + offsetText(x.Offset)
	case *expr.Hash:
		p.registers[offset(x.DestRegister)/4] = fmt.Sprintf("jhash %s mod %d seed %#x", p.registers[offset(x.SourceRegister)/4], x.Modulus, x.Seed) + offsetText(x.Offset)
	case *expr.Immediate:
		p.registers[offset(x.Register)/4] = fmt.Sprintf("0x%08x", binary.NativeEndian.Uint32(x.Data))
	case *expr.Bitwise:
		if field := &p.registers[offset(x.DestRegister)/4]; *field == "ct state" {
			*field += " " + stateNames(binary.NativeEndian.Uint32(x.Mask))
		}
		// The text of ct status has the bit that the rules look at.
		if a, _ := netip.AddrFromSlice(x.Mask); a.IsUnspecified() {
			p.registers[offset(x.DestRegister)/4] += " & " + a.String()
		}
	}
}

// stateNames returns the names of the states of conntrack in a mask.
func stateNames(mask uint32) string {
	var names []string
	for bit, name := range []string{0: "invalid", "established", "related", "new", 6: "untracked"} {
		if mask&(1<<bit) != 0 {
			names = append(names, name)
		}
	}
	return strings.Join(names, ",")
}

func offsetText(n uint32) string {
	if n == 0 {
		return ""
	}
	return fmt.Sprintf(" offset %d", n)
}

// payload returns nft's name of a header field.
func (p *ruleWriter) payload(x *expr.Payload) string {
	switch {
	case x.Base == expr.PayloadBaseTransportHeader && x.Len == 1:
		return map[schema.Family]string{schema.IPv4: "icmp type", schema.IPv6: "icmpv6 type"}[p.family]
	case x.Base == expr.PayloadBaseTransportHeader && x.Offset == 0:
		return "th sport"
	case x.Base == expr.PayloadBaseTransportHeader:
		return "th dport"
	case x.Offset == hopLimitOffset:
		return "ip6 hoplimit"
	case x.Offset == 12 || x.Offset == 8:
		return p.family.NFT() + " saddr"
	}
	return p.family.NFT() + " daddr"
}

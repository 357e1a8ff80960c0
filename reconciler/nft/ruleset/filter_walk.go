package ruleset

import (
	"bytes"
	"encoding/binary"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/xt"
	"golang.org/x/sys/unix"
)

// Filtered is another program's base chain that drops a packet or may drop it.
type Filtered struct {
	Family, Table, Chain string
	Hook                 string // prerouting, input, forward, output, postrouting
	// Certain is false if dropping depends on something unknown, such as a
	// packet mark.
	Certain bool
	// IsEarly says that the chain runs before the destination is translated. Only TraceFilter sets it.
	IsEarly bool
	// Cause is "policy drop", or "chain NAME" for a rule in that chain.
	Cause string
	// Visited lists the chains that the packet reaches.
	Visited []string
}

// ForeignRules reads the rules and sets of other programs.
type ForeignRules interface {
	Rules(table *nftables.Table, chain string) ([]*nftables.Rule, error)
	Set(table *nftables.Table, name string) (*nftables.Set, error)
	// Find looks up a key in a set or, if verdicts is set, in a verdict map.
	Find(set *nftables.Set, key []byte, verdicts bool) (found bool, verdict *expr.Verdict, err error)
}

// EvaluateFilter evaluates another program's base chain on the hook input or
// forward, or on prerouting before connection tracking, for a packet on path. It
// reports whether the chain may drop the packet.
func EvaluateFilter(foreign ForeignRules, base *nftables.Chain, p Packet, path Path) (out Filtered, drop bool) {
	hook := *nftables.ChainHookForward
	if path.Hop.Local {
		hook = *nftables.ChainHookInput
	}

	// The destination of a packet with AnySource is not known before its translation.
	isRaw := *base.Hooknum == *nftables.ChainHookPrerouting && *base.Priority < *nftables.ChainPriorityConntrack && !p.AnySource
	if isRaw {
		hook = *nftables.ChainHookPrerouting
		path = Path{Destination: p.Destination, Translated: path.Translated, Hop: Hop{Local: path.Hop.Local}}
	}

	if *base.Hooknum != hook {
		return out, false
	}
	walk := newFilterWalk(foreign, base.Table, p, path)
	walk.isRaw = isRaw
	out, exit := walk.base(base)
	out.Certain = exit == drops
	return out, exit&drops != 0
}

// base evaluates a base chain with its policy. A table of another family accepts the packet.
func (w *filterWalk) base(base *nftables.Chain) (Filtered, exits) {
	own := w.rules.family
	name, known := map[nftables.TableFamily]string{KernelFamily(own): own.NFT(), nftables.TableFamilyINet: "inet"}[base.Table.Family]
	if !known {
		return Filtered{}, accepts
	}

	exit := w.chain(base.Name, 0)
	if exit&returns != 0 && *base.Policy == nftables.ChainPolicyDrop {
		exit, w.cause = exit&^returns|drops, "policy drop"
	}
	return Filtered{Family: name, Table: base.Table.Name, Chain: base.Name, Hook: hookNames[*base.Hooknum],
		Cause: w.cause, Visited: slices.Sorted(maps.Keys(w.exits))}, exit
}

// exits is the set of possible results of a rule or a chain. It has more than
// one member if a rule depends on something unknown.
type exits uint8

const (
	accepts    exits = 1 << iota
	drops            // or rejects
	returns          // to the calling chain or, from a base chain, to its policy
	continues        // to the next rule
	translates       // only in chains of the type nat
	anyExit    = accepts | drops | returns | continues
)

// Verdicts that only filterWalk uses.
const (
	verdictMaybe     verdict = verdictReturn + 1 + iota // the rule may match or not
	verdictUnknown                                      // the rule's verdict is unknown, too
	verdictTranslate                                    // the rule translates an address
)

// filterWalk evaluates another program's base chain for a packet.
type filterWalk struct {
	evaluation
	foreign ForeignRules
	table   *nftables.Table
	exits   map[string]exits // by chain
	cause   string           // the last rule or policy that dropped the packet
	isRaw   bool             // the chain runs before connection tracking and routing

	isNAT   bool             // the chain has the type nat
	targets []netip.AddrPort // of the translations that the packet may reach
}

func newFilterWalk(foreign ForeignRules, t *nftables.Table, p Packet, path Path) *filterWalk {
	e := evaluation{rules: &Table{family: schema.FamilyOf(p.Source)}, packet: p, original: p, path: path}
	e.packet.Destination = path.Destination
	e.route = func(a netip.Addr) Hop { return Hop{Local: path.Hop.Local && a == path.Destination.Addr()} }
	return &filterWalk{evaluation: e, foreign: foreign, table: t, exits: map[string]exits{}}
}

func (w *filterWalk) chain(name string, depth int) exits {
	if exit, ok := w.exits[name]; ok {
		return exit
	}
	rules, err := w.foreign.Rules(w.table, name)
	if err != nil || depth > maxJumpDepth {
		return anyExit &^ continues
	}
	exit := continues
	for _, r := range rules {
		if exit = exit&^continues | w.rule(name, r, depth); exit&continues == 0 {
			break
		}
	}
	if exit&continues != 0 {
		exit = exit&^continues | returns
	}
	w.exits[name] = exit
	return exit
}

func (w *filterWalk) rule(chain string, r *nftables.Rule, depth int) exits {
	w.loaded = 0
	var exit exits
	for _, x := range r.Exprs {
		switch result := w.evaluate(x); result.verdict {
		case verdictNoMatch:
			return continues
		case verdictMaybe:
			exit = continues
		case verdictUnknown:
			if w.isNAT {
				return anyExit | translates
			}
			return anyExit
		case verdictTranslate:
			return exit | translates
		case verdictAccept:
			return exit | accepts
		case verdictDrop:
			w.cause = "chain " + chain
			return exit | drops
		case verdictReturn:
			return exit | returns
		case verdictChain:
			chainExits := w.chain(result.chain, depth+1)
			if result.isJump && chainExits&returns != 0 {
				chainExits = chainExits&^returns | continues
			}
			return exit | chainExits
		}
	}
	return continues
}

// evaluate evaluates one expression.
func (w *filterWalk) evaluate(x expr.Any) effect {
	if to, isTranslation := w.translation(x); isTranslation {
		w.targets = append(w.targets, to)
		return effect{verdict: verdictTranslate}
	}

	switch x := x.(type) {
	case *expr.Verdict, *expr.Reject:
		if result, err := w.expression(x); err == nil {
			return result
		}
	case *expr.Target:
		switch x.Name {
		case "REJECT":
			return effect{verdict: verdictDrop}
		case "LOG", "NFLOG", "MARK", "TCPMSS", "CT", "NOTRACK", "TRACE":
			return effect{}
		}
	case *expr.Lookup:
		return w.lookup(x)
	case *expr.Match:
		return matched(w.match(x))
	case *expr.Cmp:
		return matched(w.compare(x).verdict == verdictContinue, w.isKnown(x.Register, len(x.Data)))
	case *expr.Range:
		value := w.registers[offset(x.Register):][:len(x.ToData)]
		inside := bytes.Compare(x.FromData, value) <= 0 && bytes.Compare(value, x.ToData) <= 0
		return matched(inside == (x.Op == expr.CmpOpEq), w.isKnown(x.Register, len(x.ToData)))
	case *expr.Payload, *expr.Meta, *expr.Ct, *expr.Fib, *expr.Immediate, *expr.Bitwise, *expr.Exthdr:
		if !w.load(x) {
			w.loaded = 0
		}
		return effect{}
	case *expr.Objref:
		return matched(true, x.Type == int(nftables.ObjTypeCounter))
	case *expr.Limit, *expr.Quota, *expr.Connlimit, *expr.Dynset:
		return effect{verdict: verdictMaybe}
	case *expr.Counter, *expr.Log, *expr.Notrack, *expr.FlowOffload:
		return effect{}
	}
	return effect{verdict: verdictUnknown}
}

func matched(matches, known bool) effect {
	switch {
	case !known:
		return effect{verdict: verdictMaybe}
	case !matches:
		return effect{verdict: verdictNoMatch}
	}
	return effect{}
}

// load evaluates an expression that writes a register, and reports whether the
// value is known. Expressions that change the packet or its connection have no
// effect, since marks and the like are unknown anyway.
func (w *filterWalk) load(x expr.Any) bool {
	if w.isTooEarly(x) {
		return false
	}

	switch x := x.(type) {
	case *expr.Meta:
		return x.SourceRegister || w.loadMeta(x)
	case *expr.Ct:
		if x.Key == expr.CtKeySTATE {
			w.storeNumber(x.Register, stateNew)
		}
		return x.SourceRegister || x.Key == expr.CtKeySTATE || !w.variesInConnection(x) && w.loadConnection(x) == nil
	case *expr.Payload:
		return x.OperationType == expr.PayloadWrite || !w.variesInHeader(x) && w.loadPayload(x) == nil
	case *expr.Bitwise: // shifts have no mask
		return len(x.Mask) == int(x.Len) && w.isKnown(x.SourceRegister, len(x.Mask)) && w.evaluation.load(x) == nil
	case *expr.Fib, *expr.Immediate:
		return w.evaluation.load(x) == nil
	}
	return false
}

// isTooEarly reports whether an expression needs the packet's connection, or the route to a destination
// that is translated later.
func (w *filterWalk) isTooEarly(x any) bool {
	switch x.(type) {
	case *expr.Ct, *xt.ConntrackMtinfo3:
		return w.isRaw
	case *expr.Fib, *xt.AddrTypeV1:
		return w.isRaw && w.path.Translated
	}
	return false
}

// variesInHeader reports whether a field differs among the packets that this one stands for.
func (w *filterWalk) variesInHeader(x *expr.Payload) bool {
	source, size := uint32(12), uint32(4)
	if w.rules.family == schema.IPv6 {
		source, size = 8, 16
	}

	overlaps := func(at uint32) bool {
		return x.Base == expr.PayloadBaseNetworkHeader && x.Offset < at+size && at < x.Offset+x.Len
	}
	return w.packet.AnySource && overlaps(source) || w.packet.AnyDestination && overlaps(source+size)
}

// variesInConnection is variesInHeader for the fields of connection tracking.
func (w *filterWalk) variesInConnection(x *expr.Ct) bool {
	return (w.packet.AnySource || w.packet.AnyDestination) && x.Key != expr.CtKeySTATUS
}

func (w *filterWalk) loadMeta(x *expr.Meta) bool {
	link := w.packet.Link
	switch x.Key {
	case expr.MetaKeyOIF, expr.MetaKeyOIFNAME:
		link = w.path.Hop.Link
	}
	switch x.Key {
	case expr.MetaKeyIIFNAME, expr.MetaKeyOIFNAME:
		w.store(x.Register, LinkBytes(link))
	case expr.MetaKeyIIF, expr.MetaKeyOIF:
		found, err := net.InterfaceByName(link)
		if err != nil {
			return false
		}
		w.storeNumber(x.Register, uint32(found.Index))
	case expr.MetaKeyNFPROTO:
		w.store(x.Register, []byte{byte(KernelFamily(w.rules.family))})
	case expr.MetaKeyPROTOCOL:
		protocol := map[schema.Family]uint16{schema.IPv4: unix.ETH_P_IP, schema.IPv6: unix.ETH_P_IPV6}[w.rules.family]
		w.store(x.Register, binary.BigEndian.AppendUint16(nil, protocol))
	case expr.MetaKeyL4PROTO:
		return w.evaluation.load(x) == nil
	default:
		return false
	}
	return true
}

// lookup looks up a key from registers in a set or map.
func (w *filterWalk) lookup(x *expr.Lookup) effect {
	verdicts := x.IsDestRegSet && x.DestRegister == unix.NFT_REG_VERDICT
	set, err := w.foreign.Set(w.table, x.SetName)
	if err != nil || !w.isKnown(x.SourceRegister, int(set.KeyType.Bytes)) {
		return effect{verdict: map[bool]verdict{true: verdictUnknown, false: verdictMaybe}[verdicts]}
	}
	found, target, err := w.foreign.Find(set, w.registers[offset(x.SourceRegister):][:set.KeyType.Bytes], verdicts)
	switch {
	case err != nil:
		return effect{verdict: verdictUnknown}
	case found == x.Invert:
		return effect{verdict: verdictNoMatch}
	case verdicts:
		return w.evaluate(target)
	}
	if x.IsDestRegSet {
		w.loaded = 0 // the map's value is treated as unknown
	}
	return effect{}
}

// stateNew is the conntrack state NEW, both in nftables and in the iptables
// match conntrack.
const stateNew = 1 << 3

// match evaluates an iptables match that has no nftables expression.
func (w *filterWalk) match(x *expr.Match) (matches, known bool) {
	if w.isTooEarly(x.Info) {
		return false, false
	}

	switch info := x.Info.(type) {
	case *xt.Comment:
		return true, true
	case *xt.ConntrackMtinfo3:
		const state, alias = uint16(xt.ConntrackState), uint16(xt.ConntrackStateAlias)
		const stateDNAT = 1 << 7
		is := info.StateMask&stateNew != 0 || info.StateMask&stateDNAT != 0 && w.path.Translated
		return is == (info.InvertFlags&state == 0), info.MatchFlags&^alias == state
	case *xt.AddrTypeV1:
		is := map[bool]xt.AddrTypeFlags{true: xt.AddrTypeLocal, false: xt.AddrTypeUnicast}[w.path.Hop.Local]
		return info.Dest&uint16(is) != 0, info.Source == 0 && info.Flags == 0
	case *xt.Tcp: // iptables before 1.8.8
		return w.matchPorts(info.SrcPorts, info.DstPorts, info.Option|info.FlagsMask|uint8(info.InvFlags))
	case *xt.Udp:
		return w.matchPorts(info.SrcPorts, info.DstPorts, uint8(info.InvFlags))
	}
	// The packet has no routing header. If it is ICMP, it is an echo request.
	return false, x.Name == "rt" || strings.HasPrefix(x.Name, "icmp") && !w.isEchoRequest()
}

// matchPorts compares port ranges. If there are other conditions, the result is
// unknown.
func (w *filterWalk) matchPorts(from, to [2]uint16, otherFlags uint8) (matches, known bool) {
	port := w.packet.Destination.Port()
	inside := from[0] <= assumedSourcePort && assumedSourcePort <= from[1] && to[0] <= port && port <= to[1]
	return inside, otherFlags == 0 && port != 0
}

// isKnown reports whether n bytes, starting at a register, have known values.
func (w *filterWalk) isKnown(register uint32, n int) bool {
	for word := offset(register) / 4; n > 0; word, n = word+1, n-4 {
		if w.loaded&(1<<word) == 0 {
			return false
		}
	}
	return true
}

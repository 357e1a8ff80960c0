package ruleset

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"net/netip"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler/object"
)

// registerBytes is the size of all registers.
const registerBytes = 64

// maxJumpDepth is the maximum depth of jumps: NFT_JUMP_STACK_SIZE.
const maxJumpDepth = 16

// evaluation evaluates the rules for one packet. It follows
// net/netfilter/nf_tables_core.c and nft_*.c of the kernel (Linux 6.18).
type evaluation struct {
	rules  *Table
	route  func(netip.Addr) Hop
	random func(modulus uint32) uint32

	original Packet
	packet   Packet // after the changes so far
	path     Path
	hook     string
	// redirected packets go to this host instead of their destination.
	redirected bool
	priority   [4]byte // the packet's, as it is in a register

	// State of the current rule.
	registers [registerBytes]byte
	loaded    uint16 // bit mask of the words with known values, for filterWalk
	step      Step
}

// verdict is the result of an expression, a rule or a chain.
type verdict uint8

const (
	verdictContinue verdict = iota // continue with the next expression, rule or chain
	verdictNoMatch                 // the rule does not match
	verdictAccept                  // skip the rest of this base chain
	verdictDrop                    // the packet is dropped or rejected; see path.Outcome
	verdictChain                   // jump or goto
	verdictReturn                  // return
)

// effect is the result of an expression, except for changes to registers.
type effect struct {
	verdict verdict
	chain   string // the target of verdictChain
	isJump  bool   // verdictChain is a jump, not a goto
	text    string // for Step.Verdict
	decides bool   // for Step.Decides
}

// run evaluates all hooks on the packet's path.
func (e *evaluation) run() (Path, error) {
	firstHook := nftables.ChainHookPrerouting
	if e.packet.Sent {
		firstHook = nftables.ChainHookOutput
		if e.path.Hop = e.route(e.packet.Destination.Addr()); e.path.Hop.Refused != "" {
			return e.finish(Unrouted), nil
		}
	}
	if dropped, err := e.runHook(firstHook); dropped || err != nil {
		return e.path, err
	}
	return e.runAfterTranslation()
}

// runAfterTranslation routes the packet, and evaluates the remaining hooks.
func (e *evaluation) runAfterTranslation() (Path, error) {
	e.path.Hop = Hop{Local: true}
	if !e.redirected {
		e.path.Hop = e.route(e.packet.Destination.Addr())
	}
	if e.path.Hop.Refused != "" {
		return e.finish(Unrouted), nil
	}
	var hooks []*nftables.ChainHook
	switch {
	case e.packet.Sent: // local packets leave through the loopback link
		hooks = append(hooks, nftables.ChainHookPostrouting)
	case e.path.Hop.Local:
		hooks = append(hooks, nftables.ChainHookInput)
	default:
		hooks = append(hooks, nftables.ChainHookForward, nftables.ChainHookPostrouting)
	}
	for _, hook := range hooks {
		if dropped, err := e.runHook(hook); dropped || err != nil {
			return e.path, err
		}
	}
	if e.path.Hop.Local {
		return e.finish(Delivered), nil
	}
	return e.finish(Forwarded), nil
}

// finish completes the result with the outcome and the packet's addresses.
func (e *evaluation) finish(o Outcome) Path {
	e.path.Outcome, e.path.Source, e.path.Destination = o, e.packet.Source, e.packet.Destination
	return e.path
}

var hookNames = [...]string{unix.NF_INET_PRE_ROUTING: "prerouting", unix.NF_INET_LOCAL_IN: "input", unix.NF_INET_FORWARD: "forward",
	unix.NF_INET_LOCAL_OUT: "output", unix.NF_INET_POST_ROUTING: "postrouting"}

// runHook evaluates a hook's base chains. gone means dropped or rejected.
func (e *evaluation) runHook(number *nftables.ChainHook) (dropped bool, err error) {
	e.hook = hookNames[*number]
	for _, c := range e.rules.baseChains(*number) {
		// The kernel runs all chains of the type nat at one priority, until one translates the packet.
		if c.Hook.Kind == nftables.ChainTypeNAT && e.hook == e.rules.foreign.Hook {
			if e.translateForeign(*c.Hook.Priority); e.path.Foreign {
				continue
			}
		} else if *c.Hook.Priority > *nftables.ChainPriorityNATDest {
			e.translateForeign(math.MaxInt32)
		}

		v, err := e.runChain(c.Name, 0)
		if err != nil || v == verdictDrop {
			return true, err
		}
	}
	e.translateForeign(math.MaxInt32)
	return false, nil
}

// runChain evaluates a chain and those that it jumps or goes to. The verdict is
// verdictContinue, verdictAccept or verdictDrop.
func (e *evaluation) runChain(name string, depth int) (verdict, error) {
	rules, ok := e.rules.chains[name]
	if !ok || depth > maxJumpDepth {
		return verdictDrop, fmt.Errorf("chain %s: missing, or too deep", name)
	}
	for i, r := range rules {
		result, err := e.runRule(name, r)
		if err != nil {
			return verdictDrop, fmt.Errorf("chain %s, rule %d: %w", name, i+1, err)
		}
		switch result.verdict {
		case verdictAccept, verdictDrop:
			return result.verdict, nil
		case verdictReturn:
			return verdictContinue, nil
		case verdictChain:
			v, err := e.runChain(result.chain, depth+1)
			if err != nil || v != verdictContinue || !result.isJump {
				return v, err
			}
		}
	}
	return verdictContinue, nil
}

// runRule evaluates a rule and records a step if it matches.
func (e *evaluation) runRule(chain string, r Rule) (effect, error) {
	e.step = Step{Hook: e.hook, Chain: chain}
	var result effect
	for _, x := range r {
		var err error
		if result, err = e.expression(x); err != nil {
			return effect{}, err
		}
		if result.verdict == verdictNoMatch {
			return effect{}, nil
		}
		if result.verdict != verdictContinue {
			break
		}
	}
	e.step.rule, e.step.Verdict, e.step.Decides = r, result.text, result.decides
	e.path.Steps = append(e.path.Steps, e.step)
	return result, nil
}

// expression evaluates one expression.
func (e *evaluation) expression(x expr.Any) (effect, error) {
	switch x := x.(type) {
	case *expr.Lookup:
		return e.lookup(x)
	case *expr.Dynset:
		return effect{}, nil // assume that the set is not full
	case *expr.Counter:
		return effect{}, nil
	case *expr.Cmp:
		return e.compare(x), nil
	case *expr.Verdict:
		return e.verdict(x)
	case *expr.NAT:
		return e.translate(x), nil
	case *expr.Masq:
		return e.masquerade(), nil
	case *expr.Redir:
		return e.redirect(), nil
	case *expr.Reject:
		return e.reject(x), nil
	}
	return effect{}, e.load(x)
}

func (e *evaluation) verdict(x *expr.Verdict) (effect, error) {
	out := effect{chain: x.Chain, text: verdictText(x)}
	switch x.Kind {
	case expr.VerdictJump, expr.VerdictGoto:
		out.verdict, out.isJump = verdictChain, x.Kind == expr.VerdictJump
	case expr.VerdictReturn:
		out.verdict = verdictReturn
	case expr.VerdictAccept:
		out.verdict = verdictAccept
	case expr.VerdictDrop:
		e.finish(Dropped)
		out.verdict, out.decides = verdictDrop, true
	default:
		return effect{}, fmt.Errorf("%s is not known", out.text)
	}
	return out, nil
}

// lookup looks up a key from registers in a set or map.
func (e *evaluation) lookup(x *expr.Lookup) (effect, error) {
	set, ok := e.rules.sets[object.SetName(x.SetName)]
	if !ok {
		return effect{}, fmt.Errorf("set %s is not known", x.SetName)
	}
	at := offset(x.SourceRegister)
	found, exists := set.find(e.registers[at : at+set.width(e.rules.family)])
	if exists == x.Invert {
		return effect{verdict: verdictNoMatch}, nil
	}
	if exists && set.layout.Name != object.SetPicks { // picks belongs to no service
		e.step.Found = append(e.step.Found, found)
	}
	if !x.IsDestRegSet {
		return effect{}, nil
	}
	if set.layout.Verdict() {
		return effect{verdict: verdictChain, chain: found.Element.Chain, text: "goto " + found.Element.Chain}, nil
	}
	copy(e.registers[offset(x.DestRegister):], encode(set.layout.Value, found.Element))
	return effect{}, nil
}

func (e *evaluation) compare(x *expr.Cmp) effect {
	at := offset(x.Register)
	order := bytes.Compare(e.registers[at:at+len(x.Data)], x.Data)
	matches := [...]bool{expr.CmpOpEq: order == 0, expr.CmpOpNeq: order != 0,
		expr.CmpOpLt: order < 0, expr.CmpOpLte: order <= 0, expr.CmpOpGt: order > 0, expr.CmpOpGte: order >= 0}
	if !matches[x.Op] {
		return effect{verdict: verdictNoMatch}
	}
	return effect{}
}

// translate changes the destination to the address and port in registers, or the
// source to the address in registers.
func (e *evaluation) translate(x *expr.NAT) effect {
	at := offset(x.RegAddrMin)
	address, _ := netip.AddrFromSlice(e.registers[at : at+addressLength(e.rules.family)])
	if x.Type == expr.NATTypeSourceNAT {
		e.packet.Source = address
		e.path.Masqueraded = true
		return effect{verdict: verdictAccept, text: "snat to " + address.String(), decides: true}
	}
	port := binary.BigEndian.Uint16(e.registers[offset(x.RegProtoMin):])
	e.packet.Destination = netip.AddrPortFrom(address, port)
	e.path.Translated = true
	return effect{verdict: verdictAccept, text: "dnat to " + e.packet.Destination.String(), decides: true}
}

// masquerade changes the source to the address of the outgoing link.
func (e *evaluation) masquerade() effect {
	e.packet.Source = e.path.Hop.Address
	e.path.Masqueraded = true
	return effect{verdict: verdictAccept, text: "masquerade as " + e.packet.Source.String(), decides: true}
}

// redirect delivers the packet to this host.
func (e *evaluation) redirect() effect {
	e.redirected = true
	return effect{verdict: verdictAccept, text: "redirect", decides: true}
}

func (e *evaluation) reject(x *expr.Reject) effect {
	e.finish(Refused)
	text := "reject"
	if x.Type == unix.NFT_REJECT_TCP_RST {
		text = "reject with tcp reset"
	}
	return effect{verdict: verdictDrop, text: text, decides: true}
}

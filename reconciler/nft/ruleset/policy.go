package ruleset

import (
	"math"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// The chains of the skeleton that check one direction.
const (
	chainIngress = "ingress-policy"
	chainEgress  = "egress-policy"
)

// A set of denied connections keeps up to DeniedSize elements, each for DeniedTimeout after its last packet.
const (
	DeniedSize    = 4096
	DeniedTimeout = time.Hour
)

var portListKey = []Field{FieldNumber, fieldProtocols, fieldPorts}

func policyLayouts() []Layout {
	var (
		address = []Field{FieldAddress}
		prefix  = []Field{FieldPrefix}
		number  = []Field{fieldValue}
		denied  = []Field{FieldAddress, FieldTargetAddress, FieldProtocol, FieldPort}
	)

	layouts := []Layout{
		{Name: object.SetIdentities, Key: address, Value: number},
		{Name: object.SetPolicyBlocks, Key: []Field{FieldNumber, FieldPrefix}, Value: number},
		{Name: object.SetPolicyPorts, Key: portListKey},
		{Name: object.SetEnforced, Key: prefix},
	}
	for _, s := range []object.PolicySets{object.IngressSets, object.EgressSets} {
		layouts = append(layouts,
			Layout{Name: s.Subnets, Key: prefix},
			Layout{Name: s.Open, Key: address},
			Layout{Name: s.AnyPeer, Key: address, Value: number},
			Layout{Name: s.AnyPod, Key: address, Value: number},
			Layout{Name: s.Pods, Key: []Field{FieldAddress, FieldNumber}, Value: number},
			Layout{Name: s.Blocks, Key: address, Value: number},
			Layout{Name: s.Denied, Key: denied, Dynamic: true, Counts: true, Size: DeniedSize},
			Layout{Name: s.Denials, Key: address, Counts: true})
	}
	return layouts
}

// policyHook returns the hook of a base chain of policies. It runs after other programs' filters, so that
// their drops are no denials, and before the chains that count traffic.
func policyHook(number *nftables.ChainHook) *Hook {
	return &Hook{nftables.ChainTypeFilter, number, nftables.ChainPriorityRef(*nftables.ChainPriorityFilter + 9)}
}

// policyRules returns the rules of a base chain. They select the packets to check.
func policyRules(c object.Chain) []Rule {
	from, to := Source(c.Family), Destination(c.Family)

	known := connection(expr.CtKeySTATE, expr.CmpOpNeq, expr.CtStateBitESTABLISHED|expr.CtStateBitRELATED)
	rules := []Rule{Join(known, accept())}
	if c.Family == schema.IPv6 {
		// Only packets that no host has routed have this hop limit, so the messages cannot leave the link.
		onLink := Compare(expr.CmpOpEq, Payload(expr.PayloadBaseNetworkHeader, hopLimitOffset, 1), []byte{math.MaxUint8})
		for _, kind := range []byte{neighborSolicitation, neighborAdvertisement} {
			rules = append(rules, Join(ProtocolIs(unix.IPPROTO_ICMPV6), Compare(expr.CmpOpEq, icmpType, []byte{kind}), onLink, accept()))
		}
	}

	egress := Join(in(object.EgressSets.Subnets, from), jump(chainEgress))
	if c.Method == object.MethodPolicyInput {
		return append(rules, Join(notFromHost(), egress))
	}
	return append(rules,
		Join(Translated(), in(object.SetHairpin, from, to), accept()),
		egress,
		Join(in(object.IngressSets.Subnets, to), jump(chainIngress)))
}

// hopLimitOffset is the place of the hop limit in an IPv6 header.
const hopLimitOffset = 7

// Types of ICMPv6 messages (RFC 4861).
const (
	neighborSolicitation  = 135
	neighborAdvertisement = 136
)

// checkRules return if the policies of a pod of this node allow a connection with a peer. Otherwise they
// record the connection, and drop the packet if the policies are enforced.
func checkRules(f schema.Family, sets object.PolicySets, pod, peer Value) []Rule {
	lookUp := func(set object.SetName, key ...Value) Rule { return setPriority(loadEndpoint(set, 0, key...)) }
	reset := resetPriority()
	identity := lookUp(object.SetIdentities, peer)
	allow := Join(in(object.SetPolicyPorts, priority(), Protocol(), port()), reset, leave())

	rules := []Rule{
		Join(in(sets.Open, pod), leave()),
		Join(lookUp(sets.AnyPeer, pod), allow),
		Join(identity, lookUp(sets.Pods, pod, priority()), allow),
		Join(lookUp(sets.Blocks, pod), lookUp(object.SetPolicyBlocks, priority(), peer), allow),
		Join(identity, lookUp(sets.AnyPod, pod), allow),
		reset,
	}

	// The drop has a rule of its own, because an update of a full set ends its rule.
	return append(append(rules, recordRules(f, sets)...), Join(in(object.SetEnforced, pod), drop()))
}

// recordRules record a denied packet if it would open a connection. Others, such as a late reset, say
// nothing about policies.
func recordRules(f schema.Family, sets object.PolicySets) []Rule {
	isNew := connection(expr.CtKeySTATE, expr.CmpOpNeq, expr.CtStateBitNEW)
	record := func(port Value) Rule {
		return updateSet(sets.Denied, DeniedTimeout, Source(f), Destination(f), Protocol(), port)
	}

	rules := []Rule{Join(isNew, in(sets.Denials, cleared(Destination(f))))}
	withoutPorts := isNew
	for _, p := range []uint8{unix.IPPROTO_TCP, unix.IPPROTO_UDP, unix.IPPROTO_SCTP} {
		rules = append(rules, Join(isNew, ProtocolIs(p), record(port())))
		withoutPorts = Join(withoutPorts, Compare(expr.CmpOpNeq, Protocol(), []byte{p}))
	}
	return append(rules, Join(withoutPorts, record(number(0))))
}

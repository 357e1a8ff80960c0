package ruleset

import (
	"encoding/binary"
	"math"
	"slices"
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
	// The drop has a rule of its own, because an update of a full set ends its rule.
	return slices.Concat(allowRules(sets, pod, peer, port()), recordRules(f, sets), []Rule{Join(in(object.SetEnforced, pod), drop())})
}

// allowRules return if the policies of a pod allow a connection with a peer to a port.
func allowRules(sets object.PolicySets, pod, peer, serverPort Value) []Rule {
	lookUp := func(set object.SetName, key ...Value) Rule { return setPriority(loadEndpoint(set, 0, key...)) }
	reset := resetPriority()
	identity := lookUp(object.SetIdentities, peer)
	allow := Join(in(object.SetPolicyPorts, priority(), Protocol(), serverPort), reset, leave())

	return []Rule{
		Join(in(sets.Open, pod), leave()),
		Join(lookUp(sets.AnyPeer, pod), allow),
		Join(identity, lookUp(sets.Pods, pod, priority()), allow),
		Join(lookUp(sets.Blocks, pod), lookUp(object.SetPolicyBlocks, priority(), peer), allow),
		Join(identity, lookUp(sets.AnyPod, pod), allow),
		reset,
	}
}

// firstEphemeralPort is the lowest port that Linux gives a client by default.
const firstEphemeralPort = 32768

// replyHook returns the hook of a chain with replyRules. Established connections skip chains of the type nat.
// So do those that Poplin or Docker have just translated, whose sender is certainly the client.
func replyHook(number *nftables.ChainHook) *Hook {
	return &Hook{nftables.ChainTypeNAT, number, nftables.ChainPriorityRef(*nftables.ChainPriorityNATDest + 1)}
}

// replyRules check a TCP segment from the middle of a connection that the kernel does not track. The kernel takes its sender for
// the client, so a server that may open connections itself could resume a denied one. These rules refuse the segment unless its
// receiver may connect to its sender, or the ports show that the sender is the client. If that guess is wrong, the
// reset lets an allowed client connect again.
func replyRules(c object.Chain) []Rule {
	sets, pod, peer := object.EgressSets, Destination(c.Family), Source(c.Family)
	if c.Method == object.MethodIngressReplies {
		sets, pod, peer = object.IngressSets, peer, pod
	}

	sourcePort := Payload(expr.PayloadBaseTransportHeader, 0, 2)
	ephemeral := binary.BigEndian.AppendUint16(nil, firstEphemeralPort)
	isTCP := ProtocolIs(unix.IPPROTO_TCP)

	skips := []Rule{
		Join(Compare(expr.CmpOpNeq, Protocol(), []byte{unix.IPPROTO_TCP}), accept()),
		Join(isTCP, synFlag(expr.CmpOpNeq), accept()),
		Join(isTCP, Compare(expr.CmpOpGte, sourcePort, ephemeral), Compare(expr.CmpOpLt, port(), ephemeral), accept()),
		Join(notIn(sets.Subnets, pod), accept()),
		Join(local(expr.CmpOpEq, toDestination), accept()), // the host may connect to all pods
	}
	return slices.Concat(skips, allowRules(sets, pod, peer, sourcePort), []Rule{goTo(object.ChainRefuse)})
}

// StatusPinned is the flag IPS_FIXED_TIMEOUT of a conntrack entry. Policies check every packet of such a connection.
// Unlike a mark, the flag does not collide with the routing of other programs.
const StatusPinned = 1 << 10

// pinnedRules check each packet of a pinned connection like a first one.
func pinnedRules(c object.Chain) []Rule {
	return []Rule{
		Join(connection(expr.CtKeySTATUS, expr.CmpOpEq, StatusPinned), accept()),
		Join(untracked(), accept()),
		Join(in(object.EgressSets.Subnets, Source(c.Family)), notFromHost(), jump(chainEgress)),
		Join(in(object.IngressSets.Subnets, Destination(c.Family)), local(expr.CmpOpNeq, toDestination), jump(chainIngress)),
	}
}

// NeedsPin reports whether a policy denies the connection of a path, and its server could resume it after the deletion of its
// conntrack entry. That is so if replyRules would take the server for the client.
func (p Path) NeedsPin(protocol schema.Protocol, clientPort uint16) bool {
	last, _ := p.Last()
	isDenied := p.Outcome == Dropped && (last.Chain == chainIngress || last.Chain == chainEgress)
	portsMislead := clientPort < firstEphemeralPort && p.Destination.Port() >= firstEphemeralPort

	return isDenied && (protocol != schema.TCP || portsMislead)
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

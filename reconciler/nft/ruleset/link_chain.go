package ruleset

import (
	"encoding/binary"
	"encoding/hex"
	"math"
	"net/netip"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// ChainHook returns the hook of a base chain, and nil for a chain that selects endpoints.
func ChainHook(c object.Chain) *Hook {
	switch c.Method {
	case object.MethodPolicyForward, object.MethodGuardBridge:
		return policyHook(nftables.ChainHookForward)
	case object.MethodPolicyInput:
		return policyHook(nftables.ChainHookInput)
	case object.MethodIngressReplies, object.MethodEgressReplies:
		return replyHook(nftables.ChainHookPrerouting)
	case object.MethodPinnedFlows:
		return policyHook(nftables.ChainHookPrerouting)
	case object.MethodHostReplies:
		return replyHook(nftables.ChainHookOutput)
	case object.MethodHostSource, object.MethodClientSource, object.MethodSameBridge:
		return &Hook{nftables.ChainTypeNAT, nftables.ChainHookPostrouting, nftables.ChainPriorityRef(*nftables.ChainPriorityNATSource + 1)}
	case object.MethodHideDNAT, object.MethodHideHairpin:
		return &Hook{nftables.ChainTypeFilter, nftables.ChainHookPrerouting, nftables.ChainPriorityRef(math.MaxInt32)}
	case object.MethodRestoreDNAT, object.MethodRestoreHairpin:
		return &Hook{nftables.ChainTypeFilter, nftables.ChainHookPrerouting, nftables.ChainPriorityRef(math.MinInt32)}
	case object.MethodGuardMesh:
		return &Hook{nftables.ChainTypeFilter, nftables.ChainHookPrerouting, nftables.ChainPriorityRaw}
	case object.MethodGuardClients:
		return &Hook{nftables.ChainTypeFilter, nftables.ChainHookPrerouting, nftables.ChainPriorityFilter}
	case object.MethodAwaitPaused:
		return &Hook{nftables.ChainTypeFilter, nftables.ChainHookPrerouting, nftables.ChainPriorityMangle}
	}
	return bypassChains[c.Method].hook
}

// parseLinkChain parses the name of a link's chain. Names of links contain no slash.
func parseLinkChain(f schema.Family, name string) (c object.Chain, ok bool) {
	method, rest, _ := strings.Cut(name, "/")
	link, digits, _ := strings.Cut(rest, "/")
	address, _ := hex.DecodeString(digits) // after an error, the names differ

	c = object.Chain{Family: f, Method: object.Method(method), Link: link}
	switch {
	case c.Method == object.MethodHideDNAT || c.Method == object.MethodHideHairpin:
		copy(c.MAC[:], address)
	case (c.Method == object.MethodHostSource || c.Method == object.MethodGuardClients) && len(address) == addressLength(f):
		c.Address, _ = netip.AddrFromSlice(address)
	}

	return c, f != schema.Bridge && ChainHook(c) != nil && link != "" && len(link) < unix.IFNAMSIZ && c.Name() == name
}

// hostSourceRules translate the source of this host's connections to pods of peers, unless
// peers accept it as it is.
func hostSourceRules(c object.Chain) []Rule {
	from, to := Source(c.Family), Destination(c.Family)

	match := Join(Compare(expr.CmpOpEq, Meta(expr.MetaKeyOIFNAME), LinkBytes(c.Link)),
		notIn(object.SetLocalSubnets, from), in(object.SetPeerSubnets, to))
	if c.Address.IsValid() {
		match = Join(match, Compare(expr.CmpOpNeq, from, c.Address.AsSlice()), notIn(object.SetClientRanges, from))
	}

	return []Rule{Join(match, local(expr.CmpOpEq, fromSource), sourceNAT(c.Family, object.SetPodSource, cleared(to)))}
}

// clientSourceRules translate the source of outside clients' connections to pods of peers. They leave out the addresses
// of the peers' hosts, which are in the set hairpin: a client must not pass for this node there.
func clientSourceRules(c object.Chain) []Rule {
	from, to := Source(c.Family), Destination(c.Family)

	return []Rule{Join(Compare(expr.CmpOpEq, Meta(expr.MetaKeyOIFNAME), LinkBytes(c.Link)),
		in(object.SetClientRanges, from), notIn(object.SetPodRanges, from), in(object.SetPeerSubnets, to), notIn(object.SetHairpin, to, to),
		sourceNAT(c.Family, object.SetPodSource, cleared(to)))}
}

// sameBridgeRules masquerade translated connections that leave through the bridge on which they arrived.
func sameBridgeRules(c object.Chain) []Rule {
	return []Rule{Join(Compare(expr.CmpOpEq, Meta(expr.MetaKeyOIFNAME), LinkBytes(c.Link)), translatedFrom(c.Link), masquerade())}
}

// awaitPausedRules drop segments without SYN that would start a connection to a load-balancer address.
func awaitPausedRules(c object.Chain) []Rule {
	return []Rule{Join(Compare(expr.CmpOpEq, Link(), LinkBytes(c.Link)), in(object.SetLoadBalancerAddresses, Destination(c.Family)),
		connection(expr.CtKeySTATE, expr.CmpOpNeq, expr.CtStateBitNEW|expr.CtStateBitINVALID), ProtocolIs(unix.IPPROTO_TCP),
		synFlag(expr.CmpOpEq), drop())}
}

// synFlag compares the flag SYN of a TCP segment with zero.
func synFlag(op expr.CmpOp) Rule {
	const flagsOffset, flagSYN = 13, 0x02

	return Join(Load(Payload(expr.PayloadBaseTransportHeader, flagsOffset, 1)), compareBits(op, []byte{flagSYN}))
}

// hideDNATRules give packets the destination that they arrived with, if they were sent to the
// host and must leave through the same bridge.
func hideDNATRules(c object.Chain) []Rule {
	sameLink := Value{Words: 1, Load: func(r uint32) expr.Any {
		return &expr.Fib{Register: r, FlagDADDR: true, FlagIIF: true, ResultOIF: true}
	}}
	match := Join(translatedFrom(c.Link),
		Compare(expr.CmpOpEq, Meta(expr.MetaKeyIIFTYPE), binary.NativeEndian.AppendUint16(nil, unix.ARPHRD_ETHER)),
		Compare(expr.CmpOpEq, Payload(expr.PayloadBaseLLHeader, 0, 6), c.MAC[:]),
		Compare(expr.CmpOpNeq, sameLink, make([]byte, 4)))

	key := expr.CtKeyDSTIP
	if c.Family == schema.IPv6 {
		key = expr.CtKeyDSTIP6
	}

	return []Rule{
		Join(inDirection(expr.CtDirOriginal), match, setDestination(c.Family, key, expr.CtDirOriginal)),
		Join(inDirection(expr.CtDirReply), match, setDestination(c.Family, key, expr.CtDirReply)),
	}
}

// restoreDNATRules give packets their translated destination, which is the source of the other
// direction. Packets that were not hidden have it already.
func restoreDNATRules(c object.Chain) []Rule {
	key := expr.CtKeySRCIP
	if c.Family == schema.IPv6 {
		key = expr.CtKeySRCIP6
	}

	return []Rule{
		Join(inDirection(expr.CtDirOriginal), translatedFrom(c.Link), setDestination(c.Family, key, expr.CtDirReply)),
		Join(inDirection(expr.CtDirReply), translatedFrom(c.Link), setDestination(c.Family, key, expr.CtDirOriginal)),
	}
}

// onlyHairpin restricts rules to packets whose source and a second address are an element of
// hairpin-endpoints. While the destination is hidden, only the source can be looked up.
func onlyHairpin(f schema.Family, second Value, rules []Rule) []Rule {
	return append([]Rule{Join(notIn(object.SetHairpinEndpoints, Source(f), second), accept())}, rules...)
}

// translatedFrom matches packets from a link that belong to connections with destination NAT.
func translatedFrom(link string) Rule {
	return Join(Compare(expr.CmpOpEq, Link(), LinkBytes(link)), Translated())
}

// inDirection matches the packets of one direction of their connection.
func inDirection(direction byte) Rule {
	field := Value{Words: 1, Load: func(r uint32) expr.Any { return &expr.Ct{Key: expr.CtKeyDIRECTION, Register: r} }}
	return Compare(expr.CmpOpEq, field, []byte{direction})
}

// setDestination overwrites the destination with an address from conntrack. It does not update
// the checksum of layer 4, which is right again once the destination is restored.
func setDestination(f schema.Family, key expr.CtKey, direction uint32) Rule {
	write := &expr.Payload{
		OperationType: expr.PayloadWrite, SourceRegister: register(0), Base: expr.PayloadBaseNetworkHeader, Offset: 24, Len: 16,
	}
	if f == schema.IPv4 {
		write.Offset, write.Len = 16, 4
		write.CsumType, write.CsumOffset = expr.CsumTypeInet, 10
	}

	return Rule{&expr.Ct{Key: key, Register: register(0), Direction: direction}, write}
}

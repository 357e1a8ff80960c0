package ruleset

import (
	"encoding/binary"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

func bridgeLayouts() []Layout {
	return append([]Layout{
		{Name: object.SetPodIPv4, Key: []Field{FieldLink, FieldMAC, FieldIPv4}},
		{Name: object.SetPodIPv6, Key: []Field{FieldLink, FieldMAC, FieldIPv6}},
		{Name: object.SetSpoofed, Key: []Field{FieldLink}, Counts: true},
	}, bypassBridgeLayouts()...)
}

// Header fields of frames, ARP for IPv4 (RFC 826) and neighbour discovery (RFC 4861).
var (
	frameSource    = Payload(expr.PayloadBaseLLHeader, 6, 6)
	arpSenderMAC   = Payload(expr.PayloadBaseNetworkHeader, 8, 6)
	arpSender      = Payload(expr.PayloadBaseNetworkHeader, 14, 4)
	arpTarget      = Payload(expr.PayloadBaseNetworkHeader, 24, 4)
	neighborTarget = Payload(expr.PayloadBaseTransportHeader, 8, 16)
	icmpType       = Payload(expr.PayloadBaseTransportHeader, 0, 1)
	nextHeader     = Payload(expr.PayloadBaseNetworkHeader, 6, 1)  // of an IPv6 header
	secondHeader   = Payload(expr.PayloadBaseNetworkHeader, 40, 1) // the same field of the next one
	fragmentOffset = Payload(expr.PayloadBaseNetworkHeader, 42, 2) // if the next header is for a fragment
)

// frameType matches frames of an EtherType. Frames with a VLAN tag have another type.
func frameType(t uint16) Rule {
	return Compare(expr.CmpOpEq, Payload(expr.PayloadBaseLLHeader, 12, 2), binary.BigEndian.AppendUint16(nil, t))
}

// ownIPv4 and ownIPv6 match if a pod may use a MAC address and an IP address.
func ownIPv4(mac, ip Value) Rule { return in(object.SetPodIPv4, Link(), mac, ip) }
func ownIPv6(ip Value) Rule      { return in(object.SetPodIPv6, Link(), frameSource, ip) }

// comparePrefix compares the name of a link, which is in the first registers, with
// the prefix of pods' links.
func comparePrefix(op expr.CmpOp) expr.Any {
	return &expr.Cmp{Op: op, Register: register(0), Data: []byte(object.PodLinkPrefix)}
}

// bridgeSkeleton returns the chains that drop spoofed frames of pods; see the
// package comment.
func bridgeSkeleton() []Chain {
	hook := &Hook{nftables.ChainTypeFilter, nftables.ChainHookPrerouting, nftables.ChainPriorityRaw}
	source, unspecified := Source(schema.IPv6), netip.IPv6Unspecified().AsSlice()
	message := func(kind byte, rest Rule) Rule {
		return Join(frameType(unix.ETH_P_IPV6), ProtocolIs(unix.IPPROTO_ICMPV6),
			Compare(expr.CmpOpEq, icmpType, []byte{kind}), rest)
	}
	fragment := Join(frameType(unix.ETH_P_IPV6), Compare(expr.CmpOpEq, nextHeader, []byte{unix.IPPROTO_FRAGMENT}))
	// Most frames match the first rule. It compares the link, too, so that those of
	// other links cost no lookup.
	first := Join(frameType(unix.ETH_P_IP), slices.Insert(ownIPv4(frameSource, Source(schema.IPv4)), 1, comparePrefix(expr.CmpOpEq)), accept())
	return []Chain{
		{Name: MarkerName()},
		{Name: RevisionName()},
		{Name: "drop-spoofed", Rules: []Rule{Join(in(object.SetSpoofed, Link()), drop()), drop()}},
		{Name: chainFromIsolated, Rules: isolatedEgressRules()},
		{Name: "neighbor-discovery", Rules: []Rule{
			// Neighbor discovery is not fragmented (RFC 6980): the type must be visible in the
			// first fragment, and be one of other messages. Extension headers could hide it.
			Join(fragment, Load(fragmentOffset), compareBits(expr.CmpOpNeq, []byte{0xff, 0xf8}), ownIPv6(source), accept()),
			Join(fragment, Compare(expr.CmpOpLt, icmpType, []byte{133}), ownIPv6(source), accept()),
			Join(frameType(unix.ETH_P_IPV6), Compare(expr.CmpOpNeq, nextHeader, []byte{unix.IPPROTO_ICMPV6}),
				Compare(expr.CmpOpNeq, nextHeader, []byte{unix.IPPROTO_HOPOPTS}), goTo("drop-spoofed")),
			Join(frameType(unix.ETH_P_IPV6), Compare(expr.CmpOpEq, nextHeader, []byte{unix.IPPROTO_HOPOPTS}),
				Compare(expr.CmpOpNeq, secondHeader, []byte{unix.IPPROTO_ICMPV6}), goTo("drop-spoofed")),
			message(134, goTo("drop-spoofed")), // router advertisement
			message(137, goTo("drop-spoofed")), // redirect
			message(136, Join(notIn(object.SetPodIPv6, Link(), frameSource, neighborTarget), goTo("drop-spoofed"))),
			Join(frameType(unix.ETH_P_IPV6), ownIPv6(source), accept()),
			// Duplicate address detection. Multicast reports at that time are not needed,
			// because bridges have no multicast snooping.
			message(135, Join(Compare(expr.CmpOpEq, source, unspecified), ownIPv6(neighborTarget), accept())),
			message(143, Join(Compare(expr.CmpOpEq, source, unspecified), drop())),
		}},
		{"ports", hook, append([]Rule{
			first,
			Join(Load(Link()), Rule{comparePrefix(expr.CmpOpNeq)}, accept()),
		}, ownAddressRules()...)},
	}
}

// ownAddressRules accept the frames other than IPv4 that a pod sends from its own addresses, and drop the rest.
func ownAddressRules() []Rule {
	source := Source(schema.IPv6)
	return []Rule{
		Join(frameType(unix.ETH_P_IPV6), fromLinkLocal(), in(object.SetIsolatedEgress, Link()), jump(chainFromIsolated)),
		Join(frameType(unix.ETH_P_IPV6), Compare(expr.CmpOpNeq, Protocol(), []byte{unix.IPPROTO_ICMPV6}), ownIPv6(source), accept()),
		Join(frameType(unix.ETH_P_ARP), ownIPv4(frameSource, arpSender), ownIPv4(arpSenderMAC, arpSender), accept()),
		Join(frameType(unix.ETH_P_ARP), Compare(expr.CmpOpEq, arpSender, make([]byte, 4)), ownIPv4(frameSource, arpTarget), accept()),
		Join(frameType(unix.ETH_P_IPV6), ProtocolIs(unix.IPPROTO_ICMPV6), jump("neighbor-discovery")),
		goTo("drop-spoofed"),
	}
}

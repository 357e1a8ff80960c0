package ruleset

import (
	"encoding/hex"
	"net/netip"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// bypassChain describes a base chain that closes a way around NetworkPolicy; see the package comment.
type bypassChain struct {
	family bypassFamily
	hook   *Hook
	rules  func(c object.Chain) []Rule
}

// bypassFamily says in which tables a chain can be, and what its name consists of.
type bypassFamily int

const (
	ipWithLink bypassFamily = iota
	bridgeAlone
	bridgeWithLink
	bridgeWithMask
)

func earlyHook(number *nftables.ChainHook) *Hook {
	return &Hook{nftables.ChainTypeFilter, number, nftables.ChainPriorityRaw}
}

var bypassChains = map[object.Method]bypassChain{
	object.MethodIsolatedIngress:    {bridgeAlone, earlyHook(nftables.ChainHookForward), isolatedIngressRules},
	object.MethodDockerPorts:        {bridgeWithLink, earlyHook(nftables.ChainHookPrerouting), dockerPortRules},
	object.MethodDockerNeighbours:   {bridgeWithLink, earlyHook(nftables.ChainHookForward), dockerNeighbourRules},
	object.MethodDockerRouted:       {bridgeWithLink, earlyHook(nftables.ChainHookForward), dockerRoutedRules},
	object.MethodDockerSources:      {bridgeWithMask, earlyHook(nftables.ChainHookPrerouting), dockerSourceRules},
	object.MethodDockerDestinations: {bridgeWithMask, earlyHook(nftables.ChainHookOutput), dockerDestinationRules},

	object.MethodDockerBridge: {ipWithLink, earlyHook(nftables.ChainHookPrerouting), dockerBridgeRules},
	object.MethodPodSources: { // established connections skip chains of the type nat
		ipWithLink, &Hook{nftables.ChainTypeNAT, nftables.ChainHookPrerouting, nftables.ChainPriorityMangle}, podSourceRules,
	},
	object.MethodPublishedPorts: {ipWithLink, translationHook(nftables.ChainHookPrerouting), publishedPortRules},
	object.MethodProxiedPorts:   {ipWithLink, filterHook(nftables.ChainHookInput), proxiedPortRules},
}

// parseBypassChain parses the name of a chain in bypassChains. found says that the name has such a method.
func parseBypassChain(f schema.Family, name string) (c object.Chain, ok, found bool) {
	method, rest, _ := strings.Cut(name, "/")
	kind, found := bypassChains[object.Method(method)]
	if !found {
		return c, false, false
	}

	link, digits, _ := strings.Cut(rest, "/")
	mask, _ := hex.DecodeString(digits) // after an error, the names differ
	c = object.Chain{Family: f, Method: object.Method(method), Link: link}
	c.Address, _ = netip.AddrFromSlice(mask)

	ok = (f == schema.Bridge) == (kind.family != ipWithLink) && (link == "") == (kind.family == bridgeAlone) &&
		c.Address.IsValid() == (kind.family == bridgeWithMask)
	return c, ok && len(link) < unix.IFNAMSIZ && c.Name() == name, true
}

func bypassBridgeLayouts() []Layout {
	link := []Field{FieldLink}
	return []Layout{
		{Name: object.SetDockerPorts, Key: link},
		{Name: object.SetDockerIPv4, Key: []Field{FieldIPv4}},
		{Name: object.SetDockerIPv6, Key: []Field{FieldIPv6}},
		{Name: object.SetIsolatedIngress, Key: link},
		{Name: object.SetIsolatedIPv4, Key: []Field{FieldLink, FieldIPv4}},
		{Name: object.SetIsolatedIPv6, Key: []Field{FieldLink, FieldIPv6}},
		{Name: object.SetIsolatedEgress, Key: link},
	}
}

// linkName is a property of the packet that is as long as the name of a link.
func linkName(key expr.MetaKey) Value {
	v := Meta(key)
	v.Words = unix.IFNAMSIZ / 4
	return v
}

func outgoingLink() Value { return linkName(expr.MetaKeyOIFNAME) }

// loadMasked loads a value into the first registers, and clears the bits that a mask does not have.
func loadMasked(v Value, mask []byte) Rule {
	return append(Load(v), &expr.Bitwise{
		SourceRegister: register(0), DestRegister: register(0), Len: uint32(len(mask)), Mask: mask, Xor: make([]byte, len(mask)),
	})
}

// fromLinkLocal matches IPv6 packets from fe80::/10.
func fromLinkLocal() Rule {
	mask, prefix := netip.MustParseAddr("ffc0::"), netip.MustParseAddr("fe80::")
	return append(loadMasked(Source(schema.IPv6), mask.AsSlice()),
		&expr.Cmp{Op: expr.CmpOpEq, Register: register(0), Data: prefix.AsSlice()})
}

// exemptNeighbourDiscovery gives a verdict to solicitations and advertisements of neighbours without extension headers.
func exemptNeighbourDiscovery(verdict Rule) []Rule {
	var rules []Rule
	for _, kind := range []byte{neighborSolicitation, neighborAdvertisement} {
		rules = append(rules, Join(frameType(unix.ETH_P_IPV6), Compare(expr.CmpOpEq, nextHeader, []byte{unix.IPPROTO_ICMPV6}),
			Compare(expr.CmpOpEq, icmpType, []byte{kind}), verdict))
	}
	return rules
}

// isolatedIngressRules let only those packets of neighbours reach an isolated pod that policies check.
func isolatedIngressRules(object.Chain) []Rule {
	rules := []Rule{
		Join(notIn(object.SetIsolatedIngress, outgoingLink()), accept()),
		Join(frameType(unix.ETH_P_IP), in(object.SetIsolatedIPv4, outgoingLink(), Destination(schema.IPv4)), accept()),
		Join(frameType(unix.ETH_P_IPV6), in(object.SetIsolatedIPv6, outgoingLink(), Destination(schema.IPv6)), accept()),
		Join(frameType(unix.ETH_P_ARP), accept()),
	}
	return append(append(rules, exemptNeighbourDiscovery(accept())...), drop())
}

// chainFromIsolated gets the link-local packets of isolated pods, whose source policies do not check. It is part
// of the skeleton, because another base chain would slow down all frames.
const chainFromIsolated = "from-isolated"

func isolatedEgressRules() []Rule { return append(exemptNeighbourDiscovery(leave()), drop()) }

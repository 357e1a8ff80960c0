package ruleset

import (
	"encoding/binary"

	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// knownPort is the priority of link-local packets from a known port of Docker's bridge. It tells the table ip6,
// which sees only the bridge. A container cannot set it: a veth pair resets the priority (____dev_forward_skb).
const knownPort = 0x706f70

var frameDestination = Payload(expr.PayloadBaseLLHeader, 0, 6)

// dockerPortRules treat the ports of known containers like those of pods.
func dockerPortRules(object.Chain) []Rule {
	return append([]Rule{
		Join(notIn(object.SetDockerPorts, Link()), accept()),
		Join(frameType(unix.ETH_P_IP), ownIPv4(frameSource, Source(schema.IPv4)), accept()),
		Join(frameType(unix.ETH_P_IPV6), fromLinkLocal(), setPriority(Load(number(knownPort)))),
	}, ownAddressRules()...)
}

// dockerNeighbourRules separate known ports from the other ports of their bridge.
func dockerNeighbourRules(object.Chain) []Rule {
	return []Rule{
		Join(in(object.SetDockerPorts, Link()), notIn(object.SetDockerPorts, outgoingLink()), drop()),
		Join(notIn(object.SetDockerPorts, Link()), in(object.SetDockerPorts, outgoingLink()), drop()),
		dropMisdirected(schema.IPv4),
		dropMisdirected(schema.IPv6),
	}
}

// dropMisdirected drops unicast frames that leave through a known port, but are meant for another one. The bridge
// floods those of unknown MAC addresses, and a container can make it learn that of a neighbour; see toReservedGroup.
func dropMisdirected(f schema.Family) Rule {
	kind, set := uint16(unix.ETH_P_IP), object.SetPodIPv4
	if f == schema.IPv6 {
		kind, set = unix.ETH_P_IPV6, object.SetPodIPv6
	}

	return Join(frameType(kind), notIn(set, outgoingLink(), frameDestination, Destination(f)),
		groupBit(expr.CmpOpEq), in(object.SetDockerPorts, outgoingLink()), drop())
}

// groupBit compares the bit that marks the destination of a frame as multicast with zero.
func groupBit(op expr.CmpOp) Rule {
	return Join(Load(frameDestination), compareBits(op, []byte{1, 0, 0, 0, 0, 0}))
}

// toReservedGroup matches frames to 01:80:C2:00:00:0X. A bridge learns their source, and leaves them to the host
// without its hook prerouting (br_handle_frame). IP never has such a destination.
func toReservedGroup() Rule {
	return Join(Compare(expr.CmpOpEq, Meta(expr.MetaKeyIIFTYPE), binary.NativeEndian.AppendUint16(nil, unix.ARPHRD_ETHER)),
		loadMasked(frameDestination, []byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xf0}),
		Rule{&expr.Cmp{Op: expr.CmpOpEq, Register: register(0), Data: []byte{0x01, 0x80, 0xc2, 0, 0, 0}}})
}

// dockerRoutedRules drop frames between known ports, which no policy sees without br_netfilter. The host answers
// ARP instead, and routes IPv4. It cannot do that for IPv6 and multicast, which pass unless an end is isolated.
func dockerRoutedRules(object.Chain) []Rule {
	return []Rule{
		Join(notIn(object.SetDockerPorts, Link()), accept()),
		Join(in(object.SetIsolatedEgress, Link()), drop()),
		Join(in(object.SetIsolatedIngress, outgoingLink()), drop()),
		Join(frameType(unix.ETH_P_IPV6), accept()),
		Join(frameType(unix.ETH_P_IP), groupBit(expr.CmpOpNeq), accept()),
		drop(),
	}
}

// dockerSourceRules drop frames from Docker's subnet that come from unknown ports.
// A tag of VLAN 0 would hide the type of such a frame, and the host ignores the tag. Docker's ports are among
// those whose names start with veth.
func dockerSourceRules(c object.Chain) []Rule {
	rules := dockerSubnetRules(c, Link(), Source)
	for _, tag := range []uint16{unix.ETH_P_8021Q, unix.ETH_P_8021AD} {
		rules = append(rules, Join(frameType(tag), Load(Payload(expr.PayloadBaseLLHeader, 14, 2)),
			compareBits(expr.CmpOpEq, []byte{0x0f, 0xff}), Compare(expr.CmpOpEq, Link(), []byte("veth")), drop()))
	}
	return rules
}

// dockerDestinationRules drop the host's frames to Docker's subnet that leave through unknown ports.
func dockerDestinationRules(c object.Chain) []Rule {
	return append([]Rule{dropMisdirected(schema.FamilyOf(c.Address))}, dockerSubnetRules(c, outgoingLink(), Destination)...)
}

// dockerSubnetRules drop frames with an address in Docker's subnet on unknown ports. The chain has the mask, and a
// set the subnet: it must take effect in the same transaction as the known ports.
//
// Without ARP, a new container queues its first packets instead of losing them.
func dockerSubnetRules(c object.Chain, link Value, address func(schema.Family) Value) []Rule {
	dropIn := func(kind uint16, set object.SetName, v Value) Rule {
		lookup := Rule{&expr.Lookup{SourceRegister: register(0), SetName: string(set)}}
		return Join(frameType(kind), loadMasked(v, c.Address.AsSlice()), lookup, drop())
	}

	rules := []Rule{
		Join(Load(link), Rule{comparePrefix(expr.CmpOpEq)}, accept()),
		Join(in(object.SetDockerPorts, link), accept()),
	}
	if c.Address.Is6() {
		return append(rules, dropIn(unix.ETH_P_IPV6, object.SetDockerIPv6, address(schema.IPv6)))
	}
	return append(rules,
		dropIn(unix.ETH_P_IP, object.SetDockerIPv4, address(schema.IPv4)),
		dropIn(unix.ETH_P_ARP, object.SetDockerIPv4, arpSender))
}

// fromWrongLink matches if the route to the source does not use the link on which the packet arrived.
func fromWrongLink() Rule {
	route := Value{Words: 1, Load: func(r uint32) expr.Any {
		return &expr.Fib{Register: r, FlagSADDR: true, FlagIIF: true, ResultOIF: true}
	}}
	return Compare(expr.CmpOpEq, route, make([]byte, 4))
}

// dockerBridgeRules drop what unknown ports send from addresses outside Docker's subnet.
func dockerBridgeRules(c object.Chain) []Rule {
	rules := []Rule{Join(toReservedGroup(), drop()), Join(Compare(expr.CmpOpNeq, Link(), LinkBytes(c.Link)), accept())}
	if c.Family == schema.IPv6 {
		known := Compare(expr.CmpOpEq, priority(), binary.NativeEndian.AppendUint32(nil, knownPort))
		rules = append(rules, Join(fromLinkLocal(), known, accept()), Join(fromLinkLocal(), drop()))
	}
	return append(rules, Join(fromWrongLink(), drop()))
}

// metaLinkKind is NFT_META_IIFKIND of linux/netfilter/nf_tables.h.
const metaLinkKind expr.MetaKey = 26

// podSourceRules keep containers of other networks from opening connections in the name of a pod. Replies pass:
// a container with several networks may send them through any.
func podSourceRules(c object.Chain) []Rule {
	return []Rule{Join(Compare(expr.CmpOpEq, linkName(metaLinkKind), LinkBytes("bridge")),
		Compare(expr.CmpOpNeq, Link(), LinkBytes(c.Link)), in(object.SetPodRanges, Source(c.Family)), fromWrongLink(), drop())}
}

// opensConnection matches packets that belong to no known connection.
func opensConnection() Rule {
	return connection(expr.CtKeySTATE, expr.CmpOpEq, expr.CtStateBitESTABLISHED|expr.CtStateBitRELATED)
}

func publishedLayouts() []Layout {
	frontend := []Field{FieldAddress, FieldProtocol, FieldPort}
	return []Layout{
		{Name: object.SetPublishedPorts, Key: frontend, Value: []Field{FieldTargetAddress, FieldTargetPort}},
		{Name: object.SetProxiedPorts, Key: frontend},
	}
}

// publishedPortRules translate published ports. That ends the hook for the chain prerouting, so its rules come
// first: Services and host ports keep their ports. Linux 6.1 cannot test a map for a key without using the value,
// so these rules apply to all ports of the host.
func publishedPortRules(c object.Chain) []Rule {
	rules := []Rule{Join(local(expr.CmpOpNeq, toDestination), accept())}
	if c.Family == schema.IPv6 {
		rules = append(rules, Join(fromLinkLocal(), accept())) // such packets are never forwarded
	}

	return append(rules,
		Join(in(object.SetLimitedClients, Source(c.Family)), drop()),
		translate(c.Family, object.SetResolvers, Link(), Destination(c.Family), Protocol(), port()),
		jump("frontends"),
		translate(c.Family, object.SetPublishedPorts, newFrontendKey(c.Family, false)...),
		translate(c.Family, object.SetPublishedPorts, newFrontendKey(c.Family, true)...))
}

// proxiedPortRules refuse what would still reach Docker's proxy: broadcast, multicast, and IPv6 for a container
// without it. They reject, so that clients try IPv4 at once.
func proxiedPortRules(c object.Chain) []Rule {
	var rules []Rule
	for _, wildcard := range []bool{false, true} {
		rules = append(rules, Join(opensConnection(), notTranslated(), notFromHost(),
			in(object.SetProxiedPorts, newFrontendKey(c.Family, wildcard)...), goTo(object.ChainRefuse)))
	}
	return rules
}

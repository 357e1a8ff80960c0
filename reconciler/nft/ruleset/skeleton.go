package ruleset

import (
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// markerPrefix starts the name of the empty chain that marks a table as
// Poplin's. The skeleton's version follows it.
const markerPrefix = "poplin-skeleton-"

// Chain is a chain with its rules.
type Chain struct {
	Name  string
	Hook  *Hook // nil: not a base chain
	Rules []Rule
}

// MarkerName returns the name of the marker chain of this skeleton.
func MarkerName() string { return fmt.Sprint(markerPrefix, object.SkeletonVersion) }

// RevisionName returns the name of the empty chain that tells skeletons of one version apart. Raise its
// number when a release changes its rules or sets.
func RevisionName() string { return "poplin-revision-1" }

// Skeleton returns the chains of a family's table. Each chain comes before
// those that jump to it.
func Skeleton(f schema.Family) []Chain {
	if f == schema.Bridge {
		return bridgeSkeleton()
	}
	return []Chain{
		{Name: MarkerName()},
		{Name: RevisionName()},
		{Name: chainIngress, Rules: checkRules(f, object.IngressSets, Destination(f), Source(f))},
		{Name: chainEgress, Rules: checkRules(f, object.EgressSets, Source(f), Destination(f))},
		{Name: object.ChainRefuse, Rules: refuseRules(f)},
		{Name: object.ChainNoFrontend, Rules: []Rule{pickRule(f), goTo(object.ChainRefuse)}},
		{Name: object.ChainDiscard, Rules: []Rule{drop()}},
		{Name: object.ChainExternal, Rules: externalRules(f, newFrontendKey(f, false))},
		{Name: object.ChainNodePortExternal, Rules: externalRules(f, newFrontendKey(f, true))},
		{Name: object.ChainRestricted, Rules: restrictedRules(f, newFrontendKey(f, false), object.ChainExternal)},
		{Name: object.ChainNodePortRestricted, Rules: restrictedRules(f, newFrontendKey(f, true), object.ChainNodePortExternal)},
		{Name: object.ChainMasqueradeAll, Rules: []Rule{
			Join(in(object.SetPodRanges, Destination(f)), sourceNAT(f, object.SetPodSource, cleared(Destination(f)))),
			masquerade(),
		}},
		{Name: object.ChainMasqueradeInside, Rules: []Rule{
			Join(in(object.SetPodRanges, Source(f)), goTo(object.ChainMasqueradeAll)),
			Join(local(expr.CmpOpEq, fromSource), goTo(object.ChainMasqueradeAll)),
		}},
		{Name: object.ChainGuardPort, Rules: guardPortRules(f)},
		{Name: object.ChainGuardGossip, Rules: []Rule{Join(in(object.SetPodRanges, Source(f)), drop())}},
		{Name: object.ChainGuardTunnel, Rules: guardTunnelRules(f)},
		{Name: object.ChainGuardDirect, Rules: []Rule{Join(in(object.SetPodRanges, Source(f)), goTo(object.ChainGuardTunnel))}},
		{Name: object.ChainGuardPods, Rules: []Rule{
			Join(in(object.SetPodRanges, Source(f)), in(object.SetForeignSources, Link()), drop()),
		}},
		{Name: "elsewhere", Rules: elsewhereRules(f)},
		{Name: "frontends", Rules: frontendRules(f)},
		{Name: object.ChainOutside, Rules: outsideRules(f)},
		{Name: object.ChainRouted, Rules: routedRules(f)},
		{Name: "untracked", Rules: []Rule{
			Join(in(object.SetOutsideLinks, Link()), jump(object.ChainOutside)),
			Join(in(object.SetClosedLinks, Link()), jump(object.ChainRouted)),
		}},
		{"guard", &Hook{nftables.ChainTypeFilter, nftables.ChainHookPrerouting, nftables.ChainPriorityRaw}, []Rule{vmap(object.SetGuardedLinks, Link())}},
		{"prerouting", translationHook(nftables.ChainHookPrerouting), preroutingRules(f)},
		{"output", translationHook(nftables.ChainHookOutput), []Rule{jump("frontends"), guardSenderRule(f)}},
		{"postrouting", &Hook{nftables.ChainTypeNAT, nftables.ChainHookPostrouting, nftables.ChainPriorityNATSource}, masqueradeRules(f)},
		{"filter-forward", filterHook(nftables.ChainHookForward), append(trafficRules(f, nil), Join(untracked(), jump("untracked")))},
		{"filter-input", filterHook(nftables.ChainHookInput), append([]Rule{vmap(object.SetGuardedPorts, Protocol(), port())}, trafficRules(f, notFromHost())...)},
		{"filter-output", filterHook(nftables.ChainHookOutput), trafficRules(f, nil)},
	}
}

// refuseRules reject a packet, so that the client's connect fails at once.
func refuseRules(f schema.Family) []Rule {
	unreachable := reject(unix.NFT_REJECT_ICMP_UNREACH, 3) // port unreachable, RFC 792
	if f == schema.IPv6 {
		unreachable = reject(unix.NFT_REJECT_ICMP_UNREACH, 4) // port unreachable, RFC 4443
	}
	return []Rule{
		Join(ProtocolIs(unix.IPPROTO_TCP), reject(unix.NFT_REJECT_TCP_RST, 0)),
		unreachable,
	}
}

// frontendRules send the first packet of a connection to its frontend's chain.
// The most frequent and the cheapest matches come first. Packets to the
// wildcard address itself skip special-services, where it is the key of node
// ports.
func frontendRules(f schema.Family) []Rule {
	to := Destination(f)
	return []Rule{
		pickRule(f),
		Join(Compare(expr.CmpOpNeq, to, f.Wildcard().AsSlice()), vmap(object.SetSpecialServices, newFrontendKey(f, false)...)),
		Join(in(object.SetNodePortAddresses, to), notLoopback(f), local(expr.CmpOpEq, toDestination),
			vmap(object.SetSpecialServices, newFrontendKey(f, true)...)),
		Join(echoRequest(f), in(object.SetClusterAddresses, to), redirect()),
		Join(echoRequest(f), in(object.SetLoadBalancerAddresses, to), redirect()),
		Join(in(object.SetServiceRanges, to), local(expr.CmpOpNeq, toDestination), goTo(object.ChainNoFrontend)),
		Join(in(object.SetLoadBalancerAddresses, to), local(expr.CmpOpNeq, toDestination), goTo(object.ChainNoFrontend)),
	}
}

// pickRule sends packets to a chain that selects an endpoint, for frontends
// that need nothing else. A commit may remove an element during the two
// lookups, so no-frontend tries the rule again before it rejects a packet.
func pickRule(f schema.Family) Rule {
	return Join(setPriority(loadEndpoint(object.SetServices, 0, Destination(f), Protocol(), port())), vmap(object.SetPicks, priority()))
}

// externalRules separate external clients from pods and this host, which may
// use every endpoint: a pod cannot know that an address is external to its own
// cluster.
func externalRules(f schema.Family, key frontendKey) []Rule {
	return []Rule{
		Join(notIn(object.SetPodRanges, Source(f)), local(expr.CmpOpNeq, fromSource), vmap(object.SetOutsideServices, key...)),
		vmap(object.SetInsideServices, key...),
		drop(), // the element was removed after the first lookup
	}
}

// restrictedRules send clients in source-ranges to a chain and drop others.
func restrictedRules(f schema.Family, key frontendKey, chain string) []Rule {
	return []Rule{Join(in(object.SetSourceRanges, key.with(Source(f))...), goTo(chain)), drop()}
}

// masqueradeRules select the connections to masquerade; see the package
// comment.
func masqueradeRules(f schema.Family) []Rule {
	from, to := Source(f), Destination(f)
	return []Rule{
		Join(Translated(), in(object.SetHairpin, from, to), masquerade()),
		Join(Translated(), in(object.SetHairpinEndpoints, from, to), masquerade()),
		Join(Translated(), notIn(object.SetLocalSubnets, from), notIn(object.SetLocalSubnets, to),
			local(expr.CmpOpNeq, toDestination), jump("elsewhere")),
		Join(in(object.SetMasqueradeSubnets, from), notIn(object.SetPodRanges, to),
			notIn(object.SetMasqueradeExclude, to), local(expr.CmpOpNeq, toDestination), masquerade()),
	}
}

// elsewhereRules select the connections to masquerade among those whose client
// and endpoint are both outside this node's subnets.
func elsewhereRules(f schema.Family) []Rule {
	to := originalDestination(f)
	return []Rule{
		Join(in(object.SetClusterAddresses, to), goTo(object.ChainMasqueradeAll)),
		vmap(object.SetMasqueradeServices, to, Protocol(), originalPort()),
		Join(in(object.SetNodePortAddresses, to), vmap(object.SetMasqueradeServices, cleared(to), Protocol(), originalPort())),
	}
}

// translationHook returns the hook of a chain that translates destinations. It runs before those of Docker and podman.
// With their priority, a port that both translate would belong to the program that has created its chain last.
func translationHook(number *nftables.ChainHook) *Hook {
	return &Hook{nftables.ChainTypeNAT, number, nftables.ChainPriorityRef(*nftables.ChainPriorityNATDest - 1)}
}

// filterHook returns the hook of a chain that sees every packet. It runs after
// other programs' filters, so that the packets that they drop do not count.
func filterHook(number *nftables.ChainHook) *Hook {
	return &Hook{nftables.ChainTypeFilter, number, nftables.ChainPriorityRef(*nftables.ChainPriorityFilter + 10)}
}

// trafficRules count packets of translated connections, in both directions, for
// the frontend that the client connected to. Packets of other connections leave the
// chain at the first rule.
func trafficRules(f schema.Family, match Rule) []Rule {
	return []Rule{
		Join(notTranslated(), accept()),
		Join(match, in(object.SetTraffic, originalDestination(f), Protocol(), originalPort()), accept()),
		Join(match, in(object.SetNodePortAddresses, originalDestination(f)),
			in(object.SetTraffic, cleared(originalDestination(f)), Protocol(), originalPort())),
	}
}

// accept ends the current base chain; others still see the packet.
func accept() Rule { return Rule{&expr.Verdict{Kind: expr.VerdictAccept}} }

// MarkerVersion parses the skeleton's version from the name of a marker chain.
func MarkerVersion(name string) (version int, ok bool) {
	digits, found := strings.CutPrefix(name, markerPrefix)
	version, err := strconv.Atoi(digits)
	return version, found && err == nil
}

// IsTarget reports whether name is a chain of the skeleton that map elements
// may go to.
func IsTarget(name string) bool {
	switch name {
	case object.ChainRefuse, object.ChainDiscard, object.ChainExternal, object.ChainNodePortExternal,
		object.ChainRestricted, object.ChainNodePortRestricted, object.ChainMasqueradeAll, object.ChainMasqueradeInside,
		object.ChainGuardPort, object.ChainGuardGossip, object.ChainGuardTunnel, object.ChainGuardDirect, object.ChainGuardPods:
		return true
	}
	return false
}

// guardPortRules drop packets to a tunnel's port that are not from a peer, and
// broadcasts, which users of a peer can send. The set with counters is looked up last,
// so that it counts only dropped packets.
func guardPortRules(f schema.Family) []Rule {
	return []Rule{
		Join(Compare(expr.CmpOpNeq, Meta(expr.MetaKeyPKTTYPE), []byte{unix.PACKET_HOST}), in(object.SetUnknownPeers, Protocol(), port()), drop()),
		Join(in(object.SetPeers, Source(f)), accept()),
		Join(in(object.SetUnknownPeers, Protocol(), port()), drop()),
	}
}

// guardTunnelRules drop packets whose source is not in a peer's subnet.
func guardTunnelRules(f schema.Family) []Rule {
	return []Rule{
		Join(in(object.SetPeerSubnets, Source(f)), accept()),
		Join(in(object.SetForeignSources, Link()), drop()),
	}
}

// preroutingRules handle the first packet of each connection from other hosts
// and from pods. The rules after frontends are for destinations other than
// services.
func preroutingRules(f schema.Family) []Rule {
	return []Rule{
		Join(in(object.SetLimitedClients, Source(f)), drop()),
		Join(in(object.SetOutsideLinks, Link()), jump(object.ChainOutside)),
		Join(loadEndpoint(object.SetResolvers, 0, Link(), Destination(f), Protocol(), port()), destinationNAT(f, 0)),
		jump("frontends"),
		Join(in(object.SetNodeOnlyPorts, Protocol(), port()), in(object.SetPeers, Destination(f)), notIn(object.SetPeers, Source(f)), drop()),
		Join(in(object.SetPodRanges, Source(f)), in(object.SetMetadataAddresses, Destination(f)), goTo(object.ChainRefuse)),
		Join(in(object.SetClosedLinks, Link()), jump(object.ChainRouted)),
	}
}

// guardSenderRule drops packets of unprivileged users to the peers' ports that
// are for nodes only. The kernel sends VXLAN packets in the name of the user who
// sent the packet inside, but from a privileged port.
func guardSenderRule(f schema.Family) Rule {
	const firstUnprivileged = 1024
	return Join(in(object.SetNodeOnlyPorts, Protocol(), port()), in(object.SetPeers, Destination(f)),
		Compare(expr.CmpOpNeq, Meta(expr.MetaKeySKUID), make([]byte, 4)),
		Compare(expr.CmpOpGte, Payload(expr.PayloadBaseTransportHeader, 0, 2), binary.BigEndian.AppendUint16(nil, firstUnprivileged)), drop())
}

// trusted lets the hosts pass that may connect to pods: pods, nodes and clients.
func trusted(f schema.Family) []Rule {
	return []Rule{
		Join(in(object.SetPodRanges, Source(f)), leave()),
		Join(in(object.SetPeerLinks, Link()), in(object.SetPeers, Source(f)), leave()),
		Join(in(object.SetClientRanges, Source(f)), leave()),
	}
}

// outsideRules drop connections of other hosts to pods and cluster IPs. Packets that
// belong to no connection get there from count-forward, because chains for address
// translation do not see them.
func outsideRules(f schema.Family) []Rule {
	return append(trusted(f),
		Join(local(expr.CmpOpEq, toDestination), leave()),
		Join(in(object.SetServiceRanges, Destination(f)), drop()),
		Join(in(object.SetPodRanges, Destination(f)), drop()))
}

// routedRules drop connections of other hosts that this host would forward.
func routedRules(f schema.Family) []Rule {
	return append(trusted(f), Join(addressType(expr.CmpOpEq, toDestination, unix.RTN_UNICAST), drop()))
}

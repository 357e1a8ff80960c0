// Package filters knows the packets that the firewall of a host must pass, and the commands that allow them. It is pure.
package filters

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// RequiredPacket is a packet that this host must not drop.
type RequiredPacket struct {
	ruleset.Packet
	Purpose string // such as "gossip"
}

// DroppingChain is a chain that drops required packets.
type DroppingChain struct {
	ruleset.Filtered
	Packets []RequiredPacket
}

// RequiredPackets returns one packet of each kind that this host must not drop:
// between its pods, to and from pods of a peer, to DNS, to and from other networks, and from the peer to
// this node. Among these are pings, by which nodes test the overlay.
func RequiredPackets(snap round.Snapshot) []RequiredPacket {
	result, cluster := snap.Result, snap.Inputs.Revision.Config.Cluster
	var out []RequiredPacket
	add := func(purpose string, protocol schema.Protocol, from netip.Addr, to netip.AddrPort) {
		if from.Is4() == to.Addr().Is4() {
			out = append(out, RequiredPacket{ruleset.Packet{Protocol: protocol, Source: from, Destination: to}, purpose})
		}
	}
	connect := func(from, to netip.Addr) { add("connections of pods", schema.TCP, from, netip.AddrPortFrom(to, 0)) }
	var peer record.Peer // with subnets if possible; a node whose firewall drops gossip knows none
	for _, p := range result.View.Peers {
		if n := snap.Inputs.Revision.Config.Node(p.Name); len(peer.Subnets) == 0 && len(p.HostAddresses()) > 0 && (n == nil || !n.External) {
			peer = p
		}
	}
	for _, s := range result.Subnets {
		for _, gateway := range s.Gateways {
			pod := gateway.Next()
			connect(pod, pod.Next())
			for _, p := range peer.Subnets {
				remotePod := p.Addr().Next().Next()
				connect(pod, remotePod)
				connect(remotePod, pod)
				if container := containerAddress(result.View.Self.Pods, gateway); s.Docker && container.IsValid() && container != pod {
					connect(remotePod, container)
				}
				add(purposePings, ICMP(gateway), p.Addr().Next(), netip.AddrPortFrom(gateway, 0))
			}
			for _, server := range cluster.DNS.Addresses {
				if cluster.DNS.Enabled {
					add("DNS queries of pods", schema.UDP, pod, netip.AddrPortFrom(server, 53))
				}
			}
		}
	}
	out = append(out, outsidePackets(snap)...)
	if snap.Inputs.Revision.Config.HasClients(snap.Inputs.Node) {
		out = append(out, wireGuardPackets(snap, "WireGuard clients")...)
	}
	if cluster.InnerGossip(snap.Inputs.Node).IsValid() {
		return append(out, meshPackets(snap)...)
	}

	for _, own := range result.Host.Underlay.Addresses {
		for _, from := range peer.Underlay[:min(1, len(peer.Underlay))] { // only its first address is used
			if port := cluster.Overlay.Port; port != 0 {
				add("the overlay", schema.UDP, from, netip.AddrPortFrom(own, port))
			}
			add("gossip", schema.UDP, from, netip.AddrPortFrom(own, cluster.Gossip.Port))
			add("gossip", schema.TCP, from, netip.AddrPortFrom(own, cluster.Gossip.Port))
		}
	}
	return out
}

// meshPackets returns the packets between nodes inside the tunnels of a mesh. Only a relay must accept the tunnels
// themselves from outside.
func meshPackets(snap round.Snapshot) []RequiredPacket {
	c, self := snap.Inputs.Revision.Config, snap.Inputs.Node
	relays := c.Relays()

	var peers []string
	for _, n := range c.Nodes {
		if name := n.Meta.Name.Name; name != self && !n.External {
			peers = append(peers, name)
		}
	}
	if len(peers) == 0 || c.Node(self) == nil {
		return nil
	}

	var out []RequiredPacket
	add := func(purpose string, protocol schema.Protocol, from, to netip.Addr, port uint16) {
		packet := ruleset.Packet{Protocol: protocol, Source: from, Destination: netip.AddrPortFrom(to, port)}
		out = append(out, RequiredPacket{packet, purpose})
	}

	peer, at := peers[0], schema.MeshAddress
	add("gossip", schema.UDP, at(peer, ""), at(self, ""), c.Cluster.Gossip.Port)
	add("gossip", schema.TCP, at(peer, ""), at(self, ""), c.Cluster.Gossip.Port)
	add(purposePings, unix.IPPROTO_ICMP, at(peer, peer), at(self, self), 0)

	for _, relay := range relays {
		i := slices.IndexFunc(peers, func(name string) bool { return name != relay })
		if relay != self && i >= 0 {
			add("relayed packets", schema.UDP, at(peers[i], relay), at(self, relay), c.Cluster.Overlay.RelayPort())
		}
	}

	if slices.Contains(relays, self) {
		out = append(out, wireGuardPackets(snap, "the overlay")...)
		out = append(out, secondFamilyPackets(snap)...)
	}
	if slices.Contains(relays, self) && len(peers) > 1 {
		add("relayed packets", schema.UDP, at(peer, self), at(peers[1], self), c.Cluster.Overlay.RelayPort())
	}
	return out
}

// wireGuardPackets returns a packet from anywhere to the node's WireGuard device, if the node has an address.
func wireGuardPackets(snap round.Snapshot, purpose string) []RequiredPacket {
	underlay := snap.Result.Host.Underlay
	if len(underlay.Addresses) == 0 {
		return nil
	}
	return []RequiredPacket{{wireGuardPacket(snap, underlay.Addresses[0]), purpose}}
}

// purposeSecondFamily is that of packets to a relay from sites that lack or do not prefer its first family.
const purposeSecondFamily = "the overlay in this relay's second address family"

// secondFamilyPackets returns a packet to a relay that other nodes may call in both families.
func secondFamilyPackets(snap round.Snapshot) []RequiredPacket {
	own := snap.Result.Host.Underlay.Addresses
	listed := snap.Inputs.Revision.Config.Node(snap.Inputs.Node).Addresses

	for _, a := range own {
		if a.Is4() != own[0].Is4() && (len(listed) == 0 || slices.Contains(listed, a)) {
			return []RequiredPacket{{wireGuardPacket(snap, a), purposeSecondFamily}}
		}
	}
	return nil
}

// purposePings is that of the tests of the overlay, for which TCP can stand in, and of those by which a mesh chooses its paths.
const purposePings = "pings of other nodes"

// IsOptional reports whether a host may drop such packets on purpose. That is a warning, and holds no revision back.
func IsOptional(p RequiredPacket) bool {
	isTest := p.Purpose == purposePings && !schema.MeshRange().Contains(p.Source)
	return isTest || p.Purpose == purposeEgress || p.Purpose == purposeSecondFamily || p.ServesLANDNS()
}

func wireGuardPacket(snap round.Snapshot, own netip.Addr) ruleset.Packet {
	to := netip.AddrPortFrom(own, snap.Inputs.Revision.Config.Cluster.Overlay.WireGuardPort())
	from := netip.MustParseAddr("240.0.0.1") // only a default route leads there
	if to.Addr().Is6() {
		from = netip.MustParseAddr("4000::1")
	}

	return ruleset.Packet{Protocol: schema.UDP, Source: from, Destination: to, Link: snap.Result.Host.Underlay.Link, AnySource: true}
}

// containerAddress returns an address of a container of Docker in the family of the gateway, if there is
// one. Docker has a rule for each address that is in use.
func containerAddress(pods []record.Pod, gateway netip.Addr) netip.Addr {
	for _, p := range pods {
		for _, a := range p.Addresses {
			if p.Engine == schema.Docker && a.Is4() == gateway.Is4() {
				return a
			}
		}
	}
	return netip.Addr{}
}

// The purposes of packets between pods and other networks.
const (
	purposeNodePorts     = "connections to node ports"
	purposeHostPorts     = "connections from host ports to pods"
	purposeLoadBalancers = "connections to load balancers"
	purposeLANDNS        = "DNS queries of the LAN"
	purposeEgress        = "connections of pods to other networks"
)

// outsidePackets returns packets between a pod and other networks. Each stands for all outside
// addresses, because a firewall that admits only some is deliberate.
func outsidePackets(snap round.Snapshot) []RequiredPacket {
	result, config := snap.Result, snap.Inputs.Revision.Config
	if len(result.Subnets) == 0 {
		return nil
	}

	var out []RequiredPacket
	for _, gateway := range result.Subnets[0].Gateways {
		pod, family := gateway.Next(), schema.FamilyOf(gateway)
		outside := netip.MustParseAddr("240.0.0.1") // only a default route leads there
		if family == schema.IPv6 {
			outside = netip.MustParseAddr("4000::1")
		}

		addClients := func(purpose, link string) {
			p := ruleset.Packet{Protocol: schema.TCP, Source: outside, Destination: netip.AddrPortFrom(pod, 0), Link: link, AnySource: true}
			out = append(out, RequiredPacket{p, purpose})
		}

		hasNodePort := func(s *schema.Service) bool { return s.Type == schema.NodePort && slices.Contains(s.Families, family) }
		if choice := config.Cluster.NodePortAddresses; (choice.Primary || choice.All) && slices.ContainsFunc(config.Services, hasNodePort) {
			addClients(purposeNodePorts, result.Host.Underlay.Link)
		}

		for _, p := range hostPortPackets(result, outside) {
			out = append(out, RequiredPacket{p, purposeHostPorts})
		}

		balancers := result.Outside.LoadBalancerAddresses
		isOfService := func(b services.LoadBalancerAddress) bool { return schema.FamilyOf(b.Address) == family && !b.IsDNS() }
		if i := slices.IndexFunc(balancers, isOfService); i >= 0 {
			link, _ := result.Host.LinkTo(balancers[i].Address)
			addClients(purposeLoadBalancers, link)
		}

		out = append(out, lanDNSPackets(snap, outside)...)

		egress := ruleset.Packet{Protocol: schema.TCP, Source: pod, Destination: netip.AddrPortFrom(outside, 0), AnyDestination: true}
		out = append(out, RequiredPacket{egress, purposeEgress})
	}
	return out
}

// lanDNSPackets returns the queries of a client to the DNS server for the LAN, as they are after translation.
func lanDNSPackets(snap round.Snapshot, client netip.Addr) []RequiredPacket {
	var out []RequiredPacket
	for _, a := range snap.Inputs.Revision.Config.Cluster.LANDNS.Addresses {
		listener, ok := compile.LANListener(snap.Result.Subnets, a)
		if !ok || a.Is4() != client.Is4() {
			continue
		}

		link, _ := snap.Result.Host.LinkTo(a)
		for _, protocol := range []schema.Protocol{schema.UDP, schema.TCP} {
			p := ruleset.Packet{Protocol: protocol, Source: client, Destination: listener, Link: link, AnySource: true}
			out = append(out, RequiredPacket{p, purposeLANDNS})
		}
	}
	return out
}

// maxHostPortPackets limits the host ports that are tested, because a container may publish thousands.
const maxHostPortPackets = 16

// hostPortPackets returns packets from a client to host ports of its family, as they are after translation.
func hostPortPackets(result round.Result, client netip.Addr) []ruleset.Packet {
	var out []ruleset.Packet
	for _, h := range result.HostPorts {
		for _, f := range h.Frontends {
			if f.Family != schema.FamilyOf(client) || len(out) == maxHostPortPackets {
				continue
			}

			link := result.Host.Underlay.Link
			if f.Kind != services.NodePort {
				link, _ = result.Host.LinkTo(f.Address)
			}
			pod := f.Endpoints[0].Target
			out = append(out, ruleset.Packet{Protocol: f.Protocol, Source: client, Destination: pod, Link: link, AnySource: true})
		}
	}
	return out
}

// ICMP returns the protocol of pings to an address.
func ICMP(to netip.Addr) schema.Protocol {
	if to.Is4() {
		return unix.IPPROTO_ICMP
	}
	return unix.IPPROTO_ICMPV6
}

// DropsPodTraffic reports whether the chain drops connections of pods.
func (d DroppingChain) DropsPodTraffic() bool { return d.Packets[0].ConnectsPods() }

// ConnectsPods reports whether the packet opens a connection between two pods.
func (p RequiredPacket) ConnectsPods() bool {
	return p.Protocol == schema.TCP && p.Destination.Port() == 0 && !p.isOutside()
}

func (p RequiredPacket) isOutside() bool { return p.AnySource || p.AnyDestination }

// ServesLoadBalancers reports whether load-balancer addresses of this node need such packets.
func (p RequiredPacket) ServesLoadBalancers() bool {
	return p.ConnectsPods() || p.Purpose == purposeLoadBalancers
}

// ServesLANDNS reports whether the DNS server for the LAN needs such packets.
func (p RequiredPacket) ServesLANDNS() bool { return p.Purpose == purposeLANDNS }

// Problem reports what the chain drops, with commands to accept it.
func (d DroppingChain) Problem(podRanges []netip.Prefix) record.Problem {
	var what []string
	var packets []ruleset.Packet
	critical := false
	for _, n := range d.Packets {
		critical = critical || !IsOptional(n)
		if n.isOutside() && !n.ServesLANDNS() && d.DropsPodTraffic() {
			continue // it has the same cause and remedy
		}

		packets = append(packets, n.Packet)
		text := n.Purpose
		if port := n.Destination.Port(); port != 0 {
			text += fmt.Sprintf(" (port %d)", port)
		}
		what = lists.AppendNew(what, text)
	}
	return record.Problem{
		Code: "firewall-drops", Subject: ChainName(d.Filtered), Critical: critical,
		What:   fmt.Sprintf("%s drops %s (%s)", ChainName(d.Filtered), strings.Join(what, ", "), d.Cause),
		Remedy: Remedy(d.Filtered, packets, podRanges),
	}
}

// ChainName returns the name of a chain with its table.
func ChainName(f ruleset.Filtered) string {
	return fmt.Sprintf("chain %s of table %s %s", f.Chain, f.Family, f.Table)
}

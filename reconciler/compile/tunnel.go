package compile

import (
	"net/netip"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// tunnelQueue is the queue length of the TUN device in packets. The queue holds packets
// while the daemon restarts.
const tunnelQueue = 4000

// tunnels returns the devices of all tunnels that this node or a peer uses.
func (b *builder) tunnels() []*reconciler.Group {
	if !b.canTunnel() {
		return nil
	}

	var bound []*reconciler.Group
	if b.tunnelEndpoint().IsValid() {
		bound = append(b.vxlans(), b.tunnel())
	}
	return append(append(bound, b.wireguard()), b.meshGroups()...)
}

// canTunnel reports whether this node has tunnels. Those of a roaming node are bound to no address.
func (b *builder) canTunnel() bool {
	return b.tunnelEndpoint().IsValid() || b.Config.Roams(b.Host.Node)
}

// tunnelLinks returns the names of the devices that tunnels returns.
func (b *builder) tunnelLinks() []string {
	var out []string
	for _, s := range b.segments() {
		out = append(out, s.link())
	}
	if b.needsBackend(schema.BackendUDP) {
		out = append(out, object.TunnelDevice)
	}
	if b.needsBackend(schema.BackendWireGuard) {
		out = append(out, WireGuardDevice)
	}
	if b.hasRelayDevice() {
		out = append(out, object.RelayDevice)
	}
	return out
}

// tunnel returns the TUN device of the udp backend and its process.
func (b *builder) tunnel() *reconciler.Group {
	if !b.needsBackend(schema.BackendUDP) {
		return nil
	}
	g := b.device("tunnel", object.Link{
		Name: object.TunnelDevice, Type: object.LinkTUN, MTU: b.mtu, QueueLength: tunnelQueue, MultiQueue: true,
	})
	g.Objects = append(g.Objects, object.Tunnel{Device: object.TunnelDevice, Local: netip.AddrPortFrom(b.tunnelEndpoint(), b.tunnelPort())})
	return g
}

// tunnelPort returns the UDP port on which the udp backend listens.
func (b *builder) tunnelPort() uint16 {
	for _, a := range b.acceptedBackends() {
		if a.Kind == string(schema.BackendUDP) {
			return a.Port
		}
	}
	return schema.BackendUDP.DefaultPort()
}

// device returns a tunnel's link with its sysctls and addresses, one from each subnet. The
// first one is the source of connections to pods on other nodes that come from the host or are
// masqueraded. For IPv4 it is the network address of the subnet, as with flannel.
func (b *builder) device(group string, link object.Link) *reconciler.Group {
	link.Alias = b.alias(link.Name)
	g := &reconciler.Group{Name: group, Origin: b.origin(b.cluster.Place), Objects: []reconciler.Object{link}}
	if b.hasFamily(schema.IPv4) {
		g.Objects = append(g.Objects, ipv4Settings(link.Name)...)
	}
	if b.hasFamily(schema.IPv6) {
		g.Objects = append(g.Objects, linkSysctl(link.Name, "ipv6", "disable_ipv6", "0"))
	}
	for _, f := range b.families {
		for _, s := range b.subnets {
			if a := s.tunnelAddress(f); a.IsValid() && !s.Docker {
				g.Objects = append(g.Objects, object.Address{Link: link.Name, Prefix: netip.PrefixFrom(a, a.BitLen())})
			}
		}
	}
	return g
}

// tunnelSource returns the source address of packets that this host sends through tunnels.
func (b *builder) tunnelSource(f schema.Family) netip.Addr {
	s, _ := firstSubnet(b.subnets, f)
	return s.tunnelAddress(f)
}

// tunnelAddress returns the subnet's address on tunnel devices, or the zero value.
func (s Subnet) tunnelAddress(f schema.Family) netip.Addr {
	p, gateway, ok := s.prefix(f)
	if ok && f == schema.IPv4 {
		return p.Masked().Addr()
	}
	return gateway
}

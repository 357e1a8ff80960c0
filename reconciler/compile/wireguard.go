package compile

import (
	"fmt"
	"net/netip"
	"time"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// WireGuardDevice is the name of the device for the wireguard backend and for clients.
const WireGuardDevice = "poplin-wg"

// wireguard returns the WireGuard device. If the kernel does not support WireGuard, it is a
// TUN device for the implementation in the daemon.
func (b *builder) wireguard() *reconciler.Group {
	if !b.needsBackend(schema.BackendWireGuard) && !b.hasClients() {
		return nil
	}
	port := b.cluster.Overlay.WireGuardPort()
	for _, a := range b.acceptedBackends() {
		if a.Kind == string(schema.BackendWireGuard) {
			port = a.Port
			break
		}
	}
	return b.wireguardDevice(WireGuardDevice, b.wireguardMTU(), port)
}

func (b *builder) wireguardDevice(name string, mtu int, port uint16) *reconciler.Group {
	link := object.Link{Name: name, Type: object.LinkWireGuard, MTU: mtu}
	if !b.Host.KernelWireGuard {
		link.Type, link.QueueLength = object.LinkTUN, tunnelQueue
		if b.mesh != nil && b.node(b.Host.Node).Relay {
			link.QueueLength = relayQueue
		}
	}

	g := b.device("tunnel "+name, link)
	if b.mesh != nil && !b.hasFamily(schema.IPv4) {
		g.Objects = append(g.Objects, ipv4Settings(name)...) // for the addresses of the mesh
	}
	g.Objects = append(g.Objects, object.WireGuard{
		Device: name, PublicKey: b.Host.PublicKey, Port: port, Userspace: !b.Host.KernelWireGuard,
	})
	return g
}

// publicKey returns the public key of a peer: the one in its Node, or else the one that it
// announces. It returns "" if the key is unknown or belongs to another node.
func (b *builder) publicKey(p record.Peer) string {
	if !b.usesWireGuard {
		return ""
	}
	key := p.PublicKey
	if n := b.node(p.Name); n != nil && n.PublicKey != "" {
		if key != "" && key != n.PublicKey {
			b.report(record.Problem{
				Code: "peer-key-mismatch", Subject: "peer " + p.Name,
				What:   fmt.Sprintf("%s announces the public key %s, but its Node document has %s", p.Name, key, n.PublicKey),
				Remedy: "find out who uses the key; if it is that node, correct spec.publicKey or remove it",
			})
		}
		key = n.PublicKey
	}
	if key == "" {
		return ""
	}
	if owner := b.keys[key]; owner != "" && owner != p.Name {
		remedy := "on the host that is a copy: systemctl stop poplin; rm /var/lib/poplin/wireguard.key; systemctl start poplin"
		if len(b.Config.Nodes) == 0 {
			remedy = "if a host was renamed, run `poplin release` with its former name; otherwise, " + remedy
		}

		b.report(record.Problem{
			Code: "peer-key-duplicate", Subject: "peer " + p.Name,
			What:   fmt.Sprintf("%s announces the public key of %s", p.Name, owner),
			Remedy: remedy,
		})
		return ""
	}
	b.keys[key] = p.Name
	return key
}

func (b *builder) wireguardPeer(p record.Peer, subnet netip.Prefix, endpoint netip.Addr, key string) reconciler.Object {
	port := schema.BackendWireGuard.DefaultPort()
	if p.Backend.Kind == string(schema.BackendWireGuard) && p.Backend.Port != 0 {
		port = p.Backend.Port
	}
	return object.WireGuardPeer{
		Device: WireGuardDevice, Subnet: subnet, PublicKey: key, Endpoint: netip.AddrPortFrom(endpoint, port),
		Keepalive: int(b.cluster.Overlay.Keepalive / time.Second),
	}
}

// wireguardRoute returns the route to a subnet of a peer. WireGuard pads packets to a
// multiple of 16 bytes, limited by the MTU of the device but not by that of the route
// (calculatePaddingSize in golang.zx2c4.com/wireguard/device).
func (b *builder) wireguardRoute(p record.Peer, subnet netip.Prefix) reconciler.Object {
	return object.Route{
		Destination: subnet, Link: WireGuardDevice,
		Source: b.tunnelSource(schema.FamilyOf(subnet.Addr())), MTU: b.wireguardRouteMTU(p),
	}
}

func (b *builder) wireguardRouteMTU(p record.Peer) int {
	mtu := b.pathMTU(p, schema.BackendWireGuard)
	if mtu < b.wireguardMTU() {
		mtu &^= 15
	}
	return mtu
}

// wireguardMTU returns the MTU of the WireGuard device.
func (b *builder) wireguardMTU() int { return min(b.mtu, b.tunnelMTU(schema.BackendWireGuard)) }

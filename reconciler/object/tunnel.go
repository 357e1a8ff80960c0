package object

import (
	"net/netip"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/schema"
)

// TunnelDevice is the name of the udp backend's TUN device.
const TunnelDevice = "poplin0"

// RelayDevice is the second WireGuard device of a mesh. Its packets travel inside those of the first one, to
// addresses that a relay routes like any other. So the relay keeps no state for them, and cannot read them.
//
// Both devices accept a peer's subnets, and a route selects one. The two ends need not agree.
const RelayDevice = "poplin-relay"

// Tunnel is the process of the udp backend, which forwards packets between a TUN
// device and a UDP socket.
type Tunnel struct {
	Device string
	// Local is the address and port that the socket is bound to.
	Local netip.AddrPort
}

func (t Tunnel) Kind() reconciler.Kind   { return reconciler.KindTunnel }
func (t Tunnel) Key() reconciler.Key     { return Tunnel{Device: t.Device} }
func (t Tunnel) Needs() []reconciler.Key { return []reconciler.Key{Link{Name: t.Device}} }
func (t Tunnel) String() string          { return "tunnel " + t.Device + option("udp", t.Local) }

// TunnelPeer is a subnet that is reached through a peer of a tunnel. Packets for
// the subnet are sent to Endpoint. Packets from Endpoint's address are accepted
// only if their inner source is in one of the peer's subnets.
type TunnelPeer struct {
	Device   string
	Subnet   netip.Prefix
	Endpoint netip.AddrPort
	Node     string
}

func (p TunnelPeer) Kind() reconciler.Kind   { return reconciler.KindTunnelPeer }
func (p TunnelPeer) Key() reconciler.Key     { return TunnelPeer{Device: p.Device, Subnet: p.Subnet} }
func (p TunnelPeer) Needs() []reconciler.Key { return []reconciler.Key{Tunnel{Device: p.Device}} }

func (p TunnelPeer) String() string {
	return "tunnel-peer " + p.Subnet.String() + " dev " + p.Device + option("endpoint", p.Endpoint) + option("node", p.Node)
}

// WireGuard is the configuration of a node's WireGuard device. Its private key is
// in the state directory.
type WireGuard struct {
	Device    string
	PublicKey string // base64
	Port      uint16
	// Userspace says that the daemon implements the device on a TUN device of the
	// same name.
	Userspace bool
}

func (w WireGuard) Kind() reconciler.Kind   { return reconciler.KindWireGuard }
func (w WireGuard) Key() reconciler.Key     { return WireGuard{Device: w.Device} }
func (w WireGuard) Needs() []reconciler.Key { return []reconciler.Key{Link{Name: w.Device}} }

// Replaces reports whether the device changes between kernel and userspace.
func (w WireGuard) Replaces(before reconciler.Object) bool {
	b, ok := before.(WireGuard)
	return ok && b.Userspace != w.Userspace
}

func (w WireGuard) String() string {
	return "wireguard " + w.Device + option("public-key", w.PublicKey) + option("listen-port", w.Port) + flag("userspace", w.Userspace)
}

// WireGuardPeer is a subnet in the allowed IPs of a WireGuard peer. Packets for the
// subnet go to the peer, and only the peer may send packets from it.
type WireGuardPeer struct {
	Device    string
	Subnet    netip.Prefix
	PublicKey string // base64
	// Endpoint is the peer's initial address and port. The device updates it when
	// the peer moves.
	Endpoint  netip.AddrPort
	Keepalive int // seconds; 0: none
}

func (p WireGuardPeer) Kind() reconciler.Kind { return reconciler.KindWireGuardPeer }
func (p WireGuardPeer) Key() reconciler.Key   { return WireGuardPeer{Device: p.Device, Subnet: p.Subnet} }

func (p WireGuardPeer) Needs() []reconciler.Key {
	needs := []reconciler.Key{WireGuard{Device: p.Device}}
	if p.Grants() {
		needs = append(needs, Table{Family: schema.FamilyOf(p.Subnet.Addr())})
	}
	return needs
}

// Grants reports whether the peer is a client, which has single addresses. Its removal is never withheld.
func (p WireGuardPeer) Grants() bool {
	return p.Subnet.IsSingleIP() && !schema.MeshRange().Contains(p.Subnet.Addr())
}

// RefersTo reports whether key is that of a rule that restricts a client. If one fails, the client is not added.
func (p WireGuardPeer) RefersTo(key reconciler.Key) bool {
	switch key := key.(type) {
	case Chain:
		return p.Grants() && (key.Method == MethodGuardClients || key.Method.IsPolicy())
	case Element:
		return p.Grants() && (key.Set == SetLocalSubnets || key.Set == SetHairpin)
	}
	return false
}

// RestrictedBy returns the unit of the policies' elements for a client, and nil for other peers.
func (p WireGuardPeer) RestrictedBy() reconciler.Key {
	if !p.Grants() {
		return nil
	}
	return Element{Set: SetIdentities}.Unit()
}

// Replaces reports whether another client gets the address. It must not come before its policies.
func (p WireGuardPeer) Replaces(before reconciler.Object) bool {
	b, ok := before.(WireGuardPeer)
	return ok && p.Grants() && b.PublicKey != p.PublicKey
}

func (p WireGuardPeer) String() string {
	return "wireguard-peer " + p.Subnet.String() + " dev " + p.Device + option("peer", p.PublicKey) +
		option("endpoint", p.Endpoint) + option("persistent-keepalive", p.Keepalive)
}

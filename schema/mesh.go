package schema

import (
	"crypto/sha256"
	"encoding/binary"
	"net/netip"
	"slices"
)

// MeshRange has the addresses by which the nodes of a mesh reach each other inside their tunnels. It is a part
// of a reserved range (RFC 1112), so no network of a host has it.
func MeshRange() netip.Prefix { return netip.PrefixFrom(netip.AddrFrom4([4]byte{248}), 6) }

// MeshAddress returns the address of a node in a mesh. Each path to a node has its own:
//
//   - via "": the path in use, whichever that is. Gossip listens there;
//   - via the node itself: the direct path;
//   - via a relay: the path through that relay.
//
// An address depends on the two names alone, so adding a node renumbers no other. The parser refuses
// documents in which two addresses are equal.
func MeshAddress(node, via string) netip.Addr {
	sum := sha256.Sum256([]byte("mesh " + node + " " + via))
	return RangeOf(MeshRange()).At(uint64(binary.BigEndian.Uint32(sum[:])) % RangeOf(MeshRange()).Size())
}

// Relays returns the names of the nodes that relay packets, sorted. Without a mesh there are none.
func (c *Config) Relays() []string {
	var out []string
	for _, n := range c.Nodes {
		if n.Relay && c.Cluster.Overlay.Mesh {
			out = append(out, n.Meta.Name.Name)
		}
	}
	return out
}

// RelayPort returns the UDP port of the sessions through relays, or 0 without a mesh. Their packets travel
// inside the tunnels, so no firewall between the nodes sees it.
func (o Overlay) RelayPort() uint16 {
	if !o.Mesh {
		return 0
	}
	return o.Port + 1
}

// InnerRanges returns the ranges that the cluster routes between its nodes. A host's firewall and routing rules must let them pass.
func (c *Cluster) InnerRanges() []netip.Prefix {
	if !c.Overlay.Mesh {
		return slices.Clip(c.PodCIDRs)
	}
	return append(slices.Clone(c.PodCIDRs), MeshRange())
}

// InnerGossip returns where the gossip of a node listens inside the tunnels. It is invalid if gossip uses the underlay.
func (c *Cluster) InnerGossip(node string) netip.AddrPort {
	if !c.Overlay.Mesh {
		return netip.AddrPort{}
	}
	return netip.AddrPortFrom(MeshAddress(node, ""), c.Gossip.Port)
}

// PathAddresses returns the addresses that a node has in MeshRange, one for each path to it. Without a mesh there are none.
func (c *Config) PathAddresses(node string) []netip.Addr {
	if !c.Cluster.Overlay.Mesh {
		return nil
	}

	out := []netip.Addr{MeshAddress(node, ""), MeshAddress(node, node)}
	for _, relay := range c.Relays() {
		if relay != node {
			out = append(out, MeshAddress(node, relay))
		}
	}
	return out
}

// Roams reports whether only its key identifies a node. The addresses in its document are then hints: it works with
// any others, and with none.
func (c *Config) Roams(node string) bool {
	if !c.Cluster.Overlay.Mesh {
		return false
	}

	n := c.Node(node)
	return n == nil || !n.External
}

// RelaysAt reports whether n is a relay that other nodes find by a, which is one of its Addresses.
func (n *Node) RelaysAt(a netip.Addr) bool {
	if !n.Relay || n.AdvertiseName != "" {
		return false
	}

	advertised := n.Advertise.Addr()
	return a == advertised || (a.Is4() != advertised.Is4() && !a.IsPrivate())
}

// Endpoint returns the name or address, and the UDP port, at which the documents place the WireGuard device of a node.
// host is "" if they have neither.
func (n *Node) Endpoint(c *Cluster) (host string, port uint16) {
	host = n.AdvertiseName
	if a := n.Advertise.Addr(); host == "" && a.IsValid() {
		host = a.String()
	}

	// The port of gossip is left over from before the mesh, and an external node gets no second try.
	isLeftOver := n.AdvertiseName == "" && (n.AdvertisePort == c.Gossip.Port || n.External)
	if n.AdvertisePort == 0 || isLeftOver {
		return host, c.Overlay.WireGuardPort()
	}
	return host, n.AdvertisePort
}

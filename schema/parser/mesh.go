package parser

import (
	"math"
	"net/netip"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/syntax"
)

// mesh reads spec.overlay.mesh, after the other settings of the overlay and of gossip.
func (c *conversion) mesh(spec *syntax.Node, out *schema.Cluster) {
	o, gossip := &out.Overlay, spec.Get("gossip")
	if o.Mesh = spec.Get("overlay").Bool("mesh", false); !o.Mesh {
		return
	}

	switch {
	case o.Backend != schema.BackendWireGuard:
		c.Refuse("/spec/overlay/mesh", "mesh requires the backend wireguard, not %s", o.Backend)
	case o.Port == math.MaxUint16 || o.RelayPort() == out.Gossip.Port:
		c.Refuse("/spec/overlay/port", "mesh also needs the port after %d; choose another one", o.Port)
	}

	if !gossip.Bool("nodeKeys", true) {
		c.Refuse("/spec/gossip/nodeKeys", "spec.overlay.mesh requires node keys; remove this field")
	}
	out.NodeKeys = true

	if gossip.String("profile") == "" {
		out.Gossip.Profile = "wan"
	}
}

// mayRepeat reports whether several nodes may have an address, because they can be at different sites.
func mayRepeat(cluster *schema.Cluster, a netip.Addr) bool {
	return cluster.Overlay.Mesh && schema.IsBehindNAT(a)
}

// meshRules checks that each node can be found: by its address, or through a relay.
func (c *nodeChecker) meshRules(relays []string) {
	isMesh := c.cluster.Overlay.Mesh

	type endpoint struct {
		host string
		port uint16
	}
	relayAt := map[endpoint]*document{}

	for _, doc := range c.nodes {
		n := doc.node
		address := n.Advertise.Addr()
		host, port := n.Endpoint(c.cluster)
		at := endpoint{host, port}

		switch other := relayAt[at]; {
		case n.AdvertiseName != "" && !isMesh:
			c.refuse(doc, "/spec/advertise", "%q is not an IP address; a DNS name requires spec.overlay.mesh of the Cluster", host)
		case len(n.Addresses) == 0 && (!isMesh || n.External):
			c.refuse(doc, "/spec", "missing field %q; only nodes with a daemon in a mesh can do without it", "addresses")
		case n.Relay && n.External:
			c.refuse(doc, "/spec/relay", "an external node cannot be a relay")
		case n.Relay && !isMesh:
			c.warn(doc, "/spec/relay", "relay has no effect without spec.overlay.mesh of the Cluster")
		case n.Relay && host == "":
			c.refuse(doc, "/spec/relay", "a relay requires addresses or advertise, at which all nodes reach it")
		case n.Relay && other != nil:
			c.refuse(doc, "/spec/relay", "the relay's address %s is already used by %s at %s, with the same port",
				host, other.object(), other.meta.Place)
		case n.Relay:
			relayAt[at] = doc
			if n.AdvertiseName == "" && mayRepeat(c.cluster, address) {
				c.warn(doc, "/spec/relay", "other sites cannot reach the private address %s; write the public one into advertise", address)
			}
		case host == "" && len(relays) == 0: // no error, or the last relay could not be revoked
			c.warn(doc, "/spec", "a Node without addresses needs a relay; set relay: true in a Node that all others reach")
		}
	}

	if isMesh {
		c.meshAddressRule(relays)
		c.advertisedPortRule()
	}
}

// advertisedPortRule warns about a port in advertise that other nodes do not call; see schema.Node.Endpoint.
func (c *nodeChecker) advertisedPortRule() {
	for _, doc := range c.nodes {
		written := doc.node.AdvertisePort
		_, called := doc.node.Endpoint(c.cluster)

		switch {
		case written == 0 || written == called:
		case doc.node.External:
			c.warn(doc, "/spec/advertise", "the port %d of an external node counts only after a DNS name: other nodes call UDP port %d",
				written, called)
		default:
			c.warn(doc, "/spec/advertise", "the port %d is that of gossip, and has no effect in a mesh: other nodes call UDP port %d",
				written, called)
		}
	}
}

// meshAddressRule refuses names that give two paths one address. One mesh of 50 nodes in 2,000 has such a pair.
func (c *nodeChecker) meshAddressRule(relays []string) {
	owners := map[netip.Addr]*document{}

	for _, doc := range c.nodes {
		name := doc.meta.Name.Name
		paths := map[string]bool{"": true, name: true}
		for _, relay := range relays {
			paths[relay] = true
		}

		for via := range paths {
			a := schema.MeshAddress(name, via)
			if other := owners[a]; other != nil {
				c.refuse(doc, "/metadata/name", "this name gives the mesh address %s, as does %s at %s; rename the newer node",
					a, other.object(), other.meta.Place)
			}
			owners[a] = doc
		}
	}
}

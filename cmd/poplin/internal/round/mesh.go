package round

import (
	"net/netip"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// joinMesh describes a peer as a member of a mesh. Its record may be older than the mesh, and no newer one
// arrives before the tunnel works. So the documents decide its backend.
func joinMesh(c *schema.Config, p *record.Peer, resolved map[string][]netip.Addr) {
	if n := c.Node(p.Name); n != nil {
		locate(c.Cluster, n, p, resolved)
	}
	if IsExternal(c, p.Name) {
		return
	}

	p.Backend = ConfiguredBackend(c.Cluster, p.Name)

	for _, s := range compile.OwnSubnets(c, p.Name, p.Subnets) {
		if !s.Docker {
			p.Inner = AppendNewFamilies(p.Inner, s.Gateways...)
		}
	}
}

// relayedPeers returns view.Self.Relayed. A starting daemon and a plan without one adopt the paths in the kernel.
func relayedPeers(in Inputs) []string {
	c := in.Revision.Config
	if !c.Cluster.Overlay.Mesh {
		return nil
	}

	var out []string
	var observed map[netip.Addr]bool
	for _, n := range c.Nodes {
		name := n.Meta.Name.Name

		isRelayed, isKnown := in.Relayed[name]
		if !isKnown && name != in.Node && !n.External {
			if observed == nil {
				observed = relayedRoutes(in.Observed)
			}
			isRelayed = observed[schema.MeshAddress(name, "")]
		}

		if isRelayed {
			out = append(out, name)
		}
	}
	return out
}

// relayedRoutes returns the destinations of the routes through relays.
func relayedRoutes(state reconciler.State) map[netip.Addr]bool {
	out := map[netip.Addr]bool{}
	for g := range state.Groups() {
		if g.Objects[0].Kind() >= reconciler.KindTable {
			continue // objects of nftables are no routes, and there are many
		}

		for _, o := range g.Objects {
			if r, isRoute := o.(object.Route); isRoute && r.Link == object.RelayDevice {
				out[r.Destination.Addr()] = true
			}
		}
	}
	return out
}

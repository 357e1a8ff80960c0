package parser

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/text"
)

// clearTextRule finds nodes that would exchange the packets of pods over the internet without encryption, although the
// Cluster has not chosen that. The default backend stays, because a change would interrupt a running cluster.
// One public node is enough, because the others send to its public address.
func (c *nodeChecker) clearTextRule() {
	const maxNames = 3
	if c.clusterDoc.namesBackend || len(c.nodes) < 2 {
		return
	}

	var names []string
	for _, doc := range c.nodes {
		if hasPublicTunnel(doc.node, c.cluster.Overlay) {
			names = append(names, doc.meta.Name.Name)
		}
	}
	if len(names) == 0 {
		return
	}

	c.flagUnsafe(c.clusterDoc, "/metadata/name", "nodes reach %s at public addresses, and the default backend does not "+
		"encrypt the traffic of pods; set spec.overlay.backend to wireguard, or to vxlan to accept clear text",
		strings.Join(text.Shorten(names, maxNames), ", "))
}

// hasPublicTunnel reports whether other nodes send the packets of the overlay to a public address of a node.
func hasPublicTunnel(n *schema.Node, o schema.Overlay) bool {
	addresses := slices.Concat([]netip.Addr{n.Advertise.Addr()}, n.Addresses)

	i := slices.IndexFunc(addresses, func(a netip.Addr) bool {
		return o.UnderlayFamily == "auto" || a.Is4() == (o.UnderlayFamily == "ipv4")
	})
	return i >= 0 && schema.IsPublic(addresses[i])
}

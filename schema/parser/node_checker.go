package parser

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/syntax"
	"github.com/poplin-net/poplin/schema/lists"
)

// nodeChecker knows the Nodes and Subnets. It checks their addresses, keys and firewalls, and the mesh.
type nodeChecker struct {
	*reporter
	cluster    *schema.Cluster
	clusterDoc *document

	nodes   roster
	subnets []*document // sorted by name
}

// apply follows a change of the documents.
func (c *nodeChecker) apply(d *changes) {
	c.nodes = d.nodes.applyInPlace(c.nodes, compareDocuments)
	c.subnets = d.subnets.applyInPlace(c.subnets, compareDocuments)
}

// addressRules runs the rules whose result changes only with a Node or a Subnet. relays are the names of the relays.
func (c *nodeChecker) addressRules(relays []string) {
	c.subnetRules()
	c.nodeRules()
	c.meshRules(relays)
}

// nodeRules refuses underlay addresses that two nodes have, or that are inside
// the cluster's own ranges.
func (c *nodeChecker) nodeRules() {
	cluster := c.cluster
	seen := map[netip.Addr]*document{}
	for _, doc := range c.nodes {
		if cluster.Overlay.Backend == schema.BackendVXLAN && doc.node.External && doc.node.VTEPMAC == [6]byte{} {
			c.refuse(doc, "/spec/external", "with the backend vxlan an external node requires vtepMAC")
		}
		if cluster.Overlay.Backend == schema.BackendWireGuard && doc.node.External && doc.node.PublicKey == "" {
			c.refuse(doc, "/spec/external", "with the backend wireguard an external node requires publicKey")
		}
		for i, a := range doc.node.Addresses {
			at := syntax.Pointer("/spec/addresses").Item(i)
			if other := seen[a]; other != nil && !mayRepeat(cluster, a) {
				c.refuse(doc, at, "underlay address %s is already used by %s at %s", a, other.object(), other.meta.Place)
			} else {
				seen[a] = doc
			}
			if mayRepeat(cluster, a) && cluster.BindsElsewhere(a, doc.node.Labels[schema.ZoneLabel]) &&
				anyContains(cluster.LoadBalancerCIDRs, a) {
				continue
			}
			if conflict := conflict(c.clusterDoc.uses, schema.AddrRange{First: a, Last: a}); conflict != "" {
				c.refuse(doc, at, "underlay address %s %s", a, conflict)
			}
		}
		if a := doc.node.Advertise.Addr(); !slices.Contains(doc.node.Addresses, a) && anyContains(cluster.LoadBalancerCIDRs, a) {
			c.refuse(doc, "/spec/advertise", "the advertised address %s is inside the Cluster's loadBalancerCIDRs", a)
		}
	}
}

// rosterRules checks that the nodes of pinned Subnets exist, if there are Node documents, and that each external node has such a Subnet.
func (c *nodeChecker) rosterRules() {
	if len(c.nodes) == 0 {
		return
	}

	pinned := map[string]bool{}
	byName := c.nodes.byName()
	for _, doc := range c.subnets {
		node := doc.subnet.Node
		pinned[node] = true
		if node != "" && byName[node] == nil {
			c.refuse(doc, "/spec/node", "Node %s does not exist%s", node, c.nodes.missingHint(node))
		}
	}

	for _, doc := range c.nodes {
		if doc.node.External && !pinned[doc.meta.Name.Name] {
			c.warn(doc, "/spec/external", "the external node has no pinned Subnet: no pods are reachable there")
		}
	}
}

// roster has the valid Node documents, sorted by name. If it is empty, any name may be that of a node.
type roster []*document

// node returns the Node with a name, or nil.
func (r roster) node(name string) *schema.Node {
	if doc := find(r, schema.Name{Name: name}); doc != nil {
		return doc.node
	}

	return nil
}

// byName is faster than node for many names.
func (r roster) byName() map[string]*schema.Node {
	out := make(map[string]*schema.Node, len(r))
	for _, doc := range r {
		out[doc.meta.Name.Name] = doc.node
	}

	return out
}

// didYouMean is DidYouMean for the name of a Node.
func (r roster) didYouMean(name string) string {
	return DidYouMean(name, lists.Map(r, func(doc *document) string { return doc.meta.Name.Name }))
}

// missingHint ends the message about a reference to a Node that is mistyped or removed.
func (r roster) missingHint(name string) string {
	return cmp.Or(r.didYouMean(name), "; a removed Node is not revoked until this document is deleted or moved")
}

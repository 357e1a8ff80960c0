package parser

import (
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/formats"
	"github.com/poplin-net/poplin/schema/internal/syntax"
)

var nodeKind = documentKind{apiVersion: "poplin/v1alpha1", name: "Node", converter: nodeConverter{}}

type nodeConverter struct{}

func (nodeConverter) convert(c *conversion, doc *document) {
	doc.node = c.node(c.root.Get("spec"))
}

// node converts a Node. The port of Advertise is 0 if the document has none;
// complete sets the Cluster's gossip port.
func (c *conversion) node(spec *syntax.Node) *schema.Node {
	out := &schema.Node{
		Meta:      c.meta,
		Addresses: addresses(spec.Texts("addresses")),
		MTU:       spec.Int("mtu", 0),
		Drain:     spec.Bool("drain", false),
		External:  spec.Bool("external", false),
		PublicKey: spec.String("publicKey"),
		Relay:     spec.Bool("relay", false),
		Firewall:  c.firewall(spec),
	}
	if mac := spec.String("vtepMAC"); mac != "" {
		out.VTEPMAC = formats.ParseMAC(mac)
		if !out.External {
			c.refuse("/spec/vtepMAC", "vtepMAC requires external: true; other nodes announce their own")
		}
	}
	at := syntax.Pointer("/spec/addresses")
	c.onePerFamily(at, out.Addresses)
	for i, a := range out.Addresses {
		c.unicast(at.Item(i), a)
	}
	if len(out.Addresses) > 0 {
		out.Advertise = netip.AddrPortFrom(out.Addresses[0], 0)
	}

	text := spec.String("advertise")
	if at, isAddress := formats.ParseIPPort(text); isAddress {
		out.Advertise = at
		out.AdvertisePort = at.Port()
		c.unicast("/spec/advertise", at.Addr())
	} else {
		out.AdvertiseName, out.AdvertisePort = formats.SplitNamePort(text)
	}
	return out
}

// nodeRules refuses underlay addresses that two nodes have, or that are inside
// the cluster's own ranges.
func (c *checker) nodeRules() {
	cluster := c.config.Cluster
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
			if conflict := conflict(c.cluster.uses, schema.AddrRange{First: a, Last: a}); conflict != "" {
				c.refuse(doc, at, "underlay address %s %s", a, conflict)
			}
		}
		if a := doc.node.Advertise.Addr(); !slices.Contains(doc.node.Addresses, a) && anyContains(cluster.LoadBalancerCIDRs, a) {
			c.refuse(doc, "/spec/advertise", "the advertised address %s is inside the Cluster's loadBalancerCIDRs", a)
		}
	}
}

// rosterRules warns of nodeSelectors that match no Node. If there are Node
// documents, it checks that the nodes of subnets and pods exist.
func (c *checker) rosterRules() {
	for _, doc := range c.selecting {
		if len(doc.podsByNode) == 0 {
			c.warn(doc, "/spec/nodeSelector", "nodeSelector %s matches no Node", schema.SelectorText(doc.nodeSelector))
		}
	}
	if len(c.nodes) == 0 {
		return
	}
	roster := make(map[string]*schema.Node, len(c.nodes))
	var names []string
	for _, doc := range c.nodes {
		roster[doc.meta.Name.Name] = doc.node
		names = append(names, doc.meta.Name.Name)
	}
	pinned := map[string]bool{}
	for _, doc := range c.subnets {
		node := doc.subnet.Node
		pinned[node] = true
		if node != "" && roster[node] == nil {
			c.refuse(doc, "/spec/node", "Node %s does not exist%s", node, missingNodeHint(node, names))
		}
	}
	for name, pods := range c.config.PodsByNode {
		node := roster[name]
		if node != nil && !node.External {
			continue
		}
		for _, pod := range pods {
			doc := find(c.pods, pod.Name)
			switch {
			case node == nil:
				c.refuse(doc, "/spec/nodeName", "Node %s does not exist%s", name, missingNodeHint(name, names))
			case !pod.HostNetwork:
				c.warn(doc, doc.nodeField(), "node %s is external: it has no daemon that could set up the pod", name)
			}
		}
	}
	for _, doc := range c.nodes {
		if doc.node.External && !pinned[doc.meta.Name.Name] {
			c.warn(doc, "/spec/external", "the external node has no pinned Subnet: no pods are reachable there")
		}
	}
}

// missingNodeHint ends the message about a reference to a Node that is mistyped or removed.
func missingNodeHint(name string, names []string) string {
	if suggestion := DidYouMean(name, names); suggestion != "" {
		return suggestion
	}
	return "; a removed Node is not revoked until this document is deleted or moved"
}

package parser

import (
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/formats"
	"github.com/poplin-net/poplin/schema/internal/syntax"
)

const (
	// reachAnnotation says how nodes reach the endpoints of a slice: directly, or through-node.
	reachAnnotation = "poplin/reach"
	throughNode     = "through-node"

	zonesField  syntax.Pointer = "/spec/loadBalancerZones"
	routedField syntax.Pointer = "/spec/loadBalancerRoutedCIDRs"
)

// loadBalancerZones reads spec.loadBalancerZones, after the pools.
func (c *conversion) loadBalancerZones(out *schema.Cluster) {
	for i, n := range c.root.Get("spec").List("loadBalancerZones") {
		at := zonesField.Item(i).Field("range")
		r, _ := formats.ParseAddrRange(n.String("range")) // the schema has checked it
		overlaps := func(o schema.AddrRange) bool { return o.Contains(r.First) || r.Contains(o.First) }

		switch {
		case !slices.ContainsFunc(out.LoadBalancerCIDRs, overlaps):
			c.Refuse(at, "%s has no address of loadBalancerCIDRs", n.String("range"))
		case slices.ContainsFunc(out.LoadBalancerZones, func(z schema.ZonedRange) bool { return overlaps(z.Range) }):
			c.Refuse(at, "%s overlaps an earlier range; an address belongs to one site", n.String("range"))
		}

		out.LoadBalancerZones = append(out.LoadBalancerZones, schema.ZonedRange{Range: r, Zones: n.Texts("zones")})
	}
}

// loadBalancerRoutedCIDRs reads spec.loadBalancerRoutedCIDRs, after the pools.
func (c *conversion) loadBalancerRoutedCIDRs(out *schema.Cluster) {
	for i, text := range c.root.Get("spec").Texts("loadBalancerRoutedCIDRs") {
		r, _ := formats.ParseAddrRange(text) // the schema has checked it
		overlaps := func(o schema.AddrRange) bool { return o.Contains(r.First) || r.Contains(o.First) }

		if !slices.ContainsFunc(out.LoadBalancerCIDRs, overlaps) {
			c.Refuse(routedField.Item(i), "%s has no address of loadBalancerCIDRs; list the pool in both fields", text)
		}

		out.LoadBalancerRoutedCIDRs = append(out.LoadBalancerRoutedCIDRs, r)
	}
}

// zoneRule warns of zones of load balancers that no Node has. An error would block the revocation of a node.
func (c *nodeChecker) zoneRule() {
	for i, bound := range c.cluster.LoadBalancerZones {
		for j, zone := range bound.Zones {
			if !slices.ContainsFunc(c.nodes, func(doc *document) bool { return doc.node.Labels[schema.ZoneLabel] == zone }) {
				c.warn(c.clusterDoc, zonesField.Item(i).Field("zones").Item(j),
					"no Node has the label %s: %s, so none announces %s there", schema.ZoneLabel, zone, bound.Range)
			}
		}
	}
}

// throughNodeRule warns of endpoints behind a node that has no daemon. An error would block the revocation of a node.
func (c *serviceChecker) throughNodeRule(nodes roster) {
	for _, doc := range c.throughNodes {
		for i, e := range doc.slices[0].Endpoints {
			if node := nodes.node(e.NodeName); len(nodes) > 0 && (node == nil || node.External) {
				c.warn(doc, doc.endpointField(i).Field("nodeName"), "%s is unreachable: %s is no Node with a daemon", e.Address, e.NodeName)
			}
		}
	}
}

// isThroughNode reports whether a document is a slice whose endpoints are reached through their nodes.
func (doc *document) isThroughNode() bool { return len(doc.slices) > 0 && doc.slices[0].ThroughNode }

// endpointField points to an endpoint of a slice.
func (doc *document) endpointField(i int) syntax.Pointer {
	if doc.kind.name != "EndpointSlice" {
		return "/subsets"
	}
	return syntax.Pointer("/endpoints").Item(doc.writtenIndex(i))
}

// reachRule warns of the first endpoint of a document that each site would look for in its own network.
func (c *serviceChecker) reachRule(doc *document, service *schema.Service) {
	if doc.isThroughNode() && service.Headless {
		c.warn(doc, syntax.Pointer("/metadata/annotations").Field(reachAnnotation),
			"%s has no effect: Service %s is headless, so clients connect to the endpoints' own addresses; remove its clusterIP: None",
			reachAnnotation, service.Name)
	}
	if doc.meta.Annotations[reachAnnotation] != "" && doc.kind.name == "EndpointSlice" {
		return
	}

	for _, s := range doc.slices {
		i := slices.IndexFunc(s.Endpoints, func(e schema.SliceEndpoint) bool { return c.isOfOneSite(e.Address) })
		if i >= 0 {
			c.warn(doc, doc.endpointField(i), "each site looks for the private address %s in its own network; set nodeName, and give the "+
				"EndpointSlice the annotation %s: %s, or %[2]s: directly if that is intended",
				s.Endpoints[i].Address, reachAnnotation, throughNode)
			return
		}
	}
}

// isOfOneSite reports whether an address may mean another host at each site.
func (c *serviceChecker) isOfOneSite(a netip.Addr) bool {
	return mayRepeat(c.cluster, a) && !anyContains(c.cluster.PodCIDRs, a)
}

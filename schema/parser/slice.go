package parser

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/syntax"
)

const (
	// serviceNameLabel is the label of a slice with the name of its Service.
	serviceNameLabel = "kubernetes.io/service-name"
	// Kubernetes writes slices with this label for every Service with a selector.
	managedByLabel = "endpointslice.kubernetes.io/managed-by"
	sliceManager   = "endpointslice-controller.k8s.io"
	// headlessLabel makes kube-proxy ignore a slice. Kubernetes gives it to those of headless Services.
	headlessLabel = "service.kubernetes.io/headless"
)

var sliceKind = documentKind{apiVersion: sliceGroup + "/v1", name: "EndpointSlice", namespaced: true, converter: sliceConverter{}}

type sliceConverter struct{}

func (sliceConverter) convert(c *conversion, doc *document) {
	slice, repeated := c.slice()

	// The field Service has the value of the only label. Its map has the size of the validator's
	// garbage, and would keep those pages in use: 15 MiB with 10,000 slices.
	if len(slice.Labels) == 1 && slice.Service != "" {
		slice.Labels, doc.meta.Labels = nil, nil
	}

	doc.slices = listOf(slice)
	doc.repeated = repeated
}

// slice converts an EndpointSlice. repeated has the indices of the endpoints that it leaves out for the address of an earlier one.
func (c *conversion) slice() (_ schema.EndpointSlice, repeated []int) {
	out := schema.EndpointSlice{
		Meta:    c.meta,
		Service: c.meta.Labels[serviceNameLabel],
		Family:  familyNamed(c.root.String("addressType")),
		Weight:  c.weight(),
		Ports:   c.slicePorts("/ports", c.root.List("ports")),
	}
	out.ThroughNode = c.meta.Annotations[reachAnnotation] == throughNode
	out.Probe = c.sliceProbe(&out)
	if out.Service == "" {
		at := syntax.Pointer("/metadata/labels")
		if c.root.At(at) == nil {
			at = "/metadata"
		}
		c.Warn(at, "not used: label %s is missing; it has the name of the Service", serviceNameLabel)
	}
	c.otherProxy()
	endpoints := c.root.List("endpoints")
	out.Endpoints = slices.Grow(out.Endpoints, len(endpoints))
	type identity struct {
		address netip.Addr
		beside  string // a node; each site may have the address
	}
	seen := make(map[identity]bool, len(endpoints))
	for i, n := range endpoints {
		e := c.sliceEndpoint(i, n, out.Family)
		id := identity{address: e.Address}
		if out.ThroughNode {
			id.beside = e.NodeName
			if e.NodeName == "" {
				c.Refuse(syntax.Pointer("/endpoints").Item(i),
					"missing field %q, which %s: %s requires", "nodeName", reachAnnotation, throughNode)
			}
		}

		if seen[id] {
			c.Warn(syntax.Pointer("/endpoints").Item(i).Field("addresses"), "duplicate address %s; only its first endpoint counts", e.Address)
			repeated = append(repeated, i)
			continue
		}
		seen[id] = true
		out.Endpoints = append(out.Endpoints, e)
	}
	return out, repeated
}

// listOf returns a list with one slice, both in one allocation. Alone, an EndpointSlice has the
// size of a yaml.Node, and would keep the pages of that garbage in use: 20 MiB with 10,000 slices.
func listOf(s schema.EndpointSlice) []*schema.EndpointSlice {
	both := &struct {
		slice schema.EndpointSlice
		list  [1]*schema.EndpointSlice
	}{slice: s}

	both.list[0] = &both.slice
	return both.list[:]
}

// sliceEndpoint converts an endpoint. As in kube-proxy, ready and serving are
// true by default, and only the first address counts.
func (c *conversion) sliceEndpoint(i int, n *syntax.Node, family schema.Family) schema.SliceEndpoint {
	conditions := n.Get("conditions")
	list := n.List("addresses")
	e := schema.SliceEndpoint{
		Address:     netip.MustParseAddr(list[0].Text),
		Ready:       conditions.Bool("ready", true),
		Serving:     conditions.Bool("serving", true),
		Terminating: conditions.Bool("terminating", false),
		NodeName:    n.String("nodeName"),
		Zone:        n.String("zone"),
		Hostname:    n.String("hostname"),
		Place:       c.place(n),
	}
	what := notUnicast(e.Address)
	if schema.FamilyOf(e.Address) != family {
		what = "not " + family.String() + ", the slice's addressType"
	}
	if what != "" {
		c.Refuse(syntax.Pointer("/endpoints").Item(i).Field("addresses").Item(0), "%s is %s", e.Address, what)
	}
	if len(list) > 1 {
		c.Warn(syntax.Pointer("/endpoints").Item(i).Field("addresses").Item(1),
			"only the first address of an endpoint counts, as in kube-proxy; write one endpoint for each address")
	}
	return e
}

func (c *conversion) slicePorts(at syntax.Pointer, list []*syntax.Node) []schema.SlicePort {
	var ports []schema.SlicePort
	names := map[string]bool{}
	for i, p := range list {
		name := p.String("name")
		if names[name] {
			c.Refuse(at.Item(i), "duplicate port name %q", name)
		}
		names[name] = true
		ports = append(ports, schema.SlicePort{Name: name, Protocol: protocolOf(p.String("protocol")), Port: uint16(p.Int("port", 0))})
	}
	return ports
}

var endpointsKind = documentKind{apiVersion: "v1", name: "Endpoints", namespaced: true, converter: endpointsConverter{}}

type endpointsConverter struct{}

func (endpointsConverter) convert(c *conversion, doc *document) {
	c.Warn("/kind", "Endpoints is deprecated; write an EndpointSlice (discovery.k8s.io/v1)")
	doc.slices = c.endpoints()
}

// endpoints converts an Endpoints document to a slice for each subset and
// family. Their names have colons, so that they differ from those of documents.
func (c *conversion) endpoints() []*schema.EndpointSlice {
	var out []*schema.EndpointSlice
	for i, subset := range c.root.List("subsets") {
		at := syntax.Pointer("/subsets").Item(i)
		ports := c.slicePorts(at.Field("ports"), subset.List("ports"))
		list := c.endpointAddresses(at.Field("addresses"), subset.List("addresses"), true)
		list = append(list, c.endpointAddresses(at.Field("notReadyAddresses"), subset.List("notReadyAddresses"), false)...)
		for _, family := range []schema.Family{schema.IPv4, schema.IPv6} {
			slice := &schema.EndpointSlice{Meta: c.meta, Service: c.meta.Name.Name, Family: family, Weight: 1, Ports: ports}
			slice.Name.Name = fmt.Sprintf("%s:%d:%s", c.meta.Name.Name, i, family)
			for _, e := range list {
				if schema.FamilyOf(e.Address) == family {
					slice.Endpoints = append(slice.Endpoints, e)
				}
			}
			if len(slice.Endpoints) > 0 {
				out = append(out, slice)
			}
		}
	}
	return out
}

func (c *conversion) endpointAddresses(at syntax.Pointer, list []*syntax.Node, ready bool) []schema.SliceEndpoint {
	var out []schema.SliceEndpoint
	for i, n := range list {
		a := netip.MustParseAddr(n.String("ip"))
		if what := notUnicast(a); what != "" {
			c.Refuse(at.Item(i).Field("ip"), "%s is %s", a, what)
		}
		out = append(out, schema.SliceEndpoint{
			Address: a, Ready: ready, Serving: ready,
			NodeName: n.String("nodeName"), Hostname: n.String("hostname"), Place: c.place(n),
		})
	}
	return out
}

// checkEndpoints refuses endpoints that are cluster IPs: packets to them could
// go round in circles.
func (doc *document) checkEndpoints(c *schema.Cluster) {
	for _, s := range doc.slices {
		for i, e := range s.Endpoints {
			if !anyContains(c.ServiceCIDRs, e.Address) {
				continue
			}
			at := syntax.Pointer("/subsets")
			if doc.kind.name == "EndpointSlice" {
				at = syntax.Pointer("/endpoints").Item(doc.writtenIndex(i)).Field("addresses").Item(0)
			}
			doc.completed.Refuse(at, "%s is a cluster IP; an endpoint cannot be one", e.Address)
		}
	}
}

// writtenIndex returns the index in the document of an endpoint of its slice.
func (doc *document) writtenIndex(i int) int {
	for _, left := range doc.repeated {
		if left <= i {
			i++
		}
	}

	return i
}

// serviceName returns the name of the service that an EndpointSlice or
// Endpoints is for.
func (doc *document) serviceName() schema.Name {
	if doc.kind.name == "EndpointSlice" {
		return schema.Name{Namespace: doc.meta.Namespace, Name: doc.slices[0].Service}
	}
	return doc.meta.Name
}

// serviceField points to the field with which a slice names its service.
func (doc *document) serviceField() syntax.Pointer {
	if doc.kind.name == "EndpointSlice" {
		return syntax.Pointer("/metadata/labels").Field(serviceNameLabel)
	}
	return "/metadata/name"
}

// ownPortEndpointRule finds endpoints at the gossip or tunnel port of a Node. These ports trust the addresses of nodes, which a
// Service gives to its clients. WireGuard trusts no address.
func (c *serviceChecker) ownPortEndpointRule(nodes roster) {
	overlay := c.cluster.Overlay
	isOwn := func(p schema.SlicePort) bool {
		isTunnel := p.Protocol == schema.UDP && p.Port == overlay.Port && p.Port != overlay.WireGuardPort()
		return isTunnel || (p.Protocol != schema.SCTP && p.Port == c.cluster.Gossip.Port)
	}
	isNode := func(e schema.SliceEndpoint) bool {
		return slices.ContainsFunc(nodes, func(doc *document) bool {
			return slices.Contains(doc.node.Addresses, e.Address) || doc.node.Advertise.Addr() == e.Address
		})
	}

	for _, doc := range c.slices {
		for _, s := range doc.slices {
			port := slices.IndexFunc(s.Ports, isOwn)
			if port < 0 {
				continue
			}

			if i := slices.IndexFunc(s.Endpoints, isNode); i >= 0 {
				c.flagUnsafe(doc, "/metadata/name", "the endpoint %s leads clients to the gossip or tunnel port of a Node, which only nodes "+
					"may use; remove it, or move Poplin's port with spec.gossip.port or spec.overlay.port of the Cluster",
					netip.AddrPortFrom(s.Endpoints[i].Address, s.Ports[port].Port))
			}
		}
	}
}

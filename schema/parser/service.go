package parser

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/ingress"
	"github.com/poplin-net/poplin/schema/internal/syntax"
)

// policyLocal is the traffic policy that is not the default.
const policyLocal = "Local"

// serviceDraft is a Service before the Cluster's settings are applied.
type serviceDraft struct {
	service schema.Service
	// What the document specifies, in order.
	families        []schema.Family
	clusterIPs      []specifiedAddress
	externalIPs     []specifiedAddress
	loadBalancerIPs []specifiedAddress

	sourceRangesAt   syntax.Pointer // the field or the annotation
	routeRestriction string         // an annotation that restricts the routes of Ingresses to the Service, or ""

	policy          string // ipFamilyPolicy; "" if the document has none
	ownLoadBalancer bool   // poplin makes the load balancer
	nodePorts       bool   // ports without a node port get one
}

// specifiedAddress is an address in a document.
type specifiedAddress struct {
	at      syntax.Pointer
	address netip.Addr
}

var serviceKind = documentKind{apiVersion: "v1", name: "Service", namespaced: true, converter: serviceConverter{}}

type serviceConverter struct{}

func (serviceConverter) convert(c *conversion, doc *document) {
	doc.draft = c.service(c.root.Get("spec"))
	doc.draft.routeRestriction = ingress.RouteRestriction(c.root)
}

// service converts a Service, without what depends on the Cluster.
func (c *conversion) service(spec *syntax.Node) *serviceDraft {
	out := &serviceDraft{
		service: schema.Service{
			Meta:                     c.meta,
			Type:                     schema.ServiceType(cmp.Or(spec.String("type"), string(schema.ClusterIP))),
			Selector:                 spec.Strings("selector"),
			TrafficDistribution:      schema.TrafficDistribution(spec.String("trafficDistribution")),
			ExternalName:             strings.TrimSuffix(spec.String("externalName"), "."),
			ConsistentHash:           c.meta.Annotations["poplin/load-balancing"] == "consistent-hash",
			ResetsConnections:        c.meta.Annotations[connectionsAnnotation] == "reset",
			NamesContainers:          c.meta.Annotations[dnsTargetsAnnotation] == "names",
			PublishNotReadyAddresses: spec.Bool("publishNotReadyAddresses", false),
			InternalLocal:            spec.String("internalTrafficPolicy") == policyLocal,
			ExternalLocal:            spec.String("externalTrafficPolicy") == policyLocal,
		},
		policy: spec.String("ipFamilyPolicy"),
	}
	if !schema.IsDNSLabel(c.meta.Name.Name) {
		c.Refuse("/metadata/name", "%q must be a DNS label (a-z, 0-9 and hyphens that are not at an end, at most 63 characters)", c.meta.Name.Name)
	}
	for _, f := range spec.Texts("ipFamilies") {
		out.families = append(out.families, familyNamed(f))
	}
	if len(out.families) == 2 && out.families[0] == out.families[1] {
		c.Refuse("/spec/ipFamilies/1", "duplicate family %s", out.families[0])
	}
	if out.service.TrafficDistribution == "PreferClose" {
		out.service.TrafficDistribution = schema.PreferSameZone
	}
	c.clusterIPs(spec, out)
	c.externalName(spec, out)
	c.servicePorts(spec.List("ports"), out)
	c.external(spec, out)
	c.affinity(spec, out)
	c.otherProxy()
	c.idleAnnotations(&out.service)
	return out
}

const (
	connectionsAnnotation = "poplin/open-connections"
	dnsTargetsAnnotation  = "poplin/dns-targets"
)

// idleAnnotations warns of annotations that have no effect on this type of Service.
func (c *conversion) idleAnnotations(s *schema.Service) {
	at := syntax.Pointer("/metadata/annotations")

	if s.ResetsConnections && (s.Headless || s.Type == schema.ExternalName) {
		c.Warn(at.Field(connectionsAnnotation), "%s has no effect without a cluster IP: clients connect to the endpoints directly",
			connectionsAnnotation)
	}
	if s.NamesContainers && !s.Headless {
		c.Warn(at.Field(dnsTargetsAnnotation), "%s has no effect without clusterIP: None", dnsTargetsAnnotation)
	}
}

// proxyNameLabel makes kube-proxy leave a Service or an EndpointSlice to another proxy.
const proxyNameLabel = "service.kubernetes.io/service-proxy-name"

// otherProxy warns of a document that is meant for another proxy. Poplin uses it all the same.
func (c *conversion) otherProxy() {
	if _, ok := c.meta.Labels[proxyNameLabel]; ok {
		c.Warn(syntax.Pointer("/metadata/labels").Field(proxyNameLabel),
			"kube-proxy ignores a document with the label %s, but Poplin uses it; remove the label or the document", proxyNameLabel)
	}
}

// defaultAffinity is the default of Kubernetes, in seconds.
const defaultAffinity = 10800

func (c *conversion) affinity(spec *syntax.Node, out *serviceDraft) {
	config := spec.Get("sessionAffinityConfig")
	switch {
	case spec.String("sessionAffinity") == "ClientIP":
		timeout := config.Get("clientIP").Int("timeoutSeconds", defaultAffinity)
		if out.service.ConsistentHash {
			c.Refuse("/spec/sessionAffinity", "ClientIP cannot be combined with poplin/load-balancing: consistent-hash, which also keeps a client at its endpoint")
		}
		out.service.Affinity = time.Duration(timeout) * time.Second
	case config.Get("clientIP").Get("timeoutSeconds") != nil:
		c.Warn("/spec/sessionAffinityConfig", "sessionAffinityConfig has no effect without sessionAffinity: ClientIP")
	}
}

// clusterIPs reads clusterIPs, or clusterIP if it is the only one.
func (c *conversion) clusterIPs(spec *syntax.Node, out *serviceDraft) {
	list, first, at := spec.Texts("clusterIPs"), spec.String("clusterIP"), syntax.Pointer("/spec/clusterIPs")
	single := len(list) == 0 && first != ""
	if single {
		list = []string{first}
	}
	if first != "" && first != list[0] {
		c.Refuse("/spec/clusterIP", "clusterIP is %s, but the first of clusterIPs is %s", first, list[0])
	}
	for i, text := range list {
		where := at.Item(i)
		if single {
			where = "/spec/clusterIP"
		}
		switch {
		case text == "None" && len(list) > 1:
			c.Refuse(where, "None cannot be combined with an address")
		case text == "None":
			out.service.Headless = true
		case text == "":
			c.Refuse(where, "an address is missing")
		default:
			a := netip.MustParseAddr(text)
			if n := len(out.clusterIPs); n < len(out.families) && schema.FamilyOf(a) != out.families[n] {
				c.Refuse(syntax.Pointer("/spec/ipFamilies").Item(n), "the family is %s, but the cluster IP at this position is %s", out.families[n], a)
			}
			out.clusterIPs = append(out.clusterIPs, specifiedAddress{where, a})
		}
	}
	if ips := out.clusterIPs; len(ips) == 2 {
		c.onePerFamily(at, []netip.Addr{ips[0].address, ips[1].address})
	}
	if out.policy == "SingleStack" && (len(out.clusterIPs) > 1 || len(out.families) > 1) {
		c.Refuse("/spec/ipFamilyPolicy", "SingleStack with two families; write PreferDualStack or RequireDualStack")
	}
	if out.service.Headless && out.service.Type != schema.ClusterIP && out.service.Type != schema.ExternalName {
		c.Refuse("/spec/clusterIP", "a service of type %s cannot be headless", out.service.Type)
	}
}

// externalName checks that a service of type ExternalName has a name and no
// address.
func (c *conversion) externalName(spec *syntax.Node, out *serviceDraft) {
	if out.service.Type != schema.ExternalName {
		if out.service.ExternalName != "" {
			c.Warn("/spec/externalName", "externalName has no effect: it requires type: ExternalName, but the type is %s",
				out.service.Type)
			out.service.ExternalName = ""
		}
		return
	}
	if out.service.ExternalName == "" {
		c.Refuse("/spec", "type: ExternalName requires externalName")
	}
	if len(out.clusterIPs) > 0 {
		c.Refuse(out.clusterIPs[0].at, "a service of type ExternalName has no address")
	}
}

func (c *conversion) servicePorts(list []*syntax.Node, out *serviceDraft) {
	at := syntax.Pointer("/spec/ports")
	if len(list) == 0 && !out.service.Headless && out.service.Type != schema.ExternalName {
		c.Refuse("/spec", "a service that is not headless requires at least one port")
	}
	names, ports, nodePorts := map[string]bool{}, map[frontend]bool{}, map[frontend]bool{}
	for i, p := range list {
		port := c.servicePort(p)
		here := at.Item(i)
		switch {
		case port.Name == "" && len(list) > 1:
			c.Refuse(here, "a port requires a name if there are several")
		case port.Name != "" && names[port.Name]:
			c.Refuse(here.Field("name"), "duplicate port name %q", port.Name)
		}
		front, node := frontend{protocol: port.Protocol, port: port.Port}, frontend{protocol: port.Protocol, port: port.NodePort}
		if ports[front] {
			c.Refuse(here.Field("port"), "duplicate port %d/%s", port.Port, port.Protocol)
		}
		if port.NodePort != 0 && nodePorts[node] {
			c.Refuse(here.Field("nodePort"), "duplicate node port %d/%s", port.NodePort, port.Protocol)
		}
		if port.NodePort != 0 && (out.service.Type == schema.ClusterIP || out.service.Type == schema.ExternalName) {
			c.Refuse(here.Field("nodePort"), "nodePort requires type: NodePort or LoadBalancer, but the type is %s", out.service.Type)
		}
		names[port.Name], ports[front], nodePorts[node] = true, true, true
		out.service.Ports = append(out.service.Ports, port)
	}
}

func (c *conversion) servicePort(p *syntax.Node) schema.ServicePort {
	port := schema.ServicePort{
		Name:     p.String("name"),
		Protocol: protocolOf(p.String("protocol")),
		Port:     uint16(p.Int("port", 0)),
		Target:   p.Port("targetPort"),
		NodePort: uint16(p.Int("nodePort", 0)),
		Place:    c.place(p),
	}
	if port.Target == (schema.PortRef{}) {
		port.Target.Number = port.Port
	}
	return port
}

// external reads the fields for clients outside of the cluster.
func (c *conversion) external(spec *syntax.Node, out *serviceDraft) {
	v := &out.service
	c.externalIPs(spec.Texts("externalIPs"), out)
	c.sourceRanges(spec, out)
	v.HealthCheckNodePort = uint16(spec.Int("healthCheckNodePort", 0))
	allocate := spec.Bool("allocateLoadBalancerNodePorts", true)
	out.nodePorts = v.Type == schema.NodePort || v.Type == schema.LoadBalancer && allocate
	if v.ExternalLocal && (v.Type == schema.ClusterIP || v.Type == schema.ExternalName) && len(spec.List("externalIPs")) == 0 {
		c.Refuse("/spec/externalTrafficPolicy", "externalTrafficPolicy requires type: NodePort or LoadBalancer, or externalIPs")
	}
	if v.HealthCheckNodePort != 0 && (v.Type != schema.LoadBalancer || !v.ExternalLocal) {
		c.Refuse("/spec/healthCheckNodePort", "healthCheckNodePort requires type: LoadBalancer and externalTrafficPolicy: Local")
	}
	if v.Type == schema.LoadBalancer {
		c.loadBalancer(spec, out)
		return
	}
	if spec.String("loadBalancerIP") != "" {
		c.Warn("/spec/loadBalancerIP", "loadBalancerIP has no effect: it requires type: LoadBalancer, but the type is %s", v.Type)
	}
	for field, written := range map[string]bool{
		"loadBalancerClass":        spec.String("loadBalancerClass") != "",
		"loadBalancerSourceRanges": len(v.SourceRanges) > 0 && !out.isExposed(), "allocateLoadBalancerNodePorts": !allocate,
	} {
		if written {
			c.Refuse(syntax.Pointer("/spec").Field(field), "%s requires type: LoadBalancer, but the type is %s", field, v.Type)
		}
	}
}

// externalIPs reads the external IPs. Like Kubernetes, it ignores those that cannot have an effect.
func (c *conversion) externalIPs(texts []string, out *serviceDraft) {
	v := &out.service
	if len(texts) > 0 && (v.Headless || v.Type == schema.ExternalName) {
		c.Warn("/spec/externalIPs", "externalIPs has no effect in a service that is headless or of type ExternalName")
		return
	}

	for i, a := range addresses(texts) {
		at := syntax.Pointer("/spec/externalIPs").Item(i)
		if slices.Contains(v.ExternalIPs, a) {
			c.Warn(at, "duplicate address %s", a)
			continue
		}

		c.unicast(at, a)
		v.ExternalIPs = append(v.ExternalIPs, a)
		out.externalIPs = append(out.externalIPs, specifiedAddress{at, a})
	}
}

// loadBalancer reads the load-balancer addresses. loadBalancerIP and the
// annotations of MetalLB are requests to the load balancer's controller;
// status.loadBalancer.ingress is the result.
func (c *conversion) loadBalancer(spec *syntax.Node, out *serviceDraft) {
	add := func(at syntax.Pointer, text string) {
		a := netip.MustParseAddr(text)
		c.unicast(at, a)
		if !slices.ContainsFunc(out.loadBalancerIPs, func(s specifiedAddress) bool { return s.address == a }) {
			out.loadBalancerIPs = append(out.loadBalancerIPs, specifiedAddress{at, a})
		}
	}
	class, ip := spec.String("loadBalancerClass"), spec.String("loadBalancerIP")
	out.ownLoadBalancer = class == "" || class == schema.LoadBalancerClass
	if ip != "" && out.ownLoadBalancer {
		add("/spec/loadBalancerIP", ip)
	}
	annotations := c.root.Get("metadata").Strings("annotations")
	for _, name := range []string{"metallb.io/loadBalancerIPs", "metallb.universe.tf/loadBalancerIPs"} {
		if ips := annotations[name]; ips != "" && out.ownLoadBalancer {
			for ip := range strings.SplitSeq(ips, ",") {
				add(syntax.Pointer("/metadata/annotations").Field(name), strings.TrimSpace(ip))
			}
		}
	}
	for i, entry := range c.root.Get("status").Get("loadBalancer").List("ingress") {
		if ip := entry.String("ip"); ip != "" && entry.String("ipMode") != "Proxy" {
			add(syntax.Pointer("/status/loadBalancer/ingress").Item(i).Field("ip"), ip)
		}
	}
}

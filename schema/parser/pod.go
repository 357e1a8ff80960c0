package parser

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/formats"
	"github.com/poplin-net/poplin/schema/internal/syntax"
)

// maxNamespaceFile is the maximum length of a file name (NAME_MAX). The pod's
// network namespace is a file named NAMESPACE_NAME.
const maxNamespaceFile = 255

var podKind = documentKind{apiVersion: "v1", name: "Pod", namespaced: true, converter: podConverter{}}

type podConverter struct{}

func (podConverter) convert(c *conversion, doc *document) {
	doc.pod, doc.nodeSelector = c.pod(c.root.Get("spec"))
}

// pod converts a Pod. It also returns its nodeSelector.
func (c *conversion) pod(spec *syntax.Node) (*schema.Pod, map[string]string) {
	out := &schema.Pod{
		Meta:        c.meta,
		NodeName:    spec.String("nodeName"),
		HostNetwork: spec.Bool("hostNetwork", false),
		Hostname:    spec.String("hostname"),
		Subdomain:   spec.String("subdomain"),
		DNSPolicy:   schema.DNSPolicy(cmp.Or(spec.String("dnsPolicy"), string(schema.DNSClusterFirst))),
		Subnet:      c.meta.Annotations["poplin/subnet"],
		Weight:      c.weight(),
	}
	if text := c.meta.Annotations["poplin/ip"]; text != "" {
		out.StaticIPs, _ = formats.ParseIPList(text)
	}
	c.ownNodeLabel(out)
	c.containers(spec.List("containers"), out)
	c.hostPorts(spec.List("containers"), out)
	c.sysctls(spec.Get("securityContext").List("sysctls"), out)
	c.podDNS(spec.Get("dnsConfig"), out)
	c.client(out)
	if length := len(out.Namespace) + 1 + len(out.Name.Name); length > maxNamespaceFile {
		c.Refuse("/metadata/name", "namespace and name together have %d characters; the limit is %d", length-1, maxNamespaceFile-1)
	}
	selector := spec.Strings("nodeSelector")
	if out.NodeName != "" {
		selector = nil // as in Kubernetes, where the scheduler sets nodeName
	}
	if len(selector) > 0 && len(out.StaticIPs) > 0 {
		c.Refuse(ipAnnotation, "not allowed with nodeSelector: only one pod can have the address")
	}
	if !out.HostNetwork {
		return out, selector
	}
	for _, name := range []string{"poplin/ip", "poplin/subnet"} {
		if c.meta.Annotations[name] != "" {
			c.Refuse(syntax.Pointer("/metadata/annotations").Field(name), "not allowed with hostNetwork: the pod has the node's address")
		}
	}
	if len(out.Sysctls) > 0 {
		c.Refuse("/spec/securityContext/sysctls", "not allowed with hostNetwork: the settings would apply to the node")
	}
	return out, selector
}

// weight reads the annotation poplin/weight.
func (c *conversion) weight() int { return cmp.Or(atoi(c.meta.Annotations["poplin/weight"]), 1) }

func (c *conversion) containers(containers []*syntax.Node, out *schema.Pod) {
	ports := map[schema.ContainerPort]bool{}
	names := portNames{}
	for i, container := range containers {
		own := containerPorts(container)
		for j, port := range own {
			at := syntax.Pointer("/spec/containers").Item(i).Field("ports").Item(j)
			if port.Name != "" && !c.claimPortName(at.Field("name"), names, port, i) {
				port.Name = ""
			}
			key := schema.ContainerPort{Port: port.Port, Protocol: port.Protocol}
			if ports[key] && container.List("ports")[j].Int("hostPort", 0) == 0 { // several host ports may lead to it
				c.Warn(at.Field("containerPort"), "duplicate port %d/%s", port.Port, port.Protocol)
			}
			ports[key] = true
			out.Ports = append(out.Ports, port)
		}
		if probe := container.Get("readinessProbe"); probe != nil {
			out.Probes = append(out.Probes, c.probe(syntax.Pointer("/spec/containers").Item(i).Field("readinessProbe"), probe, own))
		}
	}
}

// portNames has the uses of each port name in a pod: the index of the last container by protocol.
type portNames map[string]map[schema.Protocol]int

// claimPortName reports whether a port is the first with its name and protocol. As in Kubernetes,
// a name must be unique only within a container.
func (c *conversion) claimPortName(at syntax.Pointer, names portNames, port schema.ContainerPort, container int) bool {
	uses := names[port.Name]
	if uses == nil {
		names[port.Name] = map[schema.Protocol]int{port.Protocol: container}
		return true
	}

	_, taken := uses[port.Protocol]
	switch {
	case slices.Contains(slices.Collect(maps.Values(uses)), container):
		c.Refuse(at, "duplicate port name %q", port.Name)
	case taken:
		c.Warn(at, "an earlier container also has a port named %q; Services and policies use that one", port.Name)
	}
	uses[port.Protocol] = container

	return !taken
}

func containerPorts(container *syntax.Node) []schema.ContainerPort {
	var ports []schema.ContainerPort
	for _, p := range container.List("ports") {
		ports = append(ports,
			schema.ContainerPort{Name: p.String("name"), Port: uint16(p.Int("containerPort", 0)), Protocol: protocolOf(p.String("protocol"))})
	}
	return ports
}

func (c *conversion) sysctls(list []*syntax.Node, out *schema.Pod) {
	for i, s := range list {
		name := s.String("name")
		path := sysctlPath(name)
		at := syntax.Pointer("/spec/securityContext/sysctls").Item(i).Field("name")
		if !strings.HasPrefix(path, "net/") {
			c.Warn(at, "%s is not set: Poplin sets only sysctls below net", name)
			continue
		}

		if out.Sysctls == nil {
			out.Sysctls = make(map[string]string, len(list))
		}
		if _, twice := out.Sysctls[path]; twice {
			c.Refuse(at, "duplicate sysctl %s", name)
		}
		out.Sysctls[path] = s.String("value")
	}
}

// maxSearches is the maximum length of a search list (MaxDNSSearchListChars of
// Kubernetes).
const maxSearches = 2048

// podDNS reads dnsConfig, with the limits of Kubernetes.
func (c *conversion) podDNS(config *syntax.Node, out *schema.Pod) {
	out.DNSConfig = schema.DNSConfig{Nameservers: addresses(config.Texts("nameservers")), Searches: config.Texts("searches")}
	for _, o := range config.List("options") {
		out.DNSConfig.Options = append(out.DNSConfig.Options, schema.DNSOption{Name: o.String("name"), Value: o.String("value")})
	}
	if out.DNSPolicy == schema.DNSNone && len(out.DNSConfig.Nameservers) == 0 {
		c.Refuse("/spec/dnsPolicy", "dnsPolicy: None requires a nameserver in dnsConfig")
	}
	if n := len(strings.Join(out.DNSConfig.Searches, " ")); n > maxSearches {
		c.Refuse("/spec/dnsConfig/searches", "the search list has %d characters; the limit is %d", n, maxSearches)
	}
}

// sysctlPath converts the name of a sysctl to its path below /proc/sys. As in
// sysctl(8) the first . or / is the separator, and the other one is part of a
// name: in net.ipv4.conf.eth0/100.rp_filter the link is eth0.100.
func sysctlPath(name string) string {
	if i := strings.IndexAny(name, "./"); i < 0 || name[i] == '/' {
		return name
	}
	return strings.Map(func(r rune) rune {
		switch r {
		case '.':
			return '/'
		case '/':
			return '.'
		}
		return r
	}, name)
}

var (
	ipAnnotation     = syntax.Pointer("/metadata/annotations").Field("poplin/ip")
	subnetAnnotation = syntax.Pointer("/metadata/annotations").Field("poplin/subnet")
)

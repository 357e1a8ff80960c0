package reach

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// Kind is the kind of an address that leads to a server.
type Kind int

// The kinds.
const (
	OwnAddress Kind = iota // of the pod, the host or the outside machine
	ClusterIP
	NodePort
	HostPort
	PublicAddress // of a load balancer, or an external IP
)

// entrance is an address and port that leads to a server. A node port stands for that of each node.
type entrance struct {
	kind   Kind
	target Target
	// service and port are set for the frontends of a Service.
	service *schema.Service
	port    schema.ServicePort
}

// frontendsOf returns the entrances of one port of a Service.
func frontendsOf(s *schema.Service, p schema.ServicePort) []entrance {
	frontend := func(kind Kind, t Target, number uint16) entrance {
		t.Protocol, t.Port = p.Protocol, number
		return entrance{kind, t, s, p}
	}

	out := []entrance{frontend(ClusterIP, Target{Service: s.Meta.Name}, p.Port)}
	if p.NodePort != 0 {
		out = append(out, frontend(NodePort, Target{}, p.NodePort))
	}
	for _, a := range lists.AppendNew(slices.Clone(s.LoadBalancerIPs), s.ExternalIPs...) {
		out = append(out, frontend(PublicAddress, Target{Address: a}, p.Port))
	}
	return out
}

// hostPortOf returns the entrance of a pod's host port.
func hostPortOf(p *schema.Pod, h schema.HostPort) entrance {
	return entrance{kind: HostPort, target: Target{Node: p.NodeName, Protocol: h.Protocol, Port: h.Port}}
}

// targetsAt returns what clients dial at an entrance.
func (n *Network) targetsAt(e entrance) []Target {
	if e.kind != NodePort {
		return []Target{e.target}
	}
	return lists.Map(n.managedNodes(), func(host *node) Target {
		e.target.Node = host.name
		return e.target
	})
}

// PublicTargets returns where hosts outside of the cluster reach a port of a Service: its public addresses, or else its
// node ports. It is empty if the Service has neither.
func (n *Network) PublicTargets(s *schema.Service, p schema.ServicePort) (out []Target) {
	all := frontendsOf(s, p)
	for _, kind := range []Kind{PublicAddress, NodePort} {
		for _, e := range all {
			if e.kind == kind {
				out = append(out, n.targetsAt(e)...)
			}
		}
		if len(out) > 0 {
			break
		}
	}
	return out
}

// DialedPorts returns the ports that clients dial for a port of a Service. Nothing translates those of a headless one, so
// they are the ports of its endpoints.
func (n *Network) DialedPorts(s *schema.Service, p schema.ServicePort) (out []uint16) {
	if s.Headless {
		for _, server := range n.serversOf(s, p) {
			out = lists.AppendNew(out, server.Port)
		}
	}

	if len(out) == 0 {
		return []uint16{p.Port}
	}
	return out
}

// serversOf returns the endpoints of a port of a Service, ready or not.
func (n *Network) serversOf(s *schema.Service, port schema.ServicePort) (out []Server) {
	for _, family := range s.Families {
		p := packet{Network: n, protocol: port.Protocol, family: family}
		for _, t := range n.endpointsOf(s, port, family, nil).All {
			out = append(out, p.serverOf(p.endpointOf(t)))
		}
	}
	return out
}

// entrancesOf returns the entrances that lead to a server, other than routes.
func (n *Network) entrancesOf(server Server) []entrance {
	if n.ways == nil {
		n.indexWays()
	}

	own := Target{Pod: server.Pod, Node: server.Node, Address: server.Address, Protocol: server.Protocol, Port: server.Port}
	return append([]entrance{{kind: OwnAddress, target: own}}, n.ways[server]...)
}

func (n *Network) indexWays() {
	n.ways = map[Server][]entrance{}
	for _, p := range n.config.Pods {
		for _, h := range p.HostPorts {
			server := Server{Pod: p.Meta.Name, Protocol: h.Protocol, Port: h.ContainerPort}
			n.ways[server] = append(n.ways[server], hostPortOf(p, h))
		}
	}

	for _, s := range n.config.Services {
		for _, port := range s.Ports {
			frontends := frontendsOf(s, port)
			for _, server := range n.serversOf(s, port) {
				if known := n.ways[server]; len(known) == 0 || known[len(known)-1] != frontends[len(frontends)-1] {
					n.ways[server] = append(known, frontends...)
				}
			}
		}
	}
}

// Servers returns the servers to which a target may lead, whoever the client is. With a URL, path is what they get.
func (n *Network) Servers(t Target) (out []Server, path string) {
	if t.URL.Path != "" {
		route := n.RouteOf(t.URL)
		if route == nil || route.Options.Location != nil {
			return nil, ""
		}

		if s, port := n.backendOf(route.Backend); port.Port != 0 {
			out = n.serversOf(s, port)
		}
		return distinct(out), n.webIndex().compiled[route].Target(t.URL.Path)
	}

	if server := n.pods[t.Pod]; server != nil {
		p := packet{Network: n, protocol: t.Protocol, family: n.families()[0]}
		return []Server{p.serverOf(p.podEndpoint(server, t.Port))}, ""
	}
	if s := lists.Search(n.config.Services, t.Service); s != nil && !s.Headless {
		if port, found := findPort(s, t.Protocol, t.Port); found {
			out = n.serversOf(s, port)
		}
		return out, ""
	}

	if s, port := n.frontendAt(t); port.Port != 0 {
		return distinct(n.serversOf(s, port)), ""
	}
	if s := lists.Search(n.config.Services, t.Service); s != nil && len(s.Selector) > 0 { // nothing translates its port
		for _, server := range n.serversOf(s, anyPort(t.Protocol)) {
			server.Port = t.Port
			out = append(out, server)
		}
		return distinct(out), ""
	}

	// A host dials its own ports, and the addresses of all Services, without a check that would end the way early.
	for _, host := range n.managedNodes() {
		if t.Node != "" && host.name != t.Node {
			continue
		}

		for _, w := range n.Ask(Client{Node: host.name}, t) {
			if w.Server != (Server{}) {
				out = append(out, w.Server)
			}
		}
	}
	return distinct(out), ""
}

// distinct removes the repetitions from a list, in place. It is for lists that may have an element for each endpoint.
func distinct[T comparable](list []T) []T {
	isKnown := make(map[T]bool, len(list))
	return slices.DeleteFunc(list, func(v T) bool {
		wasKnown := isKnown[v]
		isKnown[v] = true
		return wasKnown
	})
}

// frontendAt returns the Service whose address or node port a target is, and its port. That is zero if there is none.
func (n *Network) frontendAt(t Target) (*schema.Service, schema.ServicePort) {
	owners := n.ownerIndex()
	for _, s := range owners.services[t.Address] {
		if p, found := findPort(s, t.Protocol, t.Port); found {
			return s, p
		}
	}

	s := owners.nodePorts[port{t.Protocol, t.Port}]
	if s == nil || t.Node == "" && owners.nodes[t.Address] == nil {
		return nil, schema.ServicePort{}
	}
	return s, lists.First(s.Ports, func(p schema.ServicePort) bool { return p.Protocol == t.Protocol && p.NodePort == t.Port })
}

// IsAnnounced reports whether an address is that of a load balancer which any node may announce.
func (n *Network) IsAnnounced(a netip.Addr) bool {
	return slices.ContainsFunc(n.ownerIndex().services[a], func(s *schema.Service) bool { return slices.Contains(s.PoolIPs, a) })
}

// HasFamily reports whether clients can dial a target in a family.
func (n *Network) HasFamily(t Target, f schema.Family) bool {
	s := cmp.Or(lists.Search(n.config.Services, t.Service), n.ownerIndex().nodePorts[port{t.Protocol, t.Port}])
	lacks := func(host *node) bool { return len(host.addresses) > 0 && !ofFamily(host.addresses, f).IsValid() }

	switch host := n.node(t.Node); {
	case t.Address.IsValid():
		return schema.FamilyOf(t.Address) == f
	case host != nil && lacks(host), t.URL.Path != "" && slices.ContainsFunc(n.managedNodes(), lacks):
		return false
	case host != nil && s == nil && n.hostPortsOf(host)[port{t.Protocol, t.Port}] == nil:
		return len(host.addresses) > 0 || slices.Contains(n.families(), f)
	case s != nil && t.Pod.Name == "":
		return slices.Contains(s.Families, f)
	}
	return slices.Contains(n.families(), f)
}

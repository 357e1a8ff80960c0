package reach

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// frontend is a port of a Service at one kind of address.
type frontend struct {
	service *schema.Service
	port    schema.ServicePort
	kind    services.FrontendKind
	// isAnnounced says that Poplin announces the address from a node with an endpoint.
	isAnnounced bool
}

// hostPort is a port of a node that leads to a pod.
type hostPort struct {
	schema.HostPort
	pod *pod
}

type endpointsKey struct {
	service *schema.Service
	port    port
	family  schema.Family
	node    string
}

// endpointsOf returns the endpoints of a port for a node, which may be nil.
func (n *Network) endpointsOf(s *schema.Service, p schema.ServicePort, f schema.Family, host *node) services.Targets {
	key := endpointsKey{service: s, port: port{p.Protocol, p.Port}, family: f}
	if host != nil && (s.InternalLocal || s.ExternalLocal || s.TrafficDistribution != "") {
		key.node = host.name
	}

	out, found := n.endpoints[key]
	if !found {
		out = n.resolver.Targets(s, p, f, key.node)
		n.endpoints[key] = out
	}
	return out
}

func findPort(s *schema.Service, protocol schema.Protocol, number uint16) (schema.ServicePort, bool) {
	p := lists.First(s.Ports, func(p schema.ServicePort) bool { return p.Protocol == protocol && p.Port == number })
	return p, p.Port != 0
}

// dialService follows a packet to what the name of a Service resolves to.
func (p packet) dialService(t Target) Answer {
	s := lists.Search(p.config.Services, t.Service)
	switch {
	case s == nil:
		return p.stop(result(api.Fails, Missing, "there is no Service %s", t.Service))
	case s.Type == schema.ExternalName:
		return p.dialAlias(s, t)
	case !slices.Contains(s.Families, p.family):
		return p.stop(result(api.Fails, Missing, "%s has no %s address (%s)", t.Service, p.family, s.Place))
	}

	if a := ofFamily(s.ClusterIPs, p.family); a.IsValid() {
		p = p.dials(exactly(a), t.Port)
	}

	port, found := findPort(s, p.protocol, t.Port)
	switch {
	case s.Headless:
		return p.dialHeadless(s, t.Port)
	case !p.protocol.HasPorts():
		return p.stop(result(api.Unknown, Elsewhere, "nodes answer pings to a Service themselves, so name a port"))
	case !found:
		return p.stop(result(api.Fails, Missing, "%s has no port %d/%s (%s)", t.Service, t.Port, p.protocol.NFT(), s.Place))
	}

	f := frontend{service: s, port: port, kind: services.ClusterIP}
	if p.at == nil {
		return p.enter(func(p packet) Answer { return p.translate(f) })
	}
	return p.translate(f)
}

// aliased returns the Service to which an ExternalName refers, if that is a name of the cluster's domain.
func (n *Network) aliased(s *schema.Service) (_ schema.Name, isInCluster bool) {
	prefix, isInCluster := strings.CutSuffix(s.ExternalName, ".svc."+n.config.Cluster.DNS.Domain)
	name, namespace, _ := strings.Cut(prefix, ".")
	return schema.Name{Namespace: namespace, Name: name}, isInCluster && namespace != "" && !strings.Contains(namespace, ".")
}

// dialAlias follows a packet to the Service that an ExternalName stands for. It does not follow a chain of aliases.
func (p packet) dialAlias(s *schema.Service, t Target) Answer {
	name, isInCluster := p.aliased(s)
	if next := lists.Search(p.config.Services, name); !isInCluster || next != nil && next.Type == schema.ExternalName {
		return p.stop(result(api.Unknown, Elsewhere, "%s is an alias of %s (%s)", t.Service, s.ExternalName, s.Place))
	}

	t.Service = name
	return p.meets(result(api.Passes, NoCause, "%s is an alias of %s (%s)", s.Meta.Name, name, s.Place)).dialService(t)
}

// dialHeadless follows a packet to each address of a headless Service. Nothing translates its port.
func (p packet) dialHeadless(s *schema.Service, number uint16) (out Answer) {
	ports := s.Ports
	if len(s.Selector) > 0 {
		ports = []schema.ServicePort{anyPort(p.protocol)}
	}

	var all []services.Target
	for _, port := range ports {
		for _, t := range p.withReserves(s, p.endpointsOf(s, port, p.family, nil)) {
			t.Address = netip.AddrPortFrom(t.Address.Addr(), number)
			all = append(all, t)
		}
	}

	for _, t := range distinct(all) {
		e := p.endpointOf(t)
		out = append(out, p.meets(p.checkProbes(s, e)).send(e)...)
	}
	if len(out) == 0 {
		return p.stop(noEndpoints(s))
	}
	return out
}

// anyPort returns a port for which each pod that a Service selects is an endpoint.
func anyPort(protocol schema.Protocol) schema.ServicePort {
	return schema.ServicePort{Protocol: protocol, Target: schema.PortRef{Number: 1}}
}

func noEndpoints(s *schema.Service) check {
	return result(api.Fails, NoEndpoints, "%s has no ready endpoint for that port (%s)", s.Meta.Name, s.Place)
}

// dialFrontend follows a packet to an address of a Service. It returns nil if the packet is for none.
func (p packet) dialFrontend(t Target) Answer {
	users := p.ownerIndex().services[t.Address]
	owner := p.ownerIndex().nodes[t.Address]

	for _, s := range users {
		if slices.Contains(s.ClusterIPs, t.Address) {
			t.Service = s.Meta.Name
			return p.dialService(t)
		}

		port, found := findPort(s, p.protocol, t.Port)
		if !found {
			continue
		}

		f := frontend{service: s, port: port, kind: services.LoadBalancer, isAnnounced: slices.Contains(s.PoolIPs, t.Address)}
		next := func(p packet) Answer {
			to := endpoint{host: p.at, address: exactly(t.Address), port: t.Port}
			return p.meets(p.checkFirewall(p.at, p.arrival(to))).translate(f)
		}

		switch {
		case p.at != nil: // each node translates the address for itself and its pods
			p.keepsSource = true
			return p.asAnnouncer(f, t.Address).translate(f)
		case t.Via != "":
			p.at = p.node(t.Via)
		case f.isAnnounced:
			p.at = p.announcer(t.Address)
		case owner != nil:
			p.at = owner
		default:
			return p.atAnyNode("the node that gets the packets for "+t.Address.String(), next)
		}

		if p.at == nil || p.at.hasFailed {
			return p.stop(result(api.Fails, Missing, "no node answers for %s", t.Address))
		}
		return next(p.visitsDialed())
	}

	isInPool := func(pool schema.AddrRange) bool { return pool.Contains(t.Address) }
	switch cluster := p.config.Cluster; {
	case owner != nil:
	case len(users) > 0 && !p.protocol.HasPorts():
		return p.stop(result(api.Unknown, Elsewhere, "nodes answer pings to a Service themselves, so name a port"))
	case len(users) > 0, slices.ContainsFunc(cluster.LoadBalancerCIDRs, isInPool), view.Owns(cluster.ServiceCIDRs, t.Address):
		if !slices.Contains(cluster.LANDNS.Addresses, t.Address) {
			return p.stop(result(api.Fails, Missing, "no Service has the port %s", t))
		}
		return p.stop(result(api.Unknown, Elsewhere, "%s is the DNS server for the LAN, which answers dns.lan.allowFrom", t.Address))
	}
	return nil
}

// asAnnouncer returns the packet of a host with the source that it has for a load-balancer address. The node that announces
// the address routes it to the bridge of its pods, and so sends from their gateway.
func (p packet) asAnnouncer(f frontend, a netip.Addr) packet {
	if f.isAnnounced && p.from.pod == nil && p.announcer(a) == p.at {
		_, p.from.address = p.innerAddresses(p.at, p.family)
		p.from.isInner = true
	}
	return p
}

// nodeFrontend follows a packet that has arrived at a node port or a host port. It returns nil for other ports.
func (p packet) nodeFrontend(e endpoint) Answer {
	at := port{p.protocol, e.port}
	accepts := p.acceptsNodePorts(e)

	if s := p.ownerIndex().nodePorts[at]; s != nil && slices.Contains(s.Families, p.family) {
		p = p.meets(accepts)
		port := lists.First(s.Ports, func(p schema.ServicePort) bool { return p.Protocol == at.protocol && p.NodePort == at.number })
		return p.translate(frontend{service: s, port: port, kind: services.NodePort})
	}

	for _, h := range p.hostPortsOf(e.host)[at] {
		switch {
		case h.Address.IsValid() && schema.FamilyOf(h.Address) != p.family, !slices.Contains(p.families(), p.family):
			continue
		case h.HasAddress() && h.Address != e.address.exact() && (e.isInner || e.address.exact().IsValid()):
			continue
		case !h.HasAddress():
			p = p.meets(accepts)
		}

		p.translations++
		return p.deliver(p.podEndpoint(h.pod, h.ContainerPort))
	}
	return nil
}

// acceptsNodePorts checks whether an address of a node is among nodePortAddresses.
func (p packet) acceptsNodePorts(e endpoint) check {
	choice := p.config.Cluster.NodePortAddresses
	if choice.All || e.isOther || choice.Primary && !e.isInner {
		return pass
	}

	verdict := p.isIn(e.address, choice.CIDRs)
	if verdict == api.Passes {
		return pass
	}
	return result(verdict, Missing, "that address of %s is not among the nodePortAddresses of the Cluster (%s)",
		e.host.name, p.config.Cluster.Place)
}

func (n *Network) hostPortsOf(host *node) map[port][]hostPort {
	if host.hostPorts == nil {
		host.hostPorts = map[port][]hostPort{}
		for _, p := range n.config.PodsOn(host.name) {
			for _, h := range p.HostPorts {
				at := port{h.Protocol, h.Port}
				host.hostPorts[at] = append(host.hostPorts[at], hostPort{h, n.pods[p.Meta.Name]})
			}
		}
	}
	return host.hostPorts
}

// translate follows a packet from a frontend, on the node that has the packet, to each endpoint that it may get.
func (p packet) translate(f frontend) (out Answer) {
	s := f.service
	if p.translations++; p.translations > maxTranslations {
		return p.stop(result(api.Fails, NoEndpoints, "the endpoints of %s lead back to a Service (%s)", s.Meta.Name, s.Place))
	}
	if f.kind != services.ClusterIP && len(s.SourceRanges) > 0 {
		p = p.meets(p.checkSourceRanges(s, p.from))
	}

	endpoints, doubt := p.choose(f)
	if len(endpoints) == 0 {
		return p.stop(doubt)
	}

	p = p.meets(doubt)
	for _, t := range endpoints {
		e := p.endpointOf(t)
		if e.pod != nil && e.pod.node == nil && p.keepsLocal(f) { // the node uses such a container only if it has one
			e.pod = new(*e.pod)
			e.pod.node = p.at
		}
		out = append(out, p.meets(p.checkProbes(s, e)).deliver(e)...)
	}
	return out
}

// keepsLocal reports whether a traffic policy Local applies to the packet. Pods and the host itself use all endpoints of
// node ports and load balancers.
func (p packet) keepsLocal(f frontend) bool {
	if f.kind == services.ClusterIP {
		return f.service.InternalLocal
	}
	return f.service.ExternalLocal && !p.isFresh && p.from.pod == nil && !p.from.isInner
}

// choose returns the endpoints that a packet may get. The check says why there are none, or why that is not certain.
func (p packet) choose(f frontend) ([]services.Target, check) {
	s := f.service
	all := p.endpointsOf(s, f.port, p.family, p.at)

	switch {
	case len(all.Preferred) == 0:
		return nil, noEndpoints(s)
	case !p.keepsLocal(f):
		return p.withReserves(s, all), pass
	case len(all.Local) > 0:
		return all.Local, pass
	}

	field := "externalTrafficPolicy"
	if f.kind == services.ClusterIP {
		field = "internalTrafficPolicy"
	}

	mayBeHere := func(t services.Target) bool {
		if t.Pod == nil {
			return false
		}

		host := p.pods[t.Pod.Meta.Name].node
		return host == nil || host == p.at || p.at.name == AnyNode
	}
	possible := lists.Filter(all.Preferred, mayBeHere)
	switch {
	case len(possible) == 0:
		const format = "%s has %s: Local, and no endpoint on %s (%s)"
		return nil, result(api.Fails, NoLocalEndpoint, format, s.Meta.Name, field, p.at.name, s.Place)
	case f.isAnnounced:
		return possible, pass
	}
	return possible, result(api.Unknown, NoLocalEndpoint, "%s has %s: Local, and the documents do not say where its containers run (%s)",
		s.Meta.Name, field, s.Place)
}

// withReserves returns the preferred endpoints. If all of them have doubtful probes, it adds those that would serve instead.
func (p packet) withReserves(s *schema.Service, all services.Targets) []services.Target {
	isCertain := func(t services.Target) bool { return p.checkProbes(s, p.endpointOf(t)).verdict == api.Passes }
	if slices.ContainsFunc(all.Preferred, isCertain) {
		return all.Preferred
	}
	return all.Serving
}

func (p packet) endpointOf(t services.Target) endpoint {
	if t.Pod != nil {
		return p.podEndpoint(p.pods[t.Pod.Meta.Name], t.Address.Port())
	}

	e := p.addressEndpoint(t.Address)
	if t.IsDevice {
		e.gateway = p.node(t.Node)
	}
	return e
}

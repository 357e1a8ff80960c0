package parser

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/allocator"
	"github.com/poplin-net/poplin/schema/internal/syntax"
)

// serviceCompleter applies the Cluster's settings to one Service: it adds the
// families, addresses and node ports that the document leaves open, and checks
// those that it specifies.
type serviceCompleter struct {
	*completed
	doc     *document
	draft   *serviceDraft
	cluster *schema.Cluster
}

// completeService applies the settings of a Cluster to a service.
func (doc *document) completeService(cluster *schema.Cluster, nodes []*document) {
	s := &serviceCompleter{completed: doc.completed, doc: doc, draft: doc.draft, cluster: cluster}
	service := s.draft.service
	service.Ports = slices.Clone(service.Ports)
	s.service = &service
	s.families()
	if !service.Headless && service.Type != schema.ExternalName {
		s.clusterIPs()
	}
	s.nodePorts()
	for _, ip := range s.draft.externalIPs {
		at, a := ip.at, ip.address
		if !anyContains(s.cluster.ExternalIPCIDRs, a) {
			s.Refuse(at, "external IP %s is in none of the Cluster's externalIPCIDRs", a)
		}
		s.checkExternal(at, a)
		s.claimPorts(claim{frontend: wholeAddress(a), what: externalIPClaim, at: at})
	}
	if service.Type == schema.LoadBalancer {
		s.loadBalancerIPs()
	}
	if service.ClosedBy != "" {
		s.closeToOutside(nodes)
	} else {
		s.sourceRanges()
	}
}

// add adds a claim and returns its frontend.
func (s *serviceCompleter) add(c claim, what string, at syntax.Pointer) frontend {
	c.doc, c.what, c.at = s.doc, what, at
	s.claims = append(s.claims, c)
	if c.automatic && (c.port == 0 || !c.address.IsValid()) {
		s.service.Automatic = append(s.service.Automatic, c.frontend.String())
	}
	return c.frontend
}

// families does what Kubernetes does: one family by default, two if the
// document has two addresses or families, and all of the Cluster for a headless
// service without selector.
func (s *serviceCompleter) families() {
	var have []schema.Family
	for _, p := range s.cluster.ServiceCIDRs {
		have = append(have, schema.FamilyOf(p.Addr()))
	}
	d := s.draft
	want := slices.Clone(d.families)
	for _, ip := range d.clusterIPs[min(len(want), len(d.clusterIPs)):] {
		want = append(want, schema.FamilyOf(ip.address))
	}
	dual := d.policy == "PreferDualStack" || d.policy == "RequireDualStack" ||
		d.policy == "" && s.service.Headless && len(s.service.Selector) == 0 && len(want) == 0
	if len(want) == 0 {
		want = have[:1:1]
	}
	if dual && len(want) == 1 {
		for _, f := range have {
			if f != want[0] {
				want = append(want, f)
			}
		}
	}
	s.service.Families = want
	if s.service.Headless && len(s.service.Selector) == 0 {
		return // it needs no range, and an API server writes RequireDualStack into it
	}
	if d.policy == "RequireDualStack" && len(have) < 2 {
		s.Refuse("/spec/ipFamilyPolicy", "RequireDualStack requires two service ranges, but the Cluster has only one, of %s", have[0])
	}
	for i, f := range want {
		if !slices.Contains(have, f) && i < len(d.families) {
			s.Refuse(syntax.Pointer("/spec/ipFamilies").Item(i), "the Cluster has no service range of %s", f)
		}
	}
}

func (s *serviceCompleter) clusterIPs() {
	for i, family := range s.service.Families {
		if i < len(s.draft.clusterIPs) {
			ip := s.draft.clusterIPs[i]
			s.checkClusterIP(ip)
			s.service.ClusterIPs = append(s.service.ClusterIPs, s.add(claim{frontend: wholeAddress(ip.address)}, clusterIPClaim, ip.at).address)
			continue
		}
		for _, p := range s.cluster.ServiceCIDRs {
			if schema.FamilyOf(p.Addr()) == family {
				c, ok := s.automatic(allocator.ClusterIPs(p, s.cluster.DNS.Addresses), s.service.Name.String(), wholeAddress)
				if !ok {
					s.Refuse("/metadata/name", "no cluster IP is free in %s", p)
				}
				s.service.ClusterIPs = append(s.service.ClusterIPs, s.add(c, clusterIPClaim, "/metadata/name").address)
			}
		}
	}
}

func (s *serviceCompleter) checkClusterIP(ip specifiedAddress) {
	if !anyUsable(s.cluster.ServiceCIDRs, ip.address) {
		s.Refuse(ip.at, "cluster IP %s is not an address that a service can have in %s", ip.address, joinPrefixes(s.cluster.ServiceCIDRs))
	}
	if slices.Contains(s.cluster.DNS.Addresses, ip.address) && s.cluster.DNS.Enabled {
		s.Refuse(ip.at, "cluster IP %s is the address of DNS", ip.address)
	}
}

func (s *serviceCompleter) nodePorts() {
	name, ports := s.service.Name.String(), s.cluster.NodePortRange
	for i := range s.service.Ports {
		p := &s.service.Ports[i]
		at := syntax.Pointer("/spec/ports").Item(i)
		switch {
		case p.NodePort != 0:
			s.nodePort(at.Field("nodePort"), p.Protocol, p.NodePort)
		case s.draft.nodePorts:
			p.NodePort = s.automaticNodePort(allocator.NodePorts(ports), name+" "+p.Name, p.Protocol, at)
		}
	}
	at := syntax.Pointer("/spec/healthCheckNodePort")
	switch {
	case s.service.HealthCheckNodePort != 0:
		s.nodePort(at, schema.TCP, s.service.HealthCheckNodePort)
	case s.service.Type == schema.LoadBalancer && s.service.ExternalLocal:
		s.service.HealthCheckNodePort = s.automaticNodePort(allocator.HealthCheckNodePorts(ports), name, schema.TCP, at)
	}
}

func (s *serviceCompleter) automaticNodePort(pool allocator.Pool[uint16], name string, protocol schema.Protocol, at syntax.Pointer) uint16 {
	c, ok := s.automatic(pool, name, func(port uint16) frontend { return frontend{protocol: protocol, port: port} })
	if !ok {
		s.Refuse(at, "no %s node port is free in %d-%d", protocol, s.cluster.NodePortRange.First, s.cluster.NodePortRange.Last)
	}
	return s.add(c, nodePortClaim, at).port
}

// nodePort claims a node port that the document specifies.
func (s *serviceCompleter) nodePort(at syntax.Pointer, protocol schema.Protocol, port uint16) {
	if r := s.cluster.NodePortRange; !r.Contains(port) {
		s.Refuse(at, "node port %d is outside of %d-%d", port, r.First, r.Last)
	}
	s.add(claim{frontend: frontend{protocol: protocol, port: port}}, nodePortClaim, at)
}

// claimPorts claims the service's ports on an external address.
func (s *serviceCompleter) claimPorts(address claim) {
	for _, p := range s.service.Ports {
		s.add(claim{frontend: frontend{address.address, p.Protocol, p.Port}, automatic: address.automatic}, address.what, address.at)
	}
}

// checkExternal refuses external addresses that have another use, and those of
// a family in which the service has no cluster IP.
func (s *serviceCompleter) checkExternal(at syntax.Pointer, a netip.Addr) {
	for _, p := range slices.Concat(s.cluster.PodCIDRs, s.cluster.ServiceCIDRs) {
		if p.Contains(a) {
			s.Refuse(at, "%s is inside %s, a range of pods or services", a, p)
		}
	}
	if s.cluster.DNS.Enabled && slices.Contains(s.cluster.DNS.Addresses, a) && !anyContains(s.cluster.ServiceCIDRs, a) {
		s.Refuse(at, "%s is the address of DNS", a)
	}
	if slices.Contains(s.cluster.LANDNS.Addresses, a) {
		s.Refuse(at, "%s is the address of the DNS server for the LAN; choose another one here, or in the Cluster's dns.lan", a)
	}
	if !slices.Contains(s.service.Families, schema.FamilyOf(a)) {
		s.Refuse(at, "%s is %s, but the service has no cluster IP of this family; see ipFamilies", a, schema.FamilyOf(a))
	}
}

// loadBalancerIPs adds the load-balancer addresses: those that the document
// specifies, and an automatic one for each other family of the service.
func (s *serviceCompleter) loadBalancerIPs() {
	ranges := s.cluster.LoadBalancerCIDRs
	have := map[schema.Family]bool{}
	add := func(c claim, at syntax.Pointer) {
		a := s.add(c, loadBalancerClaim, at).address
		have[schema.FamilyOf(a)] = true
		s.service.LoadBalancerIPs = append(s.service.LoadBalancerIPs, a)
		if s.draft.ownLoadBalancer && anyContains(ranges, a) {
			s.service.PoolIPs = append(s.service.PoolIPs, a)
		}
		c.what, c.at = loadBalancerClaim, at
		s.claimPorts(c)
	}
	for _, ip := range s.draft.loadBalancerIPs {
		switch {
		case anyContains(ranges, ip.address):
		case !strings.HasPrefix(string(ip.at), "/status/"):
			s.Refuse(ip.at, "load-balancer address %s is in none of the Cluster's loadBalancerCIDRs", ip.address)
		case !anyContains(s.cluster.ExternalIPCIDRs, ip.address):
			s.Refuse(ip.at, "load-balancer address %s is neither in the Cluster's loadBalancerCIDRs nor in its externalIPCIDRs", ip.address)
		}
		s.checkExternal(ip.at, ip.address)
		add(claim{frontend: wholeAddress(ip.address)}, ip.at)
	}
	full := false
	for _, family := range s.service.Families {
		pool := allocator.LoadBalancerIPs(ranges, family)
		if !s.draft.ownLoadBalancer || have[family] || pool.Empty() {
			continue
		}
		if c, ok := s.automatic(pool, s.service.Name.String(), wholeAddress); ok {
			add(c, "/metadata/name")
		} else {
			s.Warn("/spec/type", "the load balancer stays pending: all %s addresses of loadBalancerCIDRs are in use", family)
			full = true
		}
	}
	if s.draft.ownLoadBalancer && len(s.service.LoadBalancerIPs) == 0 && !full {
		s.Warn("/spec/type", "the load balancer stays pending: the Cluster has no loadBalancerCIDRs for it")
	}
}

// sourceRanges warns if the source ranges exclude all clients of a family of
// the service.
func (s *serviceCompleter) sourceRanges() {
	for _, a := range s.service.ClusterIPs {
		family := schema.FamilyOf(a)
		reached := slices.ContainsFunc(s.service.LoadBalancerIPs, func(a netip.Addr) bool { return schema.FamilyOf(a) == family }) ||
			slices.ContainsFunc(s.service.Ports, func(p schema.ServicePort) bool { return p.NodePort != 0 })
		if reached && len(s.service.SourceRanges) > 0 && !schema.HasFamily(s.service.SourceRanges, family) {
			all := "0.0.0.0/0"
			if family == schema.IPv6 {
				all = "::/0"
			}
			s.Warn(s.draft.sourceRangesAt, "no %s range: packets of %s clients are dropped; %s allows all of them", family, family, all)
		}
	}
}

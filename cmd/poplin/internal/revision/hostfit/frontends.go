package hostfit

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

const (
	dnsPort = 53
	// minEphemeralPorts is how many source ports the node ports must leave to the host.
	minEphemeralPorts = 1024
)

// checkFrontends finds Services that take an address or a port of the host.
func (c *checker) checkFrontends() {
	needed := map[netip.Addr][]network{}
	for _, n := range c.networks() {
		if a := n.prefix.Addr(); n.role != connected && n.role != routed && !slices.Contains(needed[a], n) {
			needed[a] = append(needed[a], n)
		}
	}
	nodePortAddresses := c.nodePortAddresses()

	for _, a := range c.cluster.LANDNS.Addresses {
		for _, n := range needed[a] {
			c.checkLANAddress(n)
		}
	}

	for _, s := range c.config.Services {
		for _, addresses := range [][]netip.Addr{s.ClusterIPs, s.LoadBalancerIPs, s.ExternalIPs} {
			for _, a := range addresses {
				for _, n := range needed[a] {
					c.checkAddress(s, n)
				}
			}
		}

		for _, port := range s.Ports {
			for _, a := range nodePortAddresses {
				if port.NodePort != 0 && slices.Contains(s.Families, schema.FamilyOf(a)) {
					c.checkListeners(s, port, netip.AddrPortFrom(a, port.NodePort))
				}
			}
		}
	}
}

// checkAddress judges a Service on an address that the host needs. Cluster IPs and addresses of a
// pool reject packets to other ports, unless the host has the address. External IPs take only the
// ports of the Service. Another node may announce an address of a pool, which takes it from a link.
func (c *checker) checkAddress(s *schema.Service, n network) {
	a := n.prefix.Addr()
	if c.isOfOtherSite(a) {
		return
	}

	whole := slices.Contains(s.PoolIPs, a) || slices.Contains(s.ClusterIPs, a)

	taken := resource{addresses: n.prefix}
	isIntended := false
	switch {
	case n.role == resolver && servesDNS(s):
		taken.port = dnsPort
		isIntended = whole // the cluster runs the host's nameserver
	case n.role == resolver && c.poolServesDNS(a):
		return // it shares the address of that nameserver
	case n.role == gateway && slices.Contains(s.ClusterIPs, a):
		return // checkRanges reports it
	case whole && !c.isLocalOnly(n) && (n.role != own || !slices.Contains(s.ClusterIPs, a)):
	case n.role == own:
		for _, port := range s.Ports {
			c.checkListeners(s, port, netip.AddrPortFrom(a, port.Port))
		}
		return
	case n.role == gateway && c.nodes[a] == "" && len(s.Ports) > 0:
		taken.port = s.Ports[0].Port
	default:
		return
	}

	c.add(Finding{takes: taken, onlyIfNew: isIntended, Problem: record.Problem{
		Code: "address-taken", Subject: "service " + s.Meta.Name.String(), Critical: taken.port == 0,
		What:   fmt.Sprintf("service %s takes the packets for %s", s.Meta.Name, n),
		Remedy: "give it another address in " + s.Place.String(),
	}})
}

// checkLANAddress judges the DNS server for the LAN on an address that the host needs. It cannot be the host's
// nameserver either, because it answers only for its zone.
func (c *checker) checkLANAddress(n network) {
	if c.isOfOtherSite(n.prefix.Addr()) {
		return
	}

	c.add(Finding{takes: resource{addresses: n.prefix}, Problem: record.Problem{
		Code: "address-taken", Subject: "address " + n.prefix.Addr().String(), Critical: true,
		What:   fmt.Sprintf("the DNS server for the LAN takes the packets for %s", n),
		Remedy: "choose other spec.dns.lan.addresses in the Cluster",
	}})
}

// isOfOtherSite reports whether a load-balancer address of another site is in a network of this host. Services leave it alone here.
func (c *checker) isOfOtherSite(a netip.Addr) bool {
	self := c.config.Node(c.node)
	return self != nil && c.cluster.BindsElsewhere(a, self.Labels[schema.ZoneLabel]) &&
		slices.ContainsFunc(c.networks(), func(n network) bool { return n.role == connected && n.prefix.Contains(a) })
}

func servesDNS(s *schema.Service) bool {
	return slices.ContainsFunc(s.Ports, func(p schema.ServicePort) bool { return p.Port == dnsPort })
}

// poolServesDNS reports whether one of the Services with an address of a pool has the port of DNS.
func (c *checker) poolServesDNS(a netip.Addr) bool {
	return slices.ContainsFunc(c.config.Services, func(s *schema.Service) bool { return slices.Contains(s.PoolIPs, a) && servesDNS(s) })
}

// checkListeners finds programs of the host that a frontend hides.
func (c *checker) checkListeners(s *schema.Service, port schema.ServicePort, frontend netip.AddrPort) {
	if c.mayBeInUse(port.Protocol, frontend) {
		c.checkClaim(portClaim{
			protocol: port.Protocol, frontend: frontend, isOwn: c.mayBeEndpoint(s, port, frontend),
			subject: "service " + s.Meta.Name.String(), remedy: "give it another port in " + s.Place.String(),
		})
	}
}

// checkHostPorts finds programs of the host that the host ports of its pods hide.
func (c *checker) checkHostPorts() {
	nodePortAddresses := slices.DeleteFunc(c.nodePortAddresses(), func(a netip.Addr) bool {
		return !slices.ContainsFunc(c.cluster.PodCIDRs, func(p netip.Prefix) bool { return p.Addr().Is4() == a.Is4() })
	})

	for _, pod := range c.config.PodsOn(c.node) {
		for _, port := range pod.HostPorts {
			addresses := nodePortAddresses
			if port.HasAddress() {
				addresses = c.addresses()
			}

			for _, a := range addresses {
				if port.Overlaps(schema.HostPort{Address: a, Port: port.Port, Protocol: port.Protocol}) {
					c.checkHostPort(pod, port.Protocol, netip.AddrPortFrom(a, port.Port))
				}
			}
		}
	}
}

func (c *checker) checkHostPort(pod *schema.Pod, protocol schema.Protocol, frontend netip.AddrPort) {
	if c.mayBeInUse(protocol, frontend) {
		c.checkClaim(portClaim{
			protocol: protocol, frontend: frontend, isOwn: pod.Engine != "", // podman listens on its ports, to reserve them
			subject: "pod " + pod.Meta.Name.String(), remedy: "give it another host port in " + pod.Place.String(),
		})
	}
}

// mayBeEndpoint reports whether the program behind a frontend may be what the Service leads to.
func (c *checker) mayBeEndpoint(s *schema.Service, port schema.ServicePort, frontend netip.AddrPort) bool {
	if port.Target.Number != 0 && port.Target.Number != frontend.Port() {
		return false
	}

	if len(s.Selector) == 0 {
		own := c.addresses()
		isOwn := func(e schema.SliceEndpoint) bool { return slices.Contains(own, e.Address) }
		return slices.ContainsFunc(c.config.Slices, func(e *schema.EndpointSlice) bool {
			return e.Namespace == s.Namespace && e.Service == s.Meta.Name.Name && slices.ContainsFunc(e.Endpoints, isOwn)
		})
	}
	return slices.ContainsFunc(c.config.Pods, func(p *schema.Pod) bool {
		return p.HostNetwork && p.Namespace == s.Namespace && p.HasLabels(s.Selector)
	})
}

// accepts reports whether the listener gets packets for an address. One on :: may get both families.
func (l Listener) accepts(to netip.AddrPort) bool {
	a := l.Address.Addr()
	return l.Address.Port() == to.Port() && (a == to.Addr() || a.IsUnspecified() && (a.Is6() || to.Addr().Is4()))
}

// nodePortAddresses returns the addresses of the host that accept node ports.
func (c *checker) nodePortAddresses() []netip.Addr {
	choice := c.cluster.NodePortAddresses
	return slices.DeleteFunc(c.addresses(), func(a netip.Addr) bool {
		return !choice.All && !view.Owns(choice.CIDRs, a) && !(choice.Primary && slices.Contains(c.underlay, a))
	})
}

// checkPorts checks the ports that the Cluster names.
func (c *checker) checkPorts() {
	reserved, ephemeral := c.cluster.NodePortRange, c.EphemeralPorts
	taken := int(min(reserved.Last, ephemeral.Last)) - int(max(reserved.First, ephemeral.First)) + 1
	if left := int(ephemeral.Last) - int(ephemeral.First) + 1 - taken; taken > 0 && left < minEphemeralPorts {
		finding := Finding{Problem: record.Problem{
			Code: "ephemeral-ports", Subject: "host", Critical: taken > left, // otherwise the host has chosen to have few
			What:   fmt.Sprintf("the node ports %d-%d leave the host %d source ports for its own connections", reserved.First, reserved.Last, left),
			Remedy: "narrow spec.nodePortRange of the Cluster, or widen net.ipv4.ip_local_port_range",
		}}
		if finding.Critical {
			finding.takes = resource{port: ephemeral.First}
		}
		c.add(finding)
	}

	for _, b := range c.Blocked {
		switch {
		case b.ForClients:
			c.report(b.Problem)
		case b.Role == RoleOf(c.config, c.node):
			c.reportTaking(resource{missing: "rules of the firewall"}, b.Problem)
		case b.Role == "" && slices.Contains([]uint16{c.cluster.Overlay.Port, c.cluster.Overlay.RelayPort(), c.cluster.Gossip.Port}, b.Port):
			c.reportTaking(resource{port: b.Port}, b.Problem)
		}
	}

	if choice := c.cluster.NodePortAddresses; !choice.Primary && len(choice.CIDRs) > 0 && len(c.nodePortAddresses()) == 0 {
		c.report(record.Problem{
			Code: "no-node-port-address", Subject: "host",
			What:   "node ports answer on no address of this host: none is in spec.nodePortAddresses of the Cluster",
			Remedy: "add primary or a network of this host to the list",
		})
	}
}

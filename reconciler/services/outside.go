package services

import (
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// Outside is what services need in addition to nftables: load-balancer addresses to
// announce, health checks, and node ports on loopback.
type Outside struct {
	LoadBalancerAddresses []LoadBalancerAddress // in the order of their addresses
	HealthChecks          []HealthCheck
	LocalPorts            []LocalPort
	// Forwards are those of all nodes.
	Forwards schema.Forwards
	// ForwardSources has the subnets that may use each forward of this node, by its port.
	ForwardSources map[uint16][]netip.Prefix
	Problems       []record.Problem
}

// HealthCheck is a service's healthCheckNodePort. There a node tells external load
// balancers whether it has endpoints.
type HealthCheck struct {
	Service *schema.Service
	Port    uint16
	// Ready counts the ready endpoints on this node, on any port of the service, in the
	// family that has more of them. As with kube-proxy, terminating endpoints do not
	// count even if they still serve, so that no new connections are sent here.
	Ready int
}

// LocalPort is a TCP node port on loopback. A proxy in the daemon forwards its
// connections to the service.
type LocalPort struct {
	Service *schema.Service
	At      netip.AddrPort
	// Target is the service's cluster IP, so that the kernel selects the endpoint as
	// for any other client on the node. If internalTrafficPolicy is Local, it is the
	// node port on the host's address, which follows externalTrafficPolicy.
	Target netip.AddrPort
}

// Outside computes the result for the node v.Self, which has the addresses underlay.
func (r *Resolver) Outside(v view.View, underlay []netip.Addr) Outside {
	out := Outside{LocalPorts: r.localPorts(underlay)}
	if r.outsideCount == 0 && len(r.forwardPorts) == 0 && len(r.config.Cluster.LANDNS.Addresses) == 0 {
		return out
	}
	r.updateView(v, underlay)
	out.Forwards = r.forwards()
	out.ForwardSources = r.forwardSources(v)

	sites := r.findPoolSites(v)
	out.LoadBalancerAddresses = r.withoutProbes().loadBalancerAddresses(v, sites)
	out.Problems = r.reportAmbiguousSites(out.LoadBalancerAddresses, sites)

	for _, s := range r.config.Services {
		if s.HealthCheckNodePort != 0 {
			out.HealthChecks = append(out.HealthChecks, HealthCheck{s, s.HealthCheckNodePort, r.countLocalReady(s)})
		}
	}
	return out
}

func (r *Resolver) countLocalReady(s *schema.Service) int {
	largest := 0
	for _, family := range s.Families {
		found := map[netip.Addr]bool{}
		for _, port := range s.Ports {
			for _, c := range r.candidates(s, port, family) {
				if c.local && (c.ready || s.PublishNotReadyAddresses) && !c.terminating {
					found[c.target.Addr()] = true
				}
			}
		}
		largest = max(largest, len(found))
	}
	return largest
}

// localPorts returns the node ports on loopback, for both families. If a service has only
// one family, that one serves both loopback addresses.
func (r *Resolver) localPorts(underlay []netip.Addr) []LocalPort {
	if !r.config.Cluster.LocalhostNodePorts {
		return nil
	}
	var out []LocalPort
	for _, s := range r.config.Services {
		for _, port := range s.Ports {
			if port.NodePort == 0 || port.Protocol != schema.TCP || len(s.ClusterIPs) == 0 || !permitsHost(s, underlay) {
				continue
			}
			for _, loopback := range []netip.Addr{netip.AddrFrom4([4]byte{127, 0, 0, 1}), netip.IPv6Loopback()} {
				target := netip.AddrPortFrom(sameFamily(loopback, s.ClusterIPs), port.Port)
				if own := sameFamily(target.Addr(), underlay); s.InternalLocal && own.Is4() == target.Addr().Is4() {
					target = netip.AddrPortFrom(own, port.NodePort)
				}
				out = append(out, LocalPort{s, netip.AddrPortFrom(loopback, port.NodePort), target})
			}
		}
	}
	return out
}

// permitsHost reports whether loadBalancerSourceRanges permits connections from a host to
// the service's node ports. The service sees the host's address as the client, not
// loopback.
func permitsHost(s *schema.Service, host []netip.Addr) bool {
	return len(s.SourceRanges) == 0 || slices.ContainsFunc(s.SourceRanges, func(p netip.Prefix) bool {
		return slices.ContainsFunc(host, p.Contains)
	})
}

// sameFamily returns the first address in the family of a, else the first address, else
// the zero value.
func sameFamily(a netip.Addr, list []netip.Addr) netip.Addr {
	for _, o := range list {
		if o.Is4() == a.Is4() {
			return o
		}
	}
	return append(list[:len(list):len(list)], netip.Addr{})[0]
}

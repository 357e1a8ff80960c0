package compile

import (
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/reconciler/policy"
	"github.com/poplin-net/poplin/schema"
)

// DockerPort is the connection of a container to Docker's bridge. The container need not be a pod.
type DockerPort struct {
	// Link is the port of the bridge. With "", the container may not use its addresses.
	Link      string
	MAC       object.MAC
	Addresses []netip.Addr
	// Published are the ports of the host that Docker publishes for the container. Each has an address.
	Published []schema.HostPort
	// OtherNetworks says that the container has more networks.
	OtherNetworks bool
}

// ObservedDockerPorts returns the ports that the kernel binds to their addresses.
func ObservedDockerPorts(observed reconciler.State) []DockerPort {
	elements := map[object.SetName][]object.Element{}
	for _, o := range observed.Objects() {
		if e, ok := o.(object.Element); ok && (e.Family == schema.Bridge || e.Set == object.SetPublishedPorts) {
			elements[e.Set] = append(elements[e.Set], e)
		}
	}

	var out []DockerPort
	bound := slices.Concat(elements[object.SetPodIPv4], elements[object.SetPodIPv6])
	for _, known := range elements[object.SetDockerPorts] {
		port := DockerPort{Link: known.Link}
		for _, e := range bound {
			if e.Link == port.Link && !e.Address.IsLinkLocalUnicast() {
				port.MAC, port.Addresses = e.MAC, append(port.Addresses, e.Address)
			}
		}

		for _, e := range elements[object.SetPublishedPorts] {
			if !slices.Contains(port.Addresses, e.Target.Addr()) {
				continue
			}

			p := schema.HostPort{Address: e.Address, Port: e.Port, ContainerPort: e.Target.Port(), Protocol: e.Protocol}
			port.Published = append(port.Published, p)
			if p.Address == netip.IPv4Unspecified() { // by default, Docker listens on both
				p.Address = netip.IPv6Unspecified()
				port.Published = append(port.Published, p)
			}
		}
		out = append(out, port)
	}
	return out
}

// guardDocker adds the objects for Docker's bridge and containers.
func (b *bypasses) guardDocker() {
	var subnets []netip.Prefix
	for _, s := range b.subnets {
		if s.Docker {
			subnets = append(subnets, s.Prefixes...)
		}
	}
	if len(subnets) == 0 {
		return
	}

	pods := map[netip.Addr]*schema.Pod{}
	for _, p := range b.localPods {
		if addresses := b.Host.PodAddresses[p.Meta.Name]; p.OnDockerBridge() && len(addresses) > 0 {
			pods[addresses[0]] = p
		}
	}

	binds := b.enforced() && !b.Host.NoBridgeRules
	b.addDockerChains(binds)
	if binds {
		b.closeDockerBridge(subnets)
	}

	for _, port := range b.DockerPorts {
		if len(port.Addresses) == 0 {
			continue
		}

		pod := pods[port.Addresses[0]]
		if binds && port.Link != "" {
			b.bindAddresses(port)
			b.isolatePort(port.Link, port.Addresses, pod)
		}
		// In the mode audit, translation must not break a server that listens on another network only.
		if b.enforced() || pod != nil && !port.OtherNetworks {
			b.publish(port, pod)
		}
	}
}

func (b *bypasses) dockerBridge() string { return b.cluster.DockerBridge }

// addDockerChains adds the chains of the families ip and ip6.
func (b *bypasses) addDockerChains(binds bool) {
	if b.enforced() && b.HasIPv6 && !slices.Contains(b.guarded, schema.IPv6) {
		b.guarded = append(b.guarded, schema.IPv6)

		if table := reconciler.Object(object.NewTable(schema.IPv6)); !slices.Contains(b.tables.Objects, table) {
			b.add(table)
		}
	}

	for _, f := range b.guarded {
		b.add(object.Chain{Family: f, Method: object.MethodPublishedPorts, Link: b.dockerBridge()})
		if b.enforced() {
			b.add(object.Chain{Family: f, Method: object.MethodProxiedPorts, Link: b.dockerBridge()})
		}
		if binds {
			b.add(object.Chain{Family: f, Method: object.MethodDockerBridge, Link: b.dockerBridge()})
		}
	}
}

// closeDockerBridge adds the chains of the family bridge, and the subnets that they refuse to unknown ports.
func (b *bypasses) closeDockerBridge(subnets []netip.Prefix) {
	bridge := b.dockerBridge()
	b.add(object.Chain{Family: schema.Bridge, Method: object.MethodDockerPorts, Link: bridge},
		object.Chain{Family: schema.Bridge, Method: object.MethodDockerNeighbours, Link: bridge})

	for _, p := range subnets {
		set := setFor(p.Addr(), object.SetDockerIPv4, object.SetDockerIPv6)
		b.add(object.Chain{Family: schema.Bridge, Method: object.MethodDockerSources, Link: bridge, Address: maskOf(p)},
			object.Chain{Family: schema.Bridge, Method: object.MethodDockerDestinations, Link: bridge, Address: maskOf(p)},
			object.Element{Family: schema.Bridge, Set: set, Address: p.Masked().Addr()})
	}

	if !b.Host.BridgeNetfilter {
		b.add(object.Chain{Family: schema.Bridge, Method: object.MethodDockerRouted, Link: bridge})
	}
}

// bindAddresses lets a port use its addresses, and no others.
func (b *bypasses) bindAddresses(port DockerPort) {
	b.add(object.Element{Family: schema.Bridge, Set: object.SetDockerPorts, Link: port.Link},
		object.Element{Family: schema.Bridge, Set: object.SetSpoofed, Link: port.Link})

	for _, a := range append(slices.Clone(port.Addresses), port.MAC.LinkLocal()) {
		set := setFor(a, object.SetPodIPv4, object.SetPodIPv6)
		b.add(object.Element{Family: schema.Bridge, Set: set, Link: port.Link, MAC: port.MAC, Address: a})
	}

	// Only a port shows that the bridge exists.
	if bridge := b.dockerBridge(); !b.Host.BridgeNetfilter {
		b.add(object.Sysctl{Name: "net/ipv4/conf/" + bridge + "/proxy_arp_pvlan", Value: "1"},
			object.Sysctl{Name: "net/ipv4/neigh/" + bridge + "/proxy_delay", Value: "0"})
	}
}

// publish translates the published ports of a container, so that policies see their clients instead of Docker's proxy.
func (b *bypasses) publish(port DockerPort, pod *schema.Pod) {
	for _, p := range port.Published {
		family := schema.FamilyOf(p.Address)
		if p.Address.IsLoopback() || !slices.Contains(b.guarded, family) {
			continue
		}

		e := object.Element{Family: family, Set: object.SetProxiedPorts, Address: p.Address, Protocol: p.Protocol, Port: p.Port}
		if b.enforced() && (pod == nil || !b.rules.Permits(policy.Ingress, pod, policy.End{}).Contains(p.Protocol, p.ContainerPort)) {
			b.add(e)
		}

		for _, a := range port.Addresses {
			if schema.FamilyOf(a) == family {
				e.Set, e.Target = object.SetPublishedPorts, netip.AddrPortFrom(a, p.ContainerPort)
				b.add(e)
			}
		}
	}
}

package object

// The sets and chains in this file close the ways around the checks of NetworkPolicy, which go by addresses.
// Package ruleset explains them.

// The sets of the family bridge. Links are ports of bridges.
const (
	// SetDockerPorts: iifname of the ports of Docker's known containers. SetPodIPv4 and SetPodIPv6 have their addresses.
	SetDockerPorts SetName = "docker-ports"
	// SetDockerIPv4: the first address of Docker's subnet, which only those ports may use.
	SetDockerIPv4 SetName = "docker-ipv4"
	// SetDockerIPv6: the same for IPv6.
	SetDockerIPv6 SetName = "docker-ipv6"
	// SetIsolatedIngress: oifname of the pods that are isolated for ingress.
	SetIsolatedIngress SetName = "isolated-ingress"
	// SetIsolatedIPv4: oifname . IPv4 address at which such a pod receives packets from its neighbours.
	SetIsolatedIPv4 SetName = "isolated-ipv4"
	// SetIsolatedIPv6: the same for IPv6.
	SetIsolatedIPv6 SetName = "isolated-ipv6"
	// SetIsolatedEgress: iifname of the pods that are isolated for egress.
	SetIsolatedEgress SetName = "isolated-egress"
)

// The sets of the families ip and ip6. The wildcard address stands for all addresses of the host.
const (
	// SetPublishedPorts: daddr . l4proto . dport that Docker publishes → addr . port of the container.
	SetPublishedPorts SetName = "published-ports"
	// SetProxiedPorts: the same key, for the ports at which only this host may use Docker's proxy.
	SetProxiedPorts SetName = "proxied-ports"
)

// The methods of base chains in the family bridge.
const (
	// MethodIsolatedIngress drops frames from neighbours to an isolated pod, unless they are for its address.
	MethodIsolatedIngress Method = "to-isolated"
	// MethodDockerPorts holds the known ports of Docker's bridge Link to their addresses.
	MethodDockerPorts Method = "docker-ports"
	// MethodDockerNeighbours drops frames between its known ports and its other ports.
	MethodDockerNeighbours Method = "docker-neighbours"
	// MethodDockerRouted drops frames between its ports, so that the host has to route them.
	MethodDockerRouted Method = "docker-routed"
	// MethodDockerSources drops frames of unknown ports from its subnet. Address is the subnet's mask.
	MethodDockerSources Method = "docker-sources"
	// MethodDockerDestinations drops the host's frames for that subnet to unknown ports.
	MethodDockerDestinations Method = "docker-destinations"
)

// The methods of base chains in the families ip and ip6.
const (
	// MethodDockerBridge drops packets from Docker's bridge Link whose source is not on that bridge.
	MethodDockerBridge Method = "docker-bridge"
	// MethodPodSources drops packets with a pod's source from bridges that do not lead to it, except from the underlay Link.
	MethodPodSources Method = "pod-sources"
	// MethodPublishedPorts translates the ports that Docker publishes for containers on its bridge Link.
	MethodPublishedPorts Method = "published-ports"
	// MethodProxiedPorts refuses the packets to those ports that were not translated.
	MethodProxiedPorts Method = "proxied-ports"
)

// The sets and methods above.
var (
	bypassSets = []SetName{
		SetDockerPorts, SetDockerIPv4, SetDockerIPv6, SetIsolatedIngress, SetIsolatedIPv4, SetIsolatedIPv6, SetIsolatedEgress,
		SetPublishedPorts, SetProxiedPorts,
	}
	bypassMethods = []Method{
		MethodIsolatedIngress, MethodDockerPorts, MethodDockerNeighbours, MethodDockerRouted, MethodDockerSources,
		MethodDockerDestinations, MethodDockerBridge, MethodPodSources, MethodPublishedPorts, MethodProxiedPorts,
	}
)

package schema

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

const dnsPort = 53

// HostPort is a port of a node that leads to a port of one of its pods.
type HostPort struct {
	// Address is the node's address. The zero value stands for all that accept node ports, and an
	// unspecified address for those of its family.
	Address       netip.Addr
	Port          uint16
	ContainerPort uint16
	Protocol      Protocol
}

// String formats the node's side of the port, such as 80/TCP or 192.0.2.1:53/UDP.
func (p HostPort) String() string {
	if p.Address.IsValid() {
		return fmt.Sprintf("%s/%s", netip.AddrPortFrom(p.Address, p.Port), p.Protocol)
	}
	return fmt.Sprintf("%d/%s", p.Port, p.Protocol)
}

// HasAddress reports whether the port is on one address of the node only.
func (p HostPort) HasAddress() bool { return p.Address.IsValid() && !p.Address.IsUnspecified() }

// Overlaps reports whether a packet can be meant for both ports.
func (p HostPort) Overlaps(o HostPort) bool {
	switch {
	case p.Port != o.Port || p.Protocol != o.Protocol:
		return false
	case !p.Address.IsValid() || !o.Address.IsValid():
		return true
	case p.HasAddress() && o.HasAddress():
		return p.Address == o.Address
	}
	return FamilyOf(p.Address) == FamilyOf(o.Address)
}

// Check returns an error if the Cluster and Node documents rule the port out on a node. It does not
// compare it with Services and other pods.
func (p HostPort) Check(c *Config, node string) error {
	if p.Port == 0 || p.ContainerPort == 0 {
		return fmt.Errorf("host port %s: ports must be from 1 to 65535", p)
	}
	if err := p.checkAddress(c.Cluster); err != nil {
		return fmt.Errorf("host port %s: %w", p, err)
	}
	if user := p.daemonUse(c, node); user != "" {
		return fmt.Errorf("host port %s is used by %s", p, user)
	}
	return nil
}

func (p HostPort) checkAddress(c *Cluster) error {
	a := p.Address
	contains := func(r netip.Prefix) bool { return r.Contains(a) }
	hasFamily := func(r netip.Prefix) bool { return FamilyOf(r.Addr()) == FamilyOf(a) }

	switch {
	case !a.IsValid():
		return nil
	case a.IsLoopback(): // it needs route_localnet, which opens the host's loopback to its neighbours (CVE-2020-8558)
		return errors.New("loopback addresses are not supported; use another address of the host, or none")
	case a.Is4In6() || a.Zone() != "" || !a.IsUnspecified() && !a.IsGlobalUnicast():
		return errors.New("the address must be a unicast address that is not link-local")
	case !slices.ContainsFunc(c.PodCIDRs, hasFamily):
		return fmt.Errorf("pods have no %s addresses", FamilyOf(a))
	case slices.ContainsFunc(c.PodCIDRs, contains) || slices.ContainsFunc(c.ServiceCIDRs, contains) || slices.Contains(c.DNS.Addresses, a):
		return errors.New("the address belongs to pods, Services or the cluster's DNS; use an address of the host, or none")
	}
	return nil
}

// daemonUse returns what the daemon of a node needs the port for, or "".
func (p HostPort) daemonUse(c *Config, node string) string {
	cluster := c.Cluster
	if p.Protocol == SCTP {
		return ""
	}

	var advertised uint16
	byName := func(n *Node, name string) int { return strings.Compare(n.Name.Name, name) }
	if i, found := slices.BinarySearchFunc(c.Nodes, node, byName); found {
		advertised = c.Nodes[i].Advertise.Port()
	}

	includesDNS := func(r netip.Prefix) bool {
		return slices.ContainsFunc(cluster.PodCIDRs, r.Overlaps) || slices.ContainsFunc(cluster.DNS.Addresses, r.Contains)
	}
	choice := cluster.NodePortAddresses
	onDNSAddresses := !p.HasAddress() && (choice.All || slices.ContainsFunc(choice.CIDRs, includesDNS))

	switch {
	case (p.Port == cluster.Overlay.Port || p.Port == cluster.Overlay.RelayPort()) && p.Protocol == UDP:
		return "the overlay"
	case p.Port == cluster.Gossip.Port || p.Port == advertised:
		return "gossip"
	case p.Port == cluster.Metrics.Port && p.Protocol == TCP:
		return "the metrics"
	case p.Port == dnsPort && cluster.DNS.Enabled && onDNSAddresses:
		return "the cluster's DNS, whose addresses are in nodePortAddresses"
	}
	return ""
}

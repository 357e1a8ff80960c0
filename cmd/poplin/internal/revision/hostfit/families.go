package hostfit

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
)

// checkFamilies compares the address families of the documents with those of the host. Pods and
// Services of two families work on a host that has one of them, so that is no problem.
func (c *checker) checkFamilies() {
	if len(c.Links) == 0 { // the links are unknown, or not yet configured
		return
	}

	c.checkPodFamilies()
	c.checkNodePortFamilies()

	for _, pool := range c.cluster.LoadBalancerCIDRs {
		f := schema.FamilyOf(pool.First)
		if !containsFamily(c.addresses(), f) && !c.hasWayOut(f) {
			c.reportFamily("range "+pool.String(),
				fmt.Sprintf("this host has no %s address, so clients cannot reach it at the load-balancer addresses %s", f, pool),
				fmt.Sprintf("give the host an %s address in that network, or remove the range from spec.loadBalancerCIDRs of the Cluster", f))
		}
	}
}

func (c *checker) reportFamily(subject, what, remedy string) {
	c.report(record.Problem{Code: "family-missing", Subject: subject, What: what, Remedy: remedy})
}

// checkPodFamilies finds pod ranges whose family is switched off, or leads nowhere from this host.
func (c *checker) checkPodFamilies() {
	pods := c.cluster.PodCIDRs
	// Poplin switches IPv6 on for its own links, which is enough if that works.
	if c.IPv6Disabled && !slices.ContainsFunc(c.Managed, netip.Addr.Is6) && schema.HasFamily(pods, schema.IPv6) {
		c.reportFamily("host", "the Cluster has IPv6 ranges, but IPv6 is disabled on this host",
			"sysctl -w net.ipv6.conf.all.disable_ipv6=0  # also in /etc/sysctl.d; or remove the IPv6 ranges")
	}

	if len(pods) == 0 {
		return
	}
	f := schema.FamilyOf(pods[0].Addr())
	other := otherFamily(f)
	if schema.HasFamily(pods, other) || c.hasWayOut(f) || !c.hasWayOut(other) && containsFamily(c.underlayAddresses(), f) {
		return // a host without any default route may be isolated on purpose
	}

	c.reportFamily("range "+pods[0].String(),
		fmt.Sprintf("pods have only %s addresses, and this host has no default route for %s, so they cannot reach the outside", f, f),
		fmt.Sprintf("add %s ranges to spec.podCIDRs and spec.serviceCIDRs of the Cluster, or give the host %s", other, f))
}

// checkNodePortFamilies finds Services whose node ports answer on no address of this host.
func (c *checker) checkNodePortFamilies() {
	addresses := c.nodePortAddresses()
	if c.cluster.NodePortAddresses.Primary {
		addresses = append(addresses, c.underlayAddresses()...)
	}
	if len(addresses) == 0 {
		return // checkPorts reports it
	}

	// Load-balancer addresses need no node port.
	has := schema.FamilyOf(addresses[0])
	var names []string
	for _, s := range c.config.Services {
		if s.Type == schema.NodePort && !slices.ContainsFunc(s.Families, func(f schema.Family) bool { return containsFamily(addresses, f) }) {
			names = append(names, s.Meta.Name.String())
		}
	}

	if len(names) > 0 {
		c.reportFamily("services",
			fmt.Sprintf("the node ports of %s do not answer on this host: they are for %s, and it has only %s addresses for node ports",
				record.JoinNames(names), otherFamily(has), has),
			fmt.Sprintf("give the Cluster %s ranges and the Services that family (spec.ipFamilies), or give the host an %s address",
				has, otherFamily(has)))
	}
}

// underlayAddresses returns all addresses of the underlay's links. A node uses one of each family, even
// if its document lists only one. Behind NAT no link has a listed address, so any may be the underlay.
func (c *checker) underlayAddresses() []netip.Addr {
	var out []netip.Addr
	for _, l := range c.Links {
		if c.isUnderlay(l.Name) {
			out = append(out, Facts{Links: []Link{l}}.addresses()...)
		}
	}

	if len(out) == 0 {
		return c.addresses()
	}
	return out
}

// hasWayOut reports whether the host has a default route of a family, in any table.
func (f Facts) hasWayOut(family schema.Family) bool {
	return slices.ContainsFunc(f.Routes, func(r Route) bool {
		return r.Link != "" && r.Destination.Bits() < minNetworkLength(family) && schema.FamilyOf(r.Destination.Addr()) == family
	})
}

// minNetworkLength returns the length below which a route stands for the default route. VPNs replace
// that by a few longer ones, and some hosts have only 2000::/3.
func minNetworkLength(f schema.Family) int {
	if f == schema.IPv6 {
		return 4
	}
	return 8
}

func otherFamily(f schema.Family) schema.Family {
	if f == schema.IPv4 {
		return schema.IPv6
	}
	return schema.IPv4
}

func containsFamily(addresses []netip.Addr, f schema.Family) bool {
	return slices.ContainsFunc(addresses, func(a netip.Addr) bool { return schema.FamilyOf(a) == f })
}

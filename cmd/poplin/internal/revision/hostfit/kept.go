package hostfit

import (
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/schema"
)

// mainPriority is the priority of the kernel's rule for the main table.
const mainPriority = 32766

// keeps reports whether the host still reaches a network that is inside a range of the cluster.
// The rules for both ranges leave the host's own addresses alone. They refuse all others in a service
// range, and on guarded links those in a pod range. For the rest, the routes decide.
func (c *checker) keeps(n network) bool {
	if n.role == connected && n.prefix.IsSingleIP() {
		return true
	}

	inside := func(pods netip.Prefix) bool { return covers(pods, n.prefix) && pods != n.prefix }
	if n.role != connected && n.role != routed || !slices.ContainsFunc(c.cluster.PodCIDRs, inside) || c.isGuarded(n.link) {
		return false
	}

	for _, s := range c.config.Subnets {
		if n.role == routed && s.Node == c.node && slices.ContainsFunc(s.Gateways, n.prefix.Contains) {
			return false // the bridge gets that address
		}
	}
	return c.precedesMain(n) || !c.mayBeRoutedToPods(n.prefix)
}

// keepsAddress reports whether an address is in a network that the host keeps.
func (c *checker) keepsAddress(a netip.Addr) bool {
	return slices.ContainsFunc(c.networks(), func(n network) bool { return n.prefix.Contains(a) && c.keeps(n) })
}

// isGuarded reports whether the node would drop packets from a link because their source is in a pod range.
func (c *checker) isGuarded(link string) bool {
	hasDefault := slices.ContainsFunc(c.Routes, func(r Route) bool { return r.Link == link && r.Destination.Bits() == 0 })
	isUplink := hasDefault || slices.Contains(c.Cards, link)

	if !c.hasUnderlay { // any uplink may be the underlay
		return isUplink
	}
	return c.isUnderlay(link) || isUplink && c.cluster.GuardsUplinks()
}

// precedesMain reports whether all packets for a network use its table before the one with Poplin's routes.
func (c *checker) precedesMain(n network) bool {
	return n.role == routed && n.table != MainTable && slices.ContainsFunc(c.Rules, func(r Rule) bool {
		return r.Table == n.table && r.Priority < mainPriority && r.From.Bits() == 0 && covers(r.To, n.prefix)
	})
}

// mayBeRoutedToPods reports whether the route to a node's subnet may replace that to a network, or be more specific.
func (c *checker) mayBeRoutedToPods(to netip.Prefix) bool {
	pinned := map[string]bool{} // the nodes that claim no subnet
	for _, s := range c.config.Subnets {
		if slices.ContainsFunc(s.CIDRs, func(p netip.Prefix) bool { return covers(to, p) }) {
			return true
		}
		pinned[s.Node] = pinned[s.Node] || !c.cluster.DockerHas(s.Bridge)
	}

	length := c.cluster.SubnetLength.IPv4
	if to.Addr().Is6() {
		length = c.cluster.SubnetLength.IPv6
	}
	claims := func(n *schema.Node) bool { return !n.External && !pinned[n.Meta.Name.Name] }
	return to.Bits() <= length && (len(c.config.Nodes) == 0 || slices.ContainsFunc(c.config.Nodes, claims))
}

// isLocalOnly reports whether the host has an address on a link that leads nowhere, as routing daemons want it.
func (c *checker) isLocalOnly(n network) bool {
	return n.role == own && slices.ContainsFunc(c.Links, func(l Link) bool { return l.Name == n.link && l.Local })
}

package hostfit

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/text"
)

// checkNodeAddresses finds addresses of the Node document at which other nodes would look for this
// host in vain. That only holds a change back. A node that starts without its address waits for it,
// and the rounds report an address that goes away.
func (c *checker) checkNodeAddresses() {
	node := c.config.Node(c.node)
	if node == nil || len(c.Links) == 0 { // the links are unknown, or not yet configured
		return
	}

	for i, a := range node.Addresses {
		if !a.IsGlobalUnicast() || slices.Contains(c.addresses(), a) || slices.Contains(c.Managed, a) {
			continue
		}
		if c.config.Roams(c.node) && !node.RelaysAt(a) {
			continue
		}

		selectsLink := i == 0 && c.UnderlayFromNode
		if !selectsLink && (!c.isUsedByPeers(node, a) || c.mayBeTranslated(a)) {
			continue
		}

		c.add(Finding{takes: resource{missing: a.String()}, onlyIfNew: true, Problem: record.Problem{
			Code: "node-address-unused", Subject: "host",
			What: fmt.Sprintf("Node %s lists the address %s, which this host does not have", c.node, a),
			Remedy: fmt.Sprintf("correct spec.addresses in %s, or add the address to the host; an address of NAT belongs into spec.advertise",
				node.Place),
		}})
	}
}

// hasRoamed reports whether this node has left an address of its document, and works with what the host has now.
func (c *checker) hasRoamed(node *schema.Node) bool {
	isGone := func(a netip.Addr) bool { return !slices.Contains(c.addresses(), a) }
	return c.config.Roams(c.node) && len(c.Links) > 0 && slices.ContainsFunc(node.Addresses, isGone)
}

// leadsTo reports whether an address in the document of a node means that node on this host. In a mesh, it may be
// a former lease, or a private address of another site.
func (c *checker) leadsTo(a netip.Addr, node *schema.Node) bool {
	self := c.config.Node(c.node)

	switch {
	case self == nil || !c.config.Roams(c.node):
		return true
	case node == self:
		return len(c.Links) == 0 || slices.Contains(c.addresses(), a)
	}
	return !a.IsPrivate() || node.Labels[schema.ZoneLabel] == self.Labels[schema.ZoneLabel]
}

// isUsedByPeers reports whether other nodes send gossip or the packets of pods to an address of a node.
func (c *checker) isUsedByPeers(node *schema.Node, a netip.Addr) bool {
	if advertised := node.Advertise.Addr(); advertised.Is4() == a.Is4() {
		return advertised == a
	}

	switch overlay := c.cluster.Overlay; overlay.Backend {
	case schema.BackendNone:
		return false
	case schema.BackendHostGW:
		return schema.HasFamily(c.cluster.PodCIDRs, schema.FamilyOf(a))
	default:
		return overlay.UnderlayFamily == "ipv4" && a.Is4() || overlay.UnderlayFamily == "ipv6" && a.Is6()
	}
}

// mayBeTranslated reports whether a router may translate an address to one of this host. That needs
// an address of the same family. Hosts in a connected network are reached without a router.
func (c *checker) mayBeTranslated(a netip.Addr) bool {
	var connected []netip.Prefix
	for _, l := range c.Links {
		connected = append(connected, l.Addresses...)
	}
	return schema.HasFamily(connected, schema.FamilyOf(a)) && !view.Owns(connected, a)
}

// checkVRF finds an underlay in a VRF. Poplin's sockets and routes are outside of it. The host's owner may
// have connected the two with routes of their own, which also needs sockets that accept packets from the VRF.
func (c *checker) checkVRF() {
	for _, l := range c.Links {
		if l.VRF == "" || !c.hasUnderlay || !c.isUnderlay(l.Name) {
			continue
		}

		finding := Finding{Problem: record.Problem{
			Code: "underlay-in-vrf", Subject: "link " + l.Name,
			Critical: len(c.config.Nodes) > 1 && !c.AcceptsFromVRFs && c.hasFirstAddress(l),
			What:     fmt.Sprintf("link %s, which has an address of this node, is in the VRF %s, but Poplin works outside of VRFs", l.Name, l.VRF),
			Remedy: text.Command("ip link set %s nomaster", l.Name) +
				"  # then add its routes and IPv6 addresses again; or give the Node an address of a link outside of the VRF",
		}}
		if finding.Critical {
			finding.takes = resource{missing: "link " + l.Name}
		}
		c.add(finding)
	}
}

// hasFirstAddress reports whether a link has the address of this node that gossip uses.
func (c *checker) hasFirstAddress(l Link) bool {
	return slices.ContainsFunc(l.Addresses, func(p netip.Prefix) bool { return len(c.underlay) > 0 && p.Addr() == c.underlay[0] })
}

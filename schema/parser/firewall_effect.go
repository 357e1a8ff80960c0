package parser

import (
	"cmp"
	"slices"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/syntax"
	"github.com/poplin-net/poplin/schema/lists"
)

// firewallEffectRules finds the parts of spec.firewall that cannot close what they name.
func (c *nodeChecker) firewallEffectRules(services []*schema.Service) {
	const setMode = `set spec.firewall.mode to audit or enforce, or to "off" to leave all ports open`
	hasLists := func(f schema.Firewall) bool { return len(f.Allow)+len(f.Restrict) > 0 }

	common := c.cluster.Firewall
	modes := map[schema.FirewallMode]bool{} // of the hosts
	if len(c.nodes) == 0 {
		modes[common.Mode] = true
	}

	for _, doc := range c.nodes {
		own := doc.node.Firewall
		mode := cmp.Or(own.Mode, common.Mode)

		if doc.node.External {
			if own.Mode != schema.FirewallOff && (own.Mode != "" || hasLists(own)) {
				c.flagUnsafe(doc, "/spec/firewall",
					"the node is external, so it has no daemon that could set up a firewall; remove spec.firewall")
			}
			continue
		}

		modes[mode] = true
		if mode == "" && hasLists(own) {
			c.flagUnsafe(doc, "/spec/firewall", "the firewall is off, because it has no mode; "+setMode)
		}
		if mode == schema.FirewallAudit || mode == schema.FirewallEnforce {
			c.restrictRules(doc, own.Restrict, services)
		}
	}

	if modes[""] && hasLists(common) {
		c.flagUnsafe(c.clusterDoc, "/spec/firewall",
			"the firewall is off on hosts whose Node has no mode, because the Cluster has none; "+setMode)
	}
	if modes[schema.FirewallAudit] || modes[schema.FirewallEnforce] {
		c.restrictRules(c.clusterDoc, common.Restrict, services)
	}
}

// restrictRules finds the entries of restrict that leave their port open.
func (c *nodeChecker) restrictRules(doc *document, restrict []schema.Ports, services []*schema.Service) {
	c.ownPortsRule(doc, restrict)

	for i, p := range restrict {
		if s := openLoadBalancer(services, p); s != nil {
			c.flagUnsafe(doc, syntax.Pointer("/spec/firewall/restrict").Item(i),
				"restrict does not close port %s on the load balancer of Service %s; "+
					`list its clients in loadBalancerSourceRanges, or write [0.0.0.0/0, "::/0"] there to admit all`, p, s.Meta.Name)
		}
	}
}

// openLoadBalancer returns a Service that admits everybody to a port of its load balancer, or nil. It ignores ranges of
// ports, which may include that port by the way, and port 22, which means the host's SSH.
func openLoadBalancer(services []*schema.Service, p schema.Ports) *schema.Service {
	if p.First != p.Last || p.Protocol == schema.TCP && p.First == 22 {
		return nil
	}

	isRestricted := func(port schema.ServicePort) bool { return port.Protocol == p.Protocol && port.Port == p.First }
	return lists.First(services, func(s *schema.Service) bool {
		return len(s.LoadBalancerIPs) > 0 && len(s.SourceRanges) == 0 && slices.ContainsFunc(s.Ports, isRestricted)
	})
}

// ownPortsRule finds entries in restrict that name a port of the nodes themselves. A range may include one by the way.
func (c *nodeChecker) ownPortsRule(doc *document, restrict []schema.Ports) {
	cluster := c.cluster
	own := map[schema.Protocol][]uint16{
		schema.TCP: {cluster.Gossip.Port, cluster.Metrics.Port},
		schema.UDP: {cluster.Gossip.Port, cluster.Overlay.Port, cluster.Overlay.WireGuardPort()},
	}

	for i, p := range restrict {
		if p.First == p.Last && slices.Contains(own[p.Protocol], p.First) {
			c.flagUnsafe(doc, syntax.Pointer("/spec/firewall/restrict").Item(i), "restrict has no effect on Poplin's own use of port %s; "+
				"remove it. The Node documents, gossip.allowedCIDRs and metrics.allowFrom say who may use these ports", p)
		}
	}
}

package parser

import (
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/formats"
	"github.com/poplin-net/poplin/schema/internal/syntax"
)

// firewall converts spec.firewall of the Cluster or of a Node.
func (c *conversion) firewall(spec *syntax.Node) schema.Firewall {
	n := spec.Get("firewall")
	if n == nil {
		return schema.Firewall{}
	}

	at := syntax.Pointer("/spec/firewall")
	out := schema.Firewall{
		Mode:     schema.FirewallMode(n.String("mode")),
		Restrict: c.ports(at.Field("restrict"), n.Texts("restrict")),
		Place:    c.place(spec.Key("firewall")),
	}

	for i, entry := range n.List("allow") {
		out.Allow = append(out.Allow, c.firewallEntry(at.Field("allow").Item(i), entry))
	}
	return out
}

// firewallEntry refuses fields without a value. Elsewhere they count as absent, but here that would open more.
func (c *conversion) firewallEntry(at syntax.Pointer, n *syntax.Node) schema.FirewallEntry {
	hasField := false
	for _, field := range []string{"ports", "protocols", "from", "links"} {
		if n.Field(field) < 0 {
			continue
		}

		hasField = true
		if len(n.List(field)) == 0 {
			c.refuse(at.Field(field), "%s is empty; give it a value, remove the entry, or remove the field to allow all", field)
		}
	}
	if !hasField {
		c.refuse(at, "the entry would open all ports to everybody; give it ports, protocols, from or links")
	}

	out := schema.FirewallEntry{Ports: c.ports(at.Field("ports"), n.Texts("ports")), Links: n.Texts("links"), Place: c.place(n)}
	out.Protocols = c.protocols(at.Field("protocols"), n.Texts("protocols"))

	for _, text := range n.Texts("from") {
		if prefix, ok := formats.ParseSender(text); ok {
			out.From = append(out.From, prefix)
		}
		out.FromNodes = out.FromNodes || text == formats.Nodes
	}

	c.warnOfLoopback(at.Field("from"), out.From)
	return out
}

func (c *conversion) warnOfLoopback(at syntax.Pointer, senders []netip.Prefix) {
	for _, p := range senders {
		if p.Addr().IsLoopback() {
			c.warn(at, "%s needs no entry: the host itself reaches all its ports", p)
		}
	}
}

// ports converts a list of numbers and strings. The schema has checked the strings, but YAML has more ways to write a number.
func (c *conversion) ports(at syntax.Pointer, texts []string) []schema.Ports {
	var out []schema.Ports
	for i, text := range texts {
		ports, ok := formats.ParsePorts(text)
		if !ok {
			c.refuse(at.Item(i), "write the port %s as a decimal number", text)
		}
		out = append(out, ports)
	}
	return out
}

// protocols converts a list of names and numbers.
func (c *conversion) protocols(at syntax.Pointer, texts []string) []schema.Protocol {
	var out []schema.Protocol
	for i, text := range texts {
		protocol, ok := schema.ParseProtocol(text)
		switch {
		case !ok:
			c.refuse(at.Item(i), "write the protocol %s as a decimal number", text)
		case protocol.HasPorts():
			c.refuse(at.Item(i), "%s has ports; list them in ports, such as 1-65535/%[1]s", protocol.Name())
		}
		out = append(out, protocol)
	}
	return out
}

// firewallRules warns of lists that no host uses.
func (c *checker) firewallRules() {
	hasLists := func(f schema.Firewall) bool { return len(f.Allow)+len(f.Restrict) > 0 }
	const unused = "the firewall is off, because no mode is set; set mode to audit or enforce"

	common := c.config.Cluster.Firewall
	hasMode := common.Mode != ""

	for _, doc := range c.nodes {
		own := doc.node.Firewall
		hasMode = hasMode || own.Mode != ""
		c.warnOfOwnPorts(doc, own.Restrict)

		switch {
		case doc.node.External && (own.Mode != "" || hasLists(own)):
			c.warn(doc, "/spec/firewall", "the node is external: it has no daemon that could set up a firewall")
		case hasLists(own) && own.Mode == "" && common.Mode == "":
			c.warn(doc, "/spec/firewall", unused)
		}
	}

	c.warnOfOwnPorts(c.cluster, common.Restrict)
	if hasLists(common) && !hasMode {
		c.warn(c.cluster, "/spec/firewall", unused)
	}
}

// warnOfOwnPorts warns of entries in restrict that name a port of the nodes themselves. A range may include one by the way.
func (c *checker) warnOfOwnPorts(doc *document, restrict []schema.Ports) {
	cluster := c.config.Cluster
	own := map[schema.Protocol][]uint16{
		schema.TCP: {cluster.Gossip.Port, cluster.Metrics.Port},
		schema.UDP: {cluster.Gossip.Port, cluster.Overlay.Port, cluster.Overlay.WireGuardPort()},
	}

	for i, p := range restrict {
		if p.First == p.Last && slices.Contains(own[p.Protocol], p.First) {
			c.warn(doc, syntax.Pointer("/spec/firewall/restrict").Item(i), "restrict has no effect on Poplin's own use of port %s", p)
		}
	}
}

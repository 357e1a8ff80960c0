package parser

import (
	"net/netip"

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
			c.Refuse(at.Field(field), "%s is empty; give it a value, remove the entry, or remove the field to allow all", field)
		}
	}
	if !hasField {
		c.Refuse(at, "the entry would open all ports to everybody; give it ports, protocols, from or links")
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
			c.Warn(at, "%s needs no entry: the host itself reaches all its ports", p)
		}
	}
}

// ports converts a list of numbers and strings. The schema has checked the strings, but YAML has more ways to write a number.
func (c *conversion) ports(at syntax.Pointer, texts []string) []schema.Ports {
	var out []schema.Ports
	for i, text := range texts {
		ports, ok := formats.ParsePorts(text)
		if !ok {
			c.Refuse(at.Item(i), "write the port %s as a decimal number", text)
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
			c.Refuse(at.Item(i), "write the protocol %s as a decimal number", text)
		case protocol.HasPorts():
			c.Refuse(at.Item(i), "%s has ports; list them in ports, such as 1-65535/%[1]s", protocol.Name())
		}
		out = append(out, protocol)
	}
	return out
}

package nodekeys

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// YAML returns the documents. Each begins with a separator, so that the output of several hosts can be joined.
// A document that replaces another one keeps its settings. c may be nil.
func (e Enrollment) YAML(c *schema.Config) string {
	cluster := &schema.Cluster{}
	if c != nil {
		cluster = c.Cluster
	}

	var out strings.Builder
	writeNode(&out, e.Node, cluster)
	out.WriteString(e.Firewall)
	for _, s := range e.Subnets {
		writeSubnet(&out, s, cluster)
	}
	return out.String()
}

func writeNode(out *strings.Builder, n schema.Node, c *schema.Cluster) {
	writeHeader(out, "Node", n.Meta)
	if len(n.Addresses) > 0 {
		fmt.Fprintf(out, "  addresses: %s\n", list(n.Addresses))
	}

	switch a := n.Advertise; {
	case n.AdvertiseName != "" && n.AdvertisePort != 0:
		fmt.Fprintf(out, "  advertise: \"%s:%d\"\n", n.AdvertiseName, n.AdvertisePort)
	case n.AdvertiseName != "":
		fmt.Fprintf(out, "  advertise: %q\n", n.AdvertiseName)
	case n.AdvertisePort != 0:
		fmt.Fprintf(out, "  advertise: %q\n", netip.AddrPortFrom(a.Addr(), n.AdvertisePort))
	case a.IsValid() && a.Port() != c.Gossip.Port:
		fmt.Fprintf(out, "  advertise: %q\n", a)
	case a.IsValid() && (len(n.Addresses) == 0 || a.Addr() != n.Addresses[0]):
		fmt.Fprintf(out, "  advertise: %q\n", a.Addr())
	}

	if n.MTU > 0 {
		fmt.Fprintf(out, "  mtu: %d\n", n.MTU)
	}
	if n.Relay {
		out.WriteString("  relay: true\n")
	}
	if n.Drain {
		out.WriteString("  drain: true\n")
	}
	if n.PublicKey != "" {
		fmt.Fprintf(out, "  publicKey: %s\n", n.PublicKey)
	}
	writeFirewall(out, n.Firewall)
}

func writeFirewall(out *strings.Builder, f schema.Firewall) {
	if f.Mode == "" && len(f.Restrict)+len(f.Allow) == 0 {
		return
	}

	out.WriteString("  firewall:\n")
	if f.Mode != "" {
		fmt.Fprintf(out, "    mode: %q\n", f.Mode)
	}
	if len(f.Restrict) > 0 {
		fmt.Fprintf(out, "    restrict: %s\n", list(f.Restrict))
	}

	if len(f.Allow) > 0 {
		out.WriteString("    allow:\n")
	}
	for _, e := range f.Allow {
		fmt.Fprintf(out, "    - {%s}\n", strings.Join(entryFields(e), ", "))
	}
}

// entryFields leaves out the empty lists, which the parser refuses.
func entryFields(e schema.FirewallEntry) (fields []string) {
	from := lists.Map(e.From, netip.Prefix.String)
	if e.FromNodes {
		from = append(from, "nodes")
	}

	if len(e.Ports) > 0 {
		fields = append(fields, "ports: "+list(e.Ports))
	}
	if len(e.Protocols) > 0 {
		fields = append(fields, "protocols: "+quotedList(lists.Map(e.Protocols, schema.Protocol.Name)))
	}
	if len(from) > 0 {
		fields = append(fields, "from: "+quotedList(from))
	}
	if len(e.Links) > 0 {
		fields = append(fields, "links: "+quotedList(e.Links))
	}
	return fields
}

func writeSubnet(out *strings.Builder, s schema.Subnet, c *schema.Cluster) {
	writeHeader(out, "Subnet", s.Meta)
	fmt.Fprintf(out, "  node: %q\n  cidrs: %s\n", s.Node, list(s.CIDRs))

	isDefault := func(gateway netip.Addr, p netip.Prefix) bool { return gateway == p.Addr().Next() }
	if len(s.Gateways) > 0 && !slices.EqualFunc(s.Gateways, s.CIDRs, isDefault) {
		fmt.Fprintf(out, "  gateways: %s\n", list(s.Gateways))
	}
	if len(s.Reserved) > 0 {
		fmt.Fprintf(out, "  reserved: %s\n", list(s.Reserved))
	}
	if s.Bridge != "" && s.Bridge != compile.DefaultBridge {
		fmt.Fprintf(out, "  bridge: %q\n", s.Bridge)
	}
	if s.MTU > 0 {
		fmt.Fprintf(out, "  mtu: %d\n", s.MTU)
	}
	if s.Place != (schema.Place{}) && s.Masquerade != c.Masquerade.Enabled {
		fmt.Fprintf(out, "  masquerade: %t\n", s.Masquerade)
	}
}

func writeHeader(out *strings.Builder, kind string, m schema.Meta) {
	out.WriteString("---\n")
	if m.Place != (schema.Place{}) {
		fmt.Fprintf(out, "# This replaces the %s at %q.\n", kind, m.Place.String())
	}

	fmt.Fprintf(out, "apiVersion: poplin/v1alpha1\nkind: %s\nmetadata:\n  name: %q\n", kind, m.Name.Name)
	if len(m.Labels) > 0 {
		out.WriteString("  labels:\n")
	}
	for _, key := range slices.Sorted(maps.Keys(m.Labels)) {
		fmt.Fprintf(out, "    %q: %q\n", key, m.Labels[key])
	}
	out.WriteString("spec:\n")
}

func list[T fmt.Stringer](values []T) string { return quotedList(lists.Map(values, T.String)) }

func quotedList(values []string) string {
	return "[" + strings.Join(lists.Map(values, strconv.Quote), ", ") + "]"
}

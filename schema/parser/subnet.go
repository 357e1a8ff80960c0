package parser

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/formats"
	"github.com/poplin-net/poplin/schema/internal/syntax"
)

const defaultBridge = "poplin-br0"

var subnetKind = documentKind{apiVersion: "poplin/v1alpha1", name: "Subnet", converter: subnetConverter{}}

type subnetConverter struct{}

func (subnetConverter) convert(c *conversion, doc *document) {
	spec := c.root.Get("spec")
	doc.subnet = c.subnet(spec)
	if masquerade := spec.Get("masquerade"); masquerade != nil {
		doc.masquerade = new(masquerade.Text == "true")
	}
}

// subnet converts a Subnet, except Masquerade, whose default is the Cluster's.
func (c *conversion) subnet(spec *syntax.Node) *schema.Subnet {
	out := &schema.Subnet{
		Meta:     c.meta,
		CIDRs:    prefixes(spec.Texts("cidrs")),
		Node:     spec.String("node"),
		Gateways: addresses(spec.Texts("gateways")),
		Bridge:   cmp.Or(spec.String("bridge"), defaultBridge),
		MTU:      spec.Int("mtu", 0),
	}
	for _, text := range spec.Texts("reserved") {
		r, _ := formats.ParseAddrRange(text)
		out.Reserved = append(out.Reserved, r)
	}
	at := syntax.Pointer("/spec/cidrs")
	c.onePrefixPerFamily(at, out.CIDRs)
	for i, p := range out.CIDRs {
		if p.Addr().BitLen()-p.Bits() < 2 {
			c.Refuse(at.Item(i), "%s is too small for a gateway and a pod; use /%d or shorter", p, p.Addr().BitLen()-2)
		}
	}
	if out.MTU != 0 && out.MTU < minMTUIPv6 && schema.HasFamily(out.CIDRs, schema.IPv6) {
		c.Refuse("/spec/mtu", "%d is too small for IPv6, which needs %d", out.MTU, minMTUIPv6)
	}
	c.gateways(out)
	c.reserved(out)
	return out
}

// gateways sorts the gateways like the ranges. The default is the first address
// of a range.
func (c *conversion) gateways(out *schema.Subnet) {
	at := syntax.Pointer("/spec/gateways")
	c.onePerFamily(at, out.Gateways)
	written := out.Gateways
	out.Gateways = nil
	for _, p := range out.CIDRs {
		gateway := p.Addr().Next()
		for _, g := range written {
			if schema.FamilyOf(g) == schema.FamilyOf(p.Addr()) {
				gateway = g
			}
		}
		out.Gateways = append(out.Gateways, gateway)
	}
	for i, g := range written {
		if !anyUsable(out.CIDRs, g) {
			c.Refuse(at.Item(i), "gateway %s is not an address that a host in %s can have", g, joinPrefixes(out.CIDRs))
		}
	}
}

func (c *conversion) reserved(out *schema.Subnet) {
	at := syntax.Pointer("/spec/reserved")
	for i, r := range out.Reserved {
		inside := false
		for _, p := range out.CIDRs {
			inside = inside || p.Contains(r.First) && p.Contains(r.Last)
		}
		if !inside {
			c.Refuse(at.Item(i), "reserved addresses %s are not inside %s", r, joinPrefixes(out.CIDRs))
		}
	}
}

// usable reports whether a host can have the address: it is in the range and
// neither the first one, which is the network's (IPv4) or the routers' anycast
// address (RFC 4291), nor the broadcast address.
func usable(p netip.Prefix, a netip.Addr) bool {
	return p.Contains(a) && a != p.Addr() && (a.Is6() || a != schema.RangeOf(p).Last)
}

func anyUsable(list []netip.Prefix, a netip.Addr) bool {
	return slices.ContainsFunc(list, func(p netip.Prefix) bool { return usable(p, a) })
}

func joinPrefixes(list []netip.Prefix) string {
	text := ""
	for i, p := range list {
		if i > 0 {
			text += " or "
		}
		text += p.String()
	}
	return text
}

// subnetRules refuses subnets that are outside of the pod ranges or overlap,
// and bridges with two MTUs.
func (c *nodeChecker) subnetRules() {
	type subnet struct {
		prefix netip.Prefix
		doc    *document
		at     syntax.Pointer
	}
	podCIDRs := c.cluster.PodCIDRs
	var subnets []subnet
	for _, doc := range c.subnets {
		for i, p := range doc.subnet.CIDRs {
			at := syntax.Pointer("/spec/cidrs").Item(i)
			subnets = append(subnets, subnet{p, doc, at})
			if !isWithin(podCIDRs, p) {
				c.refuse(doc, at, "subnet %s is not inside a pod range (%s)", p, joinPrefixes(podCIDRs))
			}
		}
	}
	// Prefixes that overlap are nested. In this order the outer one comes
	// first.
	slices.SortStableFunc(subnets, func(a, b subnet) int { return a.prefix.Compare(b.prefix) })
	var outer *subnet
	for i := range subnets {
		s := &subnets[i]
		if outer == nil || !outer.prefix.Overlaps(s.prefix) {
			outer = s
			continue
		}
		c.refuse(s.doc, s.at, "subnet %s overlaps %s of %s at %s", s.prefix, outer.prefix, outer.doc.object(), outer.doc.meta.Place)
	}
	c.bridgeRules()
}

// bridgeRules refuses two MTUs on one bridge of one node.
func (c *nodeChecker) bridgeRules() {
	type bridge struct{ node, name string }
	first := map[bridge]*document{}
	for _, doc := range c.subnets {
		key := bridge{doc.subnet.Node, doc.subnet.Bridge}
		if key.node == "" {
			continue
		}
		other := first[key]
		if other == nil {
			first[key] = doc
			continue
		}
		if other.subnet.MTU != doc.subnet.MTU {
			c.refuse(doc, "/spec/mtu", "bridge %s of %s has MTU %d here and %d in %s at %s", key.name, key.node, doc.subnet.MTU, other.subnet.MTU, other.object(), other.meta.Place)
		}
	}
}

// lengthRule warns of pod ranges from which no subnet can be claimed.
func (c *nodeChecker) lengthRule() {
	for i, p := range c.cluster.PodCIDRs {
		family := schema.FamilyOf(p.Addr())
		length := subnetLength(c.cluster, family)
		covered := slices.ContainsFunc(c.subnets, func(doc *document) bool { return schema.HasFamily(doc.subnet.CIDRs, family) })
		if p.Bits() > length && !covered {
			c.warn(c.clusterDoc, syntax.Pointer("/spec/podCIDRs").Item(i),
				"no subnet of length /%d can be cut from %s; see spec.subnetLength", length, p)
		}
	}
}

func subnetLength(c *schema.Cluster, f schema.Family) int {
	if f == schema.IPv6 {
		return c.SubnetLength.IPv6
	}
	return c.SubnetLength.IPv4
}

// capacity returns how many pods a subnet holds: its usable addresses without
// the gateway and the reserved ones, in the family that has fewer.
func capacity(s *schema.Subnet) uint64 {
	least := ^uint64(0)
	for i, p := range s.CIDRs {
		n := capacityOf(p)
		least = min(least, n-min(n, reservedIn(s, p, s.Gateways[i])))
	}
	return least
}

// capacityOf returns the capacity of a range with one gateway.
func capacityOf(p netip.Prefix) uint64 {
	outside := uint64(2) // the gateway, and the network's address
	if p.Addr().Is4() {
		outside++ // broadcast
	}
	size := schema.RangeOf(p).Size()
	return size - min(size, outside)
}

// reservedIn counts the reserved addresses of a range that are usable and not
// the gateway.
func reservedIn(s *schema.Subnet, p netip.Prefix, gateway netip.Addr) uint64 {
	var ranges []schema.AddrRange
	for _, r := range s.Reserved {
		if p.Contains(r.First) {
			ranges = append(ranges, r)
		}
	}
	slices.SortFunc(ranges, func(a, b schema.AddrRange) int { return a.First.Compare(b.First) })
	whole := schema.RangeOf(p)
	var count uint64
	var counted netip.Addr // the last address that is counted
	special := []netip.Addr{p.Addr(), gateway}
	if p.Addr().Is4() {
		special = append(special, whole.Last)
	}
	for _, r := range ranges {
		if counted.IsValid() && !counted.Less(r.First) {
			r.First = counted.Next()
		}
		if !r.First.IsValid() || r.Last.Less(r.First) {
			continue
		}
		count += whole.Index(r.Last) - whole.Index(r.First) + 1
		for _, a := range special {
			if r.Contains(a) {
				count--
			}
		}
		counted = r.Last
	}
	return count
}

// isWithin reports whether one of the ranges contains the whole prefix.
func isWithin(ranges []netip.Prefix, p netip.Prefix) bool {
	return slices.ContainsFunc(ranges, func(r netip.Prefix) bool { return r.Bits() <= p.Bits() && r.Contains(p.Addr()) })
}

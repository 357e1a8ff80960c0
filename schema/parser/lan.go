package parser

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/syntax"
)

const lanField syntax.Pointer = "/spec/dns/lan"

// lanDNS reads spec.dns.lan, after the pools.
func (c *conversion) lanDNS(n *syntax.Node, out *schema.Cluster) {
	lan := schema.LANDNS{Zone: n.String("zone"), Addresses: addresses(n.Texts("addresses")), AllowFrom: prefixes(n.Texts("allowFrom"))}
	if lan.Zone == "" {
		return
	}

	switch {
	case isInDomain(lan.Zone, out.DNS.Domain), isInDomain(out.DNS.Domain, lan.Zone):
		c.Refuse(lanField.Field("zone"), "%s overlaps the cluster's domain %s, whose names lead to cluster IPs; "+
			"choose another zone, such as lb.home.arpa", lan.Zone, out.DNS.Domain)
	case isInDomain(lan.Zone, "local"):
		c.Warn(lanField.Field("zone"), "many clients look up names in .local only by multicast DNS; choose another zone, such as lb.home.arpa")
	}

	c.onePerFamily(lanField.Field("addresses"), lan.Addresses)
	for i, a := range lan.Addresses {
		switch at := lanField.Field("addresses").Item(i); {
		case !anyContains(out.LoadBalancerCIDRs, a):
			c.Refuse(at, "%s is in none of the Cluster's loadBalancerCIDRs", a)
		case !schema.HasFamily(out.PodCIDRs, schema.FamilyOf(a)):
			c.Refuse(at, "%s is %s, but the Cluster has no pod range of this family", a, schema.FamilyOf(a))
		case lan.AllowFrom == nil && !a.IsPrivate():
			c.Refuse(at, "%s is not a private address; list the resolvers that may ask it in allowFrom", a)
		}
	}

	if slices.ContainsFunc(out.DNS.Upstreams, func(u netip.AddrPort) bool { return slices.Contains(lan.Addresses, u.Addr()) }) {
		c.Refuse("/spec/dns/upstreams", "an address of dns.lan cannot be an upstream: it answers only for %s", lan.Zone)
	}

	if lan.AllowFrom == nil {
		lan.AllowFrom = prefixes([]string{"10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "fc00::/7"})
	}
	out.LANDNS = lan
}

// isInDomain reports whether a name is a domain or below it.
func isInDomain(name, domain string) bool { return strings.HasSuffix("."+name, "."+domain) }

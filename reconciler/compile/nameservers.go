package compile

import (
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/discovery"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

const dnsPort = 53

// ResolvedLink is the link for which systemd-resolved gets the cluster's DNS server.
const ResolvedLink = "poplin-dns"

// dockerNameservers are the ones that Docker gives to containers if the host has none
// that they can reach.
var dockerNameservers = []netip.Addr{
	netip.MustParseAddr("8.8.8.8"), netip.MustParseAddr("8.8.4.4"),
	netip.MustParseAddr("2001:4860:4860::8888"), netip.MustParseAddr("2001:4860:4860::8844"),
}

// isHostOnly reports whether a nameserver cannot be reached from other network namespaces.
func isHostOnly(a netip.Addr) bool { return a.IsLoopback() || a.Zone() != "" }

// addResolvers adds the elements for the queries that pods send to the host's nameservers.
func (b *builder) addResolvers(g *reconciler.Group) {
	nameservers := slices.DeleteFunc(discovery.Nameservers(b.Host.Resolver.Nameservers), isHostOnly)
	if len(nameservers) == 0 {
		nameservers = dockerNameservers
	}

	var elements []reconciler.Object
	for _, s := range b.subnets {
		for _, a := range nameservers {
			target := b.queryTarget(s, a)
			if !target.IsValid() || !b.hasFamily(schema.FamilyOf(a)) {
				continue
			}

			for _, protocol := range []schema.Protocol{schema.TCP, schema.UDP} {
				elements = append(elements, object.Element{
					Family: schema.FamilyOf(a), Set: object.SetResolvers, Link: s.Bridge,
					Address: a, Protocol: protocol, Port: dnsPort, Target: netip.AddrPortFrom(target, dnsPort),
				})
			}
		}
	}

	g.Objects = append(g.Objects, distinct(elements)...) // subnets may share a bridge
}

// queryTarget returns the address to which a subnet's queries to a nameserver are
// translated, or the zero address.
func (b *builder) queryTarget(s Subnet, nameserver netip.Addr) netip.Addr {
	// Docker gives its containers only the host's nameservers, so the cluster's server answers for them.
	i := slices.IndexFunc(b.cluster.DNS.Addresses, sameFamily(nameserver))
	if s.Docker && b.cluster.DNS.Enabled && i >= 0 {
		return b.cluster.DNS.Addresses[i]
	}

	// Some clouds serve DNS at a metadata address. A translation to the same address ends the
	// chain before the rule that refuses pods, and only for this port.
	if !b.cluster.MetadataAccess && slices.ContainsFunc(metadataAddresses, func(p netip.Prefix) bool { return p.Contains(nameserver) }) {
		return nameserver
	}

	return netip.Addr{}
}

// resolvedLink returns a link for systemd-resolved, which ignores the servers of links without
// a carrier or an address. A bridge has a carrier only while it has pods. The link carries no
// traffic. It is a veth pair because not every kernel has dummy links.
func (b *builder) resolvedLink() []reconciler.Object {
	names := []string{ResolvedLink, ResolvedLink + "-peer"}
	if !b.Host.Resolved || slices.ContainsFunc(b.subnets, func(s Subnet) bool { return slices.Contains(names, s.Bridge) }) {
		return nil
	}

	const mtu = 1500
	var out []reconciler.Object
	for _, name := range names {
		out = append(out, object.Link{Name: name, Type: object.LinkVeth, Alias: b.alias(name), MTU: mtu})
	}

	a := b.cluster.DNS.Addresses[0]
	if a.Is6() {
		out = append(out, linkSysctl(ResolvedLink, "ipv6", "disable_ipv6", "0"))
	}

	return append(out, object.Address{Link: ResolvedLink, Prefix: netip.PrefixFrom(a, a.BitLen())})
}

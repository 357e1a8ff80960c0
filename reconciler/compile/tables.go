package compile

import (
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// TablesGroup is the name of the group with the tables.
const TablesGroup = "nftables"

// multicast has the destinations that stand for several hosts. Packets to them are not
// masqueraded. Multicast: RFC 5771, RFC 4291; limited broadcast: RFC 919.
var multicast = []netip.Prefix{
	netip.MustParsePrefix("224.0.0.0/4"),
	netip.MustParsePrefix("255.255.255.255/32"),
	netip.MustParsePrefix("ff00::/8"),
}

// tableElements returns the tables and the elements that do not belong to one service:
// the ranges that the rules of reconciler/nft/ruleset use. pools are the load-balancer
// addresses from poplin's pools.
func (b *builder) tableElements(pools []netip.Addr) *reconciler.Group {
	if len(b.subnets) == 0 {
		return nil
	}
	g := &reconciler.Group{Name: TablesGroup, Origin: b.origin(b.cluster.Place)}
	for _, f := range b.tableFamilies() {
		g.Objects = append(g.Objects, object.NewTable(f))
	}
	for _, f := range b.families {
		if source := b.tunnelSource(f); source.IsValid() {
			g.Objects = append(g.Objects, object.Element{Family: f, Set: object.SetPodSource, Address: f.Wildcard(), Target: netip.AddrPortFrom(source, 0)})
		}
	}
	var localPrefixes, masqueraded []netip.Prefix
	for _, s := range b.subnets {
		localPrefixes = append(localPrefixes, s.Prefixes...)
		if s.Masquerade {
			masqueraded = append(masqueraded, s.Prefixes...)
		}
	}
	b.addRanges(g, object.SetServiceRanges, b.cluster.ServiceCIDRs)
	podRanges := b.View.PodRanges(b.cluster.PodCIDRs)
	b.addRanges(g, object.SetPodRanges, podRanges)
	b.addRanges(g, object.SetLocalSubnets, localPrefixes)
	b.addRanges(g, object.SetMasqueradeSubnets, masqueraded)
	b.addRanges(g, object.SetMasqueradeExclude, slices.Concat(podRanges, b.cluster.Masquerade.Exclude, multicast))
	b.addRanges(g, object.SetNodePortAddresses, b.nodePortAddresses())
	for _, a := range pools {
		if f := schema.FamilyOf(a); b.hasFamily(f) {
			g.Objects = append(g.Objects, object.Element{Family: f, Set: object.SetLoadBalancerAddresses, Address: a})
		}
	}
	for _, p := range b.localPods {
		if p.HostNetwork {
			continue
		}
		for _, ip := range b.Host.PodAddresses[p.Meta.Name] {
			g.Objects = append(g.Objects, object.Element{Family: schema.FamilyOf(ip), Set: object.SetHairpin, Address: ip})
		}
	}
	b.addResolvers(g)
	g.Objects = append(g.Objects, b.bridgeRules()...)
	return g
}

// bridgeRules returns the table that holds each pod to its own addresses.
func (b *builder) bridgeRules() []reconciler.Object {
	if b.Host.NoBridgeRules {
		b.report(record.Problem{
			Code: "no-bridge-rules", Subject: "host",
			What:   "pods can send from the addresses of others, because the kernel has no nftables rules for bridges",
			Remedy: "use a kernel with CONFIG_NF_TABLES_BRIDGE",
		})
		return nil
	}
	out := []reconciler.Object{object.NewTable(schema.Bridge)}
	for _, p := range b.localPods {
		addresses := b.Host.PodAddresses[p.Meta.Name]
		if len(addresses) == 0 || !hasVeth(p) {
			continue
		}
		e := object.Element{Family: schema.Bridge, Set: object.SetSpoofed, Link: HostLink(p.Meta.Name)}
		out = append(out, e)
		e.MAC = podMAC(b.cluster.Meta.Name.Name, addresses[0])
		for _, e.Address = range PodSources(b.cluster.Meta.Name.Name, addresses) {
			e.Set = object.SetPodIPv4
			if e.Address.Is6() {
				e.Set = object.SetPodIPv6
			}
			out = append(out, e)
		}
	}
	return out
}

// dockerAdditions returns what Poplin adds to Docker's bridge and to its chain FORWARD.
func (b *builder) dockerAdditions() *reconciler.Group {
	g := &reconciler.Group{Name: "docker", Origin: b.origin(b.cluster.Place)}

	if b.cluster.DockerHas(b.cluster.DockerBridge) {
		g.Objects = append(g.Objects, object.Hairpin{Bridge: b.cluster.DockerBridge})
	}

	forwarded := slices.Clone(b.cluster.PodCIDRs)
	if b.mesh != nil && b.node(b.Host.Node).Relay {
		forwarded = append(forwarded, schema.MeshRange())
	}
	for _, p := range forwarded {
		if slices.Contains(b.DockerDrops, schema.FamilyOf(p.Addr())) {
			g.Objects = append(g.Objects, object.ForwardRule{Range: p}, object.ForwardRule{Range: p, To: true})
		}
	}
	return g
}

// dockerExemptions returns the rules that let other nodes reach containers although Docker has closed
// their bridge. The guard keeps hosts outside the cluster away, as from all pods. Where Docker does not
// isolate its networks, other rules close the bridge to them.
func (b *builder) dockerExemptions() *reconciler.Group {
	g := &reconciler.Group{Name: "docker's bridge", Origin: b.origin(b.cluster.Place)}
	for _, closed := range b.Host.ClosedBridges {
		for _, s := range b.subnets {
			prefix, _, ok := s.prefix(closed.Family)
			rule := object.ForwardRule{Range: prefix, To: true, Chain: closed.Chain}

			switch {
			case !ok || !s.Docker:
				continue
			case closed.Chain.LacksIsolation() && !b.carriesCluster(closed.Bridge):
				rule.Link = closed.Bridge
			case closed.Chain.LacksIsolation() || s.Bridge != closed.Bridge:
				continue
			case closed.Chain == object.DockerIsolationFrom:
				rule.To, rule.Link = false, s.Bridge
			}
			g.Objects = append(g.Objects, rule)
		}
	}

	if len(g.Objects) == 0 {
		return nil
	}
	return g
}

// carriesCluster reports whether packets of pods or of other nodes arrive on a link. A network of Docker can use any bridge.
func (b *builder) carriesCluster(link string) bool {
	return link == b.Host.Underlay.Link || slices.ContainsFunc(b.subnets, func(s Subnet) bool { return s.Bridge == link })
}

// addRanges adds prefixes to an interval set. It omits prefixes inside another one,
// because the kernel rejects overlapping intervals.
func (b *builder) addRanges(g *reconciler.Group, set object.SetName, prefixes []netip.Prefix) {
	for _, p := range schema.Outermost(prefixes) {
		if f := schema.FamilyOf(p.Addr()); b.hasFamily(f) {
			g.Objects = append(g.Objects, object.Element{Family: f, Set: set, Prefix: p.Masked()})
		}
	}
}

// nodePortAddresses returns the local addresses that accept node ports.
func (b *builder) nodePortAddresses() []netip.Prefix {
	choice := b.cluster.NodePortAddresses
	if choice.All {
		return []netip.Prefix{netip.PrefixFrom(netip.IPv4Unspecified(), 0), netip.PrefixFrom(netip.IPv6Unspecified(), 0)}
	}
	out := slices.Clone(choice.CIDRs)
	if choice.Primary {
		for _, a := range b.Host.Underlay.Addresses {
			out = append(out, netip.PrefixFrom(a, a.BitLen()))
		}
	}
	return out
}

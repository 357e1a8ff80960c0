package compile

import (
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// DefaultBridge is the bridge of subnets that do not name one.
const DefaultBridge = "poplin-br0"

// Subnet is a subnet that this node owns, with one prefix for each family.
type Subnet struct {
	Name     string // name of the Subnet document; "" for a claim without one
	Prefixes []netip.Prefix
	Gateways []netip.Addr // addresses of the bridge, in the order of Prefixes
	Bridge   string
	MTU      int // upper limit in bytes; 0: none
	Reserved []schema.AddrRange
	// Masquerade says that pods are masqueraded when they connect to addresses outside
	// the pod ranges.
	Masquerade bool
	Pinned     bool
	// Former says that the subnet is outside the pod ranges. Its pods keep their
	// addresses, but new pods get none there.
	Former bool
	// Docker says that Docker assigns the addresses and makes the bridge.
	Docker bool
	Place  schema.Place
}

// OwnSubnets returns the subnets of a node: those that documents pin to it, sorted by name,
// then its claims, former ones last. A claim of the range of an unpinned Subnet has the
// settings of that document. Claims inside a pinned subnet are omitted: the node may not have
// dropped them yet.
func OwnSubnets(c *schema.Config, node string, claims []netip.Prefix) []Subnet {
	var out []Subnet
	var pinned []netip.Prefix
	free := map[netip.Prefix]*schema.Subnet{}
	for _, s := range c.Subnets {
		if s.Node == node {
			out = append(out, fromDocument(s))
			pinned = append(pinned, s.CIDRs...)
		}
		for _, p := range s.CIDRs {
			if s.Node == "" {
				free[p] = s
			}
		}
	}
	seen := map[*schema.Subnet]bool{}
	var current, former []netip.Prefix
	for _, p := range claims {
		switch s := free[p]; {
		case slices.ContainsFunc(pinned, func(o netip.Prefix) bool { return o.Overlaps(p) && o.Bits() <= p.Bits() }):
		case s != nil && !seen[s]:
			seen[s] = true
			out = append(out, fromDocument(s))
		case s != nil:
		case view.Within(c.Cluster.PodCIDRs, p):
			current = append(current, p)
		default:
			former = append(former, p)
		}
	}
	out = append(out, fromClaims(c.Cluster, current)...)
	for _, s := range fromClaims(c.Cluster, former) {
		s.Former = true
		out = append(out, s)
	}
	return reserveForDocker(c.Cluster, out)
}

// reserveForDocker marks the subnet of Docker's bridge, and moves it to the end. If there is
// none, Docker gets the half of the first subnet that does not contain the gateway.
func reserveForDocker(cluster *schema.Cluster, subnets []Subnet) []Subnet {
	if !cluster.DockerHas(cluster.DockerBridge) || len(subnets) == 0 {
		return subnets
	}
	if i := slices.IndexFunc(subnets, func(s Subnet) bool { return cluster.DockerHas(s.Bridge) }); i >= 0 {
		docker := subnets[i]
		docker.Docker = true
		return append(slices.Delete(subnets, i, i+1), docker)
	}
	whole := subnets[0]
	own, docker := whole, whole
	own.Prefixes, docker.Prefixes, docker.Gateways = nil, nil, nil
	docker.Docker, docker.Bridge = true, cluster.DockerBridge
	for i, p := range whole.Prefixes {
		if whole.Former || p.Bits() > p.Addr().BitLen()-minSharedBits {
			return subnets
		}
		first := netip.PrefixFrom(p.Masked().Addr(), p.Bits()+1)
		second := netip.PrefixFrom(schema.RangeOf(p).Last, p.Bits()+1).Masked()
		if second.Contains(whole.Gateways[i]) {
			first, second = second, first
		}
		own.Prefixes = append(own.Prefixes, first)
		docker.Prefixes, docker.Gateways = append(docker.Prefixes, second), append(docker.Gateways, second.Addr().Next())
	}
	subnets[0] = own
	return append(subnets, docker)
}

// minSharedBits is the minimum of host bits of a subnet that is shared with Docker.
const minSharedBits = 4

// fromClaims returns a subnet for each pair of an IPv4 and an IPv6 claim.
func fromClaims(cluster *schema.Cluster, claims []netip.Prefix) []Subnet {
	var out []Subnet
	var v4, v6 []netip.Prefix
	for _, p := range claims {
		if p.Addr().Is4() {
			v4 = append(v4, p)
		} else {
			v6 = append(v6, p)
		}
	}
	for i := range max(len(v4), len(v6)) {
		out = append(out, fromClaim(cluster, v4[min(i, len(v4)):min(i+1, len(v4))], v6[min(i, len(v6)):min(i+1, len(v6))]))
	}
	return out
}

func fromDocument(s *schema.Subnet) Subnet {
	return Subnet{
		Name: s.Meta.Name.Name, Prefixes: s.CIDRs, Gateways: s.Gateways, Bridge: s.Bridge, MTU: s.MTU,
		Reserved: s.Reserved, Masquerade: s.Masquerade, Pinned: s.Node != "", Place: s.Place,
	}
}

func fromClaim(cluster *schema.Cluster, prefixes ...[]netip.Prefix) Subnet {
	s := Subnet{Prefixes: slices.Concat(prefixes...), Bridge: DefaultBridge, Masquerade: cluster.Masquerade.Enabled, Place: cluster.Place}
	for _, p := range s.Prefixes {
		s.Gateways = append(s.Gateways, p.Addr().Next())
	}
	return s
}

// prefix returns the subnet's prefix and gateway of one family.
func (s Subnet) prefix(f schema.Family) (prefix netip.Prefix, gateway netip.Addr, ok bool) {
	for i, p := range s.Prefixes {
		if schema.FamilyOf(p.Addr()) == f {
			return p, s.Gateways[i], true
		}
	}
	return netip.Prefix{}, netip.Addr{}, false
}

// contains reports whether the subnet contains an address.
func (s Subnet) contains(a netip.Addr) bool {
	return slices.ContainsFunc(s.Prefixes, func(p netip.Prefix) bool { return p.Contains(a) })
}

// subnetPrefix returns the prefix of this node that contains an address, and its gateway. The
// static addresses of one pod may be in different subnets.
func (b *builder) subnetPrefix(ip netip.Addr) (prefix netip.Prefix, gateway netip.Addr, ok bool) {
	for _, s := range b.subnets {
		if s.contains(ip) {
			return s.prefix(schema.FamilyOf(ip))
		}
	}
	return netip.Prefix{}, netip.Addr{}, false
}

// source returns the source address of this host's connections to services, and to pods on
// nodes that it reaches without a tunnel: the gateway of its first subnet of the family.
func (b *builder) source(f schema.Family) netip.Addr {
	if s, ok := firstSubnet(b.subnets, f); ok {
		_, gateway, _ := s.prefix(f)
		return gateway
	}
	return netip.Addr{}
}

// firstSubnet returns the first subnet with a prefix of the family.
func firstSubnet(subnets []Subnet, f schema.Family) (Subnet, bool) {
	for _, s := range subnets {
		if _, _, ok := s.prefix(f); ok {
			return s, true
		}
	}
	return Subnet{}, false
}

package hostfit

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// network is a network or an address that the host needs to reach.
type network struct {
	prefix  netip.Prefix
	role    role
	link    string
	gateway netip.Addr // of a routed network
	table   int        // of a routed network
}

// role says what a network is for the host.
type role string

const (
	connected role = "network"
	routed    role = "route to"
	own       role = "address"
	gateway   role = "gateway"
	resolver  role = "nameserver"
)

func (n network) String() string {
	text := fmt.Sprintf("the host's %s %s", n.role, n.prefix)
	if n.prefix.IsSingleIP() {
		text = fmt.Sprintf("the host's %s %s", n.role, n.prefix.Addr())
	}
	if n.link != "" {
		text += " on " + n.link
	}
	return text
}

// isPartOf reports whether the host reaches n through another network.
func (n network) isPartOf(outer network) bool {
	return covers(outer.prefix, n.prefix) && (n.link == "" || n.link == outer.link)
}

// networks lists what the host needs to reach. Connected networks come first.
func (f Facts) networks() []network {
	var wide, narrow []network
	for _, l := range f.Links {
		for _, p := range l.Addresses {
			if !l.Down {
				wide = append(wide, network{prefix: p.Masked(), role: connected, link: l.Name})
				narrow = append(narrow, network{prefix: single(p.Addr()), role: own, link: l.Name})
			}
		}
	}

	for _, r := range f.Routes {
		if r.Table != MainTable && !slices.ContainsFunc(f.Rules, func(rule Rule) bool { return rule.Table == r.Table }) {
			continue
		}
		if r.Link != "" {
			wide = append(wide, network{prefix: r.Destination, role: routed, link: r.Link, gateway: r.Gateway, table: r.Table})
		}
		if r.Gateway.IsValid() {
			narrow = append(narrow, network{prefix: single(r.Gateway), role: gateway, link: r.Link})
		}
	}

	for _, a := range f.Resolvers {
		narrow = append(narrow, network{prefix: single(a), role: resolver})
	}
	return append(wide, narrow...)
}

// checkRanges finds networks of the host in the pod and service ranges.
func (c *checker) checkRanges() {
	networks := c.networks()
	for _, p := range c.cluster.PodCIDRs {
		c.checkRange("pod", p, networks)
	}
	for _, p := range c.cluster.ServiceCIDRs {
		c.checkRange("service", p, networks)
	}

	for _, p := range c.cluster.InnerRanges() {
		if !slices.Contains(c.cluster.PodCIDRs, p) {
			c.checkFixedRange(p, networks)
		}
	}
}

// checkFixedRange warns of a network in a range that no setting moves, such as Ubuntu's Fan in that of the mesh.
func (c *checker) checkFixedRange(taken netip.Prefix, networks []network) {
	i := slices.IndexFunc(networks, func(n network) bool { return n.role != routed && taken.Overlaps(n.prefix) })
	if i < 0 {
		return
	}

	c.report(record.Problem{
		Code: "range-overlap", Subject: "range " + taken.String(),
		What:   fmt.Sprintf("the mesh's range %s overlaps %s; Poplin drops such packets outside of its tunnels", taken, networks[i]),
		Remedy: "renumber that network",
	})
}

func (c *checker) checkRange(kind string, taken netip.Prefix, networks []network) {
	var reported []netip.Prefix
	var kept []network

	for _, n := range networks {
		inside := covers(taken, n.prefix)
		switch {
		case !taken.Overlaps(n.prefix), view.Within(reported, n.prefix), c.belongsToCluster(n):
			continue
		case !inside && n.role == routed:
			continue // like the default route, it does not say that the addresses are in use
		case slices.ContainsFunc(kept, n.isPartOf):
			continue
		case inside && c.keeps(n):
			kept = append(kept, n)
			c.report(record.Problem{
				Code: "range-overlap", Subject: "range " + taken.String(),
				What:   fmt.Sprintf("the %s range %s overlaps %s; the host keeps it, so no %s must get an address there", kind, taken, n, kind),
				Remedy: fmt.Sprintf("choose other spec.%sCIDRs in the Cluster, or renumber that network", kind),
			})
			continue
		}

		overlap := taken
		what := fmt.Sprintf("the %s range %s is a part of %s, and hides the hosts in that part", kind, taken, n)
		if inside {
			overlap = n.prefix
			what = fmt.Sprintf("the %s range %s overlaps %s", kind, taken, n)
			reported = append(reported, n.prefix)
		}
		c.reportTaking(resource{addresses: overlap}, record.Problem{
			Code: "range-overlap", Subject: "range " + taken.String(), Critical: inside && !c.mayLeadToCluster(n, taken), What: what,
			Remedy: fmt.Sprintf("choose other spec.%sCIDRs in the Cluster, or renumber that network", kind),
		})
	}
}

// checkDNSAddresses judges the addresses of the DNS server that are outside of the service ranges.
// Every node has them, so packets for their former owner never leave it.
func (c *checker) checkDNSAddresses() {
	for _, a := range c.cluster.DNS.Addresses {
		if !c.cluster.DNS.Enabled || view.Owns(c.cluster.ServiceCIDRs, a) || slices.Contains(c.addresses(), a) {
			continue
		}

		// The most specific networks come last.
		found := lists.Filter(c.networks(), func(n network) bool { return n.role != routed && n.prefix.Contains(a) })

		gatewayAt := slices.IndexFunc(found, func(n network) bool { return n.role == gateway })
		finding := Finding{takes: resource{addresses: single(a)}, Problem: record.Problem{
			Code: "address-taken", Subject: "address " + a.String(), Critical: gatewayAt >= 0,
			Remedy: "choose other spec.dns.addresses in the Cluster",
		}}
		switch {
		case gatewayAt >= 0:
			finding.What = fmt.Sprintf("the cluster's DNS takes the packets for %s", found[gatewayAt])
		case len(found) > 0: // the address may be unused, or the host may be meant to ask the cluster
			finding.onlyIfNew = true
			finding.What = fmt.Sprintf("the cluster's DNS address %s overlaps %s", a, found[len(found)-1])
		default:
			continue
		}
		c.add(finding)
	}
}

// mayLeadToCluster reports whether a route is one that a router may hand to all its clients, so
// that they reach a range of the cluster. Hosts without a default route may have one without a gateway.
func (c *checker) mayLeadToCluster(n network, taken netip.Prefix) bool {
	isDefault := func(r Route) bool { return r.Destination.Bits() == 0 && r.Gateway == n.gateway }
	return n.role == routed && n.prefix == taken && (!n.gateway.IsValid() && c.isUnderlay(n.link) || slices.ContainsFunc(c.Routes, isDefault))
}

// isUnderlay reports whether a link has an address of this node.
func (c *checker) isUnderlay(link string) bool {
	hasAddress := func(p netip.Prefix) bool { return slices.Contains(c.underlay, p.Addr()) }
	return slices.ContainsFunc(c.Links, func(l Link) bool { return l.Name == link && slices.ContainsFunc(l.Addresses, hasAddress) })
}

// belongsToCluster reports whether a network is in the cluster's ranges on purpose.
func (c *checker) belongsToCluster(n network) bool {
	isSubnet := slices.ContainsFunc(c.config.Subnets, func(s *schema.Subnet) bool { return slices.Contains(s.CIDRs, n.prefix) })
	inSubnet := slices.ContainsFunc(c.config.Subnets, func(s *schema.Subnet) bool { return view.Within(s.CIDRs, n.prefix) })
	address := n.prefix.Addr()

	switch {
	case n.link == schema.DockerNetworkBridge, c.cluster.DockerHas(n.link):
		return true
	case strings.HasPrefix(n.link, "flannel"), inSubnet && (n.link == schema.DockerDefaultBridge || n.link == "cni0"):
		return true // a migration from flannel
	case n.role == routed:
		byOthers := c.cluster.Overlay.Backend == schema.BackendNone && view.Within(c.cluster.PodCIDRs, n.prefix)
		return isSubnet || byOthers || c.nodes[n.gateway] != ""
	case n.role == resolver: // checkFrontends judges those that are Services
		return slices.Contains(c.cluster.DNS.Addresses, address) ||
			slices.ContainsFunc(c.config.Pods, func(p *schema.Pod) bool { return slices.Contains(p.StaticIPs, address) }) ||
			slices.ContainsFunc(c.config.Services, func(s *schema.Service) bool { return slices.Contains(s.ClusterIPs, address) })
	}
	return false
}

// FreeRange returns preferred, or else another private range, that overlaps neither a network of the
// host nor one of avoid. If there is none, it returns preferred. An IPv4 range has the length 16.
func FreeRange(preferred netip.Prefix, facts Facts, avoid []netip.Prefix) netip.Prefix {
	used := slices.Clone(avoid)
	for _, n := range facts.networks() {
		// VPNs replace the default route by a few longer ones, or route all of fd00::/8.
		if n.prefix.Bits() > 8 || n.prefix.Bits() == 8 && n.prefix.Addr().Is4() {
			used = append(used, n.prefix)
		}
	}

	candidates := append([]netip.Prefix{preferred}, otherRanges(preferred)...)
	i := slices.IndexFunc(candidates, func(p netip.Prefix) bool { return !slices.ContainsFunc(used, p.Overlaps) })
	return candidates[max(i, 0)]
}

// otherRanges returns the private ranges that may replace a default range, the best one first.
func otherRanges(preferred netip.Prefix) []netip.Prefix {
	var out []netip.Prefix
	if preferred.Addr().Is6() {
		a := preferred.Addr().As16()
		for range 255 {
			a[1]++ // within fd00::/8, RFC 4193
			out = append(out, netip.PrefixFrom(netip.AddrFrom16(a), preferred.Bits()))
		}
		return out
	}

	add := func(first, second byte) {
		out = append(out, netip.PrefixFrom(netip.AddrFrom4([4]byte{first, second}), 16))
	}
	for i := range byte(255) {
		add(10, preferred.Addr().As4()[1]+i+1)
	}
	for i := range byte(16) {
		add(172, 31-i) // Docker takes them from the other end
	}
	for i := range byte(64) {
		add(100, 127-i) // RFC 6598
	}
	return out
}

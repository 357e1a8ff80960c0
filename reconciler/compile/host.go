package compile

import (
	"crypto/sha256"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// host returns the groups that do not depend on pods or peers: sysctls, bridges with their
// addresses and routes, and tunnels.
func (b *builder) host() []*reconciler.Group {
	if len(b.subnets) == 0 {
		return nil
	}

	if b.Config.Roams(b.Host.Node) {
		b.reportLostAddresses()
	} else {
		b.reportUnusedAddress()
	}

	groups := []*reconciler.Group{b.settings()}
	seen := map[string]bool{}
	for _, s := range b.subnets {
		if !s.Docker {
			groups = append(groups, b.subnet(s, !seen[s.Bridge]))
			seen[s.Bridge] = true
		}
	}
	return append(groups, b.tunnels()...)
}

// reportUnusedAddress reports that the host has only one of the addresses in its Node document.
// A host with none of them is behind NAT.
func (b *builder) reportUnusedAddress() {
	n := b.node(b.Host.Node)
	used := func(a netip.Addr) bool { return slices.Contains(b.Host.Underlay.Addresses, a) }
	if n == nil || !slices.ContainsFunc(n.Addresses, used) {
		return
	}

	for _, a := range n.Addresses {
		if !used(a) {
			b.report(record.Problem{
				Code: "node-address-unused", Subject: "host",
				What:   fmt.Sprintf("Node %s lists the address %s, which is not an underlay address of this host", b.Host.Node, a),
				Remedy: fmt.Sprintf("add the address to the link %s, or correct spec.addresses of the Node", b.Host.Underlay.Link),
			})
		}
	}
}

// reportLostAddresses reports that a roaming node has no address, or is a relay and lacks one at which the others call it.
func (b *builder) reportLostAddresses() {
	if len(b.Host.Underlay.Addresses) == 0 {
		b.report(record.Problem{
			Code: "underlay-missing", Subject: "host",
			What: "this host has no address on the network between the nodes, so node ports do not answer there",
			Remedy: "check its cable or Wi-Fi and its DHCP client; if it has moved to another network, " +
				"correct --underlay or spec.addresses of its Node",
		})
		return
	}

	n := b.node(b.Host.Node)
	if n == nil {
		return
	}

	own := b.Host.addresses()

	for _, a := range n.Addresses {
		if n.RelaysAt(a) && !slices.Contains(own, a) {
			b.report(record.Problem{
				Code: "node-address-unused", Subject: "host",
				What:   fmt.Sprintf("other nodes call the relay %s at %s, but this host does not have that address", b.Host.Node, a),
				Remedy: fmt.Sprintf("correct spec.addresses in %s; an address of NAT belongs into spec.advertise", n.Place),
			})
		}
	}
}

// podsFitIPv6Tunnels reports whether the MTU of pods leaves room for an outer IPv6 header. For a roaming node the documents
// decide, because a running container keeps its MTU while families come and go. The routes to peers follow the family in use.
func (b *builder) podsFitIPv6Tunnels() bool {
	if !b.Config.Roams(b.Host.Node) {
		return b.tunnelEndpoint().Is6()
	}
	if family := b.cluster.Overlay.UnderlayFamily; family == "ipv4" || family == "ipv6" {
		return family == "ipv6"
	}

	n := b.node(b.Host.Node)
	return n != nil && len(n.Addresses) > 0 && n.Addresses[0].Is6()
}

// settings returns the host-wide sysctls, and the routes to the service and pod ranges. The
// routes to services determine the source address of the host's own connections to them.
func (b *builder) settings() *reconciler.Group {
	g := &reconciler.Group{Name: "host", Origin: b.origin(b.cluster.Place)}
	if b.hasFamily(schema.IPv4) {
		g.Objects = append(g.Objects, object.Sysctl{Name: "net/ipv4/ip_forward", Value: "1"})
	}
	if b.hasFamily(schema.IPv6) {
		g.Objects = append(g.Objects, b.keepRouterAdvertisements()...)
		g.Objects = append(g.Objects, object.Sysctl{Name: "net/ipv6/conf/all/forwarding", Value: "1"})
	}
	g.Objects = append(g.Objects, b.neighbourLimits()...)
	g.Objects = append(g.Objects, b.conntrackSettings()...)

	// Keep the host's own connections from using node ports as their source port.
	ports := b.cluster.NodePortRange
	g.Objects = append(g.Objects, object.Sysctl{Name: "net/ipv4/ip_local_reserved_ports", Value: fmt.Sprintf("%d-%d", ports.First, ports.Last)})
	for _, p := range b.cluster.ServiceCIDRs {
		if source := b.source(schema.FamilyOf(p.Addr())); source.IsValid() {
			g.Objects = append(g.Objects, object.Route{Destination: p, Link: b.subnets[0].Bridge, Source: source})
		}
	}
	// Packets to pod addresses that no node owns must not leave by the default route. With
	// the backend none, that route may lead to the router that forwards packets to pods.
	for _, p := range b.cluster.PodCIDRs {
		if !b.usesSubnet(p) && !b.needsBackend(schema.BackendNone) {
			g.Objects = append(g.Objects, object.Route{Destination: p, Unreachable: true})
		}
	}
	return g
}

// neighbourLimits returns the minimum sizes of the neighbour tables, which all network
// namespaces share. 250 containers on a bridge need 62,750 entries if each one connects to all
// others. The kernel evicts entries above gc_thresh2, and refuses new ones at gc_thresh3.
func (b *builder) neighbourLimits() []reconciler.Object {
	var out []reconciler.Object
	for _, f := range b.tableFamilies() {
		if slices.Contains(b.Host.NeighbourTables, f) {
			dir := "net/" + strings.ToLower(f.String()) + "/neigh/default/"
			out = append(out,
				object.Sysctl{Name: dir + "gc_thresh3", Value: "131072"},
				object.Sysctl{Name: dir + "gc_thresh2", Value: "65536"})
		}
	}
	return out
}

// The size of the conntrack table, in entries.
const (
	conntrackPerCPU    = 32768
	minConntrackSize   = 131072
	maxConntrackSize   = 1 << 20 // about 300 MB when it is full
	conntrackPerBucket = 4
)

// conntrackSettings returns the settings of connection tracking that Services need. A packet
// that conntrack cannot match is not translated, and its receiver resets the connection. The
// sizes and timeouts are kube-proxy's defaults.
func (b *builder) conntrackSettings() []reconciler.Object {
	var out []reconciler.Object
	add := func(name string, value int) {
		out = append(out, object.Sysctl{Name: "net/netfilter/nf_conntrack_" + name, Value: strconv.Itoa(value)})
	}

	if b.Host.Conntrack.Tunable {
		// Translate segments outside of the window, too. A rule that drops invalid packets would
		// also save the connection, but it breaks asymmetric routes through the host.
		add("tcp_be_liberal", 1)
		add("tcp_timeout_established", 86400)
		// The kernel forgets a half-closed connection after 60 s, although its server may answer later.
		add("tcp_timeout_close_wait", 3600)
	}
	if b.Host.Conntrack.Timestamps {
		add("timestamp", 1) // shows which connections began while the rules were missing
	}
	if b.Host.Conntrack.Resizable {
		size := min(max(conntrackPerCPU*b.Host.Conntrack.CPUs, minConntrackSize), maxConntrackSize)
		add("max", size)
		add("buckets", size/conntrackPerBucket)
	}
	return out
}

// keepRouterAdvertisements lets the host's links accept router advertisements although they
// forward. The settings must come before the forwarding switch, which removes the advertised
// routes of all other links (rt6_purge_dflt_routers in net/ipv6/route.c).
func (b *builder) keepRouterAdvertisements() []reconciler.Object {
	var out []reconciler.Object
	for _, l := range b.Host.HostLinks {
		if l.AcceptsRA {
			out = append(out, object.Sysctl{Name: "net/ipv6/conf/" + l.Name + "/accept_ra", Value: "2"})
		}
	}
	return out
}

// subnet returns the addresses and routes of a subnet, and its bridge if first is set.
func (b *builder) subnet(s Subnet, first bool) *reconciler.Group {
	name := "subnet " + s.Prefixes[0].String()
	if s.Name != "" {
		name = "subnet " + s.Name
	}
	g := &reconciler.Group{Name: name, Origin: b.origin(s.Place)}
	if first {
		g.Objects = append(g.Objects, b.bridge(s)...)
	}
	for i, p := range s.Prefixes {
		g.Objects = append(g.Objects,
			object.Address{Link: s.Bridge, Prefix: netip.PrefixFrom(s.Gateways[i], p.Bits())},
			object.Route{Destination: p, Link: s.Bridge, Source: s.Gateways[i]})
	}
	return g
}

// bridge returns a subnet's bridge. If br_netfilter is loaded, the bridge passes its packets
// to netfilter, so that services work between pods on the same bridge. Otherwise its ports
// are isolated, and packets between pods are routed. For pods that add an on-link route of
// their own, it answers ARP for the others, without the kernel's default delay of up to 0.8 s.
func (b *builder) bridge(s Subnet) []reconciler.Object {
	objects := []reconciler.Object{object.Link{
		Name: s.Bridge, Type: object.LinkBridge, Alias: b.alias(s.Bridge),
		MAC: b.bridgeMAC(s), MTU: b.subnetMTU(s),
		CallIPTables: b.Host.BridgeNetfilter, CallIP6Tables: b.Host.BridgeNetfilter,
	}}
	if b.hasFamily(schema.IPv4) {
		objects = append(objects, ipv4Settings(s.Bridge)...)
		if !b.Host.BridgeNetfilter {
			objects = append(objects, linkSysctl(s.Bridge, "ipv4", "proxy_arp_pvlan", "1"),
				object.Sysctl{Link: s.Bridge, Name: "net/ipv4/neigh/" + s.Bridge + "/proxy_delay", Value: "0"})
		}
	}
	if b.hasFamily(schema.IPv6) {
		objects = append(objects, linkSysctl(s.Bridge, "ipv6", "disable_ipv6", "0"))
	}
	return objects
}

func (b *builder) bridgeMAC(s Subnet) object.MAC {
	return deriveMAC(b.cluster.Meta.Name.Name, b.Host.Node, s.Bridge)
}

// ipv4Settings returns the sysctls of a link that carries packets of pods. IPv4 forwarding can be
// switched off for single links, as network managers do.
func ipv4Settings(link string) []reconciler.Object {
	return []reconciler.Object{linkSysctl(link, "ipv4", "rp_filter", "2"), linkSysctl(link, "ipv4", "forwarding", "1")}
}

// linkSysctl returns a sysctl of a link in one family.
func linkSysctl(link, family, name, value string) object.Sysctl {
	return object.Sysctl{Link: link, Name: fmt.Sprintf("net/%s/conf/%s/%s", family, link, name), Value: value}
}

// deriveMAC derives a locally administered unicast address from names, so that a recreated
// link has the same address as before.
func deriveMAC(names ...string) object.MAC {
	h := sha256.New()
	for _, n := range names {
		h.Write(append([]byte(n), 0))
	}
	var mac object.MAC
	copy(mac[:], h.Sum(nil))
	mac[0] = mac[0]&^1 | 2
	return mac
}

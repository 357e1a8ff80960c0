package compile

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// PodLink is the name of a pod's interface inside its namespace.
const PodLink = "eth0"

// pods returns the groups of this node's pods that have an address, and the files of pods
// in the host's network.
func (b *builder) pods() []*reconciler.Group {
	var groups []*reconciler.Group
	for _, p := range b.localPods {
		addresses := b.Host.PodAddresses[p.Meta.Name]
		if p.HostNetwork {
			if files := b.resolvConf(p, nil); len(files) > 0 {
				groups = append(groups, &reconciler.Group{Name: "pod " + p.Meta.Name.String(), Origin: b.origin(p.Place), Objects: files})
			}
			continue
		}
		if len(addresses) == 0 || p.OnDockerBridge() {
			continue
		}
		i := slices.IndexFunc(b.subnets, func(s Subnet) bool { return s.contains(addresses[0]) })
		if i < 0 {
			b.report(record.Problem{
				Code: "pod-address-outside-subnets", Subject: "pod " + p.Meta.Name.String(),
				What:   fmt.Sprintf("pod %s: %s is in no subnet of this node", p.Meta.Name, addresses[0]),
				Remedy: "correct the annotation poplin/ip, or pin the Subnet to the node",
			})
			continue
		}
		if p.IsClient() {
			groups = append(groups, b.client(p, addresses))
			continue
		}
		groups = append(groups, b.pod(p, b.subnets[i], addresses))
	}
	return groups
}

// hasVeth reports whether Poplin connects a pod to a bridge.
func hasVeth(p *schema.Pod) bool { return !p.HostNetwork && !p.OnDockerBridge() && !p.IsClient() }

func (b *builder) pod(p *schema.Pod, s Subnet, addresses []netip.Addr) *reconciler.Group {
	netns := object.NamespaceName(p.Namespace, p.Meta.Name.Name)
	alias := b.alias(p.Meta.Name.String())
	mtu := b.subnetMTU(s)
	cluster := b.cluster.Meta.Name.Name
	g := &reconciler.Group{Name: "pod " + p.Meta.Name.String(), Origin: b.origin(p.Place)}
	g.Objects = append(g.Objects,
		object.Namespace{Name: netns},
		object.Link{
			Name: HostLink(p.Meta.Name), Type: object.LinkVeth, Alias: alias,
			MAC: deriveMAC(cluster, "host", p.Meta.Name.String()), MTU: mtu, Master: s.Bridge,
			Peer: PodLink, PeerNetns: netns,
			Hairpin: b.Host.BridgeNetfilter, Isolated: !b.Host.BridgeNetfilter,
		},
		object.Link{
			Netns: netns, Name: PodLink, Type: object.LinkVeth, Alias: alias,
			MAC: podMAC(cluster, addresses[0]), MTU: mtu, MaxSegments: b.maxSegments(mtu),
		})
	g.Objects = append(g.Objects, b.resolvConf(p, addresses)...)
	g.Objects = append(g.Objects, b.ignoreRedirects(netns)...)
	for _, name := range slices.Sorted(maps.Keys(p.Sysctls)) {
		g.Objects = append(g.Objects, object.Sysctl{Netns: netns, Name: name, Value: p.Sysctls[name]})
	}
	for _, ip := range addresses {
		prefix, gateway, ok := b.subnetPrefix(ip)
		if !ok {
			continue
		}

		onLink := b.onLinkPrefix(prefix, gateway)
		g.Objects = append(g.Objects,
			object.Address{Netns: netns, Link: PodLink, Prefix: netip.PrefixFrom(ip, prefix.Bits())},
			object.Route{Netns: netns, Destination: onLink, Link: PodLink},
			object.Route{Netns: netns, Destination: defaultRoute(ip), Gateway: gateway, Link: PodLink})
		if onLink != prefix { // the subnet stays reachable if the pod prefers another default route
			g.Objects = append(g.Objects, object.Route{Netns: netns, Destination: prefix, Gateway: gateway, Link: PodLink})
		}
		if p.Engine != "" {
			for _, to := range b.clusterRanges(prefix) {
				g.Objects = append(g.Objects, object.Route{Netns: netns, Destination: to, Gateway: gateway, Link: PodLink})
			}
		}
	}
	return g
}

// clusterRanges returns the ranges of pods, Services and the DNS server in the family of a subnet, except for
// the subnet itself. A container needs routes to them, because another network may have its default route.
func (b *builder) clusterRanges(subnet netip.Prefix) []netip.Prefix {
	return slices.DeleteFunc(ClusterRanges(b.cluster, b.View.Self.FormerDNS), func(p netip.Prefix) bool {
		return p == subnet || p.Addr().Is4() != subnet.Addr().Is4()
	})
}

// ClusterRanges returns the addresses of pods, Services and the DNS server, including its former ones.
func ClusterRanges(c *schema.Cluster, formerDNS []netip.Addr) []netip.Prefix {
	ranges := slices.Concat(c.PodCIDRs, c.ServiceCIDRs)
	for _, a := range slices.Concat(c.DNS.Addresses, formerDNS) {
		ranges = append(ranges, netip.PrefixFrom(a, a.BitLen()))
	}
	return schema.Outermost(ranges)
}

// podMAC derives a pod's MAC address from its IP address, not from its name. If a new pod
// gets the IP address of an old one, neighbour caches stay valid. Otherwise packets would
// go to the old MAC address for half a minute.
func podMAC(cluster string, address netip.Addr) object.MAC {
	return deriveMAC(cluster, "pod", address.String())
}

// PodSources returns the addresses that a pod may send from: its own, and the link-local
// address that the kernel derives from the MAC address (RFC 4291, appendix A).
func PodSources(cluster string, addresses []netip.Addr) []netip.Addr {
	if len(addresses) == 0 {
		return nil // uses the host network
	}
	return append(slices.Clone(addresses), podMAC(cluster, addresses[0]).LinkLocal())
}

// ignoreRedirects makes a pod ignore ICMP redirects. Its node forwards packets to services,
// and to other pods on the bridge, out of the link on which they arrive. A redirect would
// make the pod bypass the node. For IPv4 the kernel accepts redirects if either of the two
// settings is on (ip-sysctl: accept_redirects).
func (b *builder) ignoreRedirects(netns string) []reconciler.Object {
	var out []reconciler.Object
	add := func(family, link string) {
		s := linkSysctl(link, family, "accept_redirects", "0")
		s.Netns = netns
		if link == "all" {
			s.Link = ""
		}
		out = append(out, s)
	}
	if b.hasFamily(schema.IPv4) {
		add("ipv4", "all")
		add("ipv4", PodLink)
	}
	if b.hasFamily(schema.IPv6) {
		add("ipv6", PodLink)
	}
	return out
}

// onLinkPrefix returns the prefix that a pod reaches without a gateway: its subnet. With
// isolated ports it is only the gateway, which forwards all packets anyway. A pod then needs one
// neighbour entry, not one for each other pod.
func (b *builder) onLinkPrefix(subnet netip.Prefix, gateway netip.Addr) netip.Prefix {
	if b.Host.BridgeNetfilter {
		return subnet
	}
	return netip.PrefixFrom(gateway, gateway.BitLen())
}

func defaultRoute(ip netip.Addr) netip.Prefix {
	if ip.Is4() {
		return netip.PrefixFrom(netip.IPv4Unspecified(), 0)
	}
	return netip.PrefixFrom(netip.IPv6Unspecified(), 0)
}

// HostLink returns the name of the host's end of a pod's veth pair. It is a hash, because
// interface names have at most 15 bytes. The link's alias has the pod's name.
func HostLink(pod schema.Name) string {
	sum := sha256.Sum256([]byte(pod.String()))
	return object.PodLinkPrefix + hex.EncodeToString(sum[:])[:9]
}

package compile

import (
	"net/netip"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/discovery"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// etcNetns has a directory for each network namespace. `ip netns exec`, `poplin exec` and
// podman mount its files over those in /etc (ip-netns(8)).
const etcNetns = "/etc/netns"

// dnsAddresses adds the cluster's DNS addresses, and former ones that pods may use, to the
// node's bridge, where the node's own server listens. So pods on all nodes use the same
// addresses, and DNS needs no NAT.
func (b *builder) dnsAddresses() *reconciler.Group {
	if !b.cluster.DNS.Enabled || len(b.subnets) == 0 || len(b.cluster.DNS.Addresses) == 0 {
		return nil
	}
	g := &reconciler.Group{Name: "dns", Origin: b.origin(b.cluster.Place)}
	for _, a := range slices.Concat(b.cluster.DNS.Addresses, b.View.Self.FormerDNS) {
		g.Objects = append(g.Objects, object.Address{Link: b.subnets[0].Bridge, Prefix: netip.PrefixFrom(a, a.BitLen())})
	}
	g.Objects = append(g.Objects, b.resolvedLink()...)
	return g
}

// resolvConf returns the pod's resolv.conf twice: below /etc/netns for programs that enter
// the network namespace by name, and in the run directory, from where systemd units can
// bind mount it. A pod with hostNetwork has only the file in the run directory, and only if it
// does not use the host's resolv.conf.
func (b *builder) resolvConf(p *schema.Pod, addresses []netip.Addr) []reconciler.Object {
	if b.Host.RunDir == "" || p.HostNetwork && !ownResolver(p) {
		return nil
	}
	if b.Confirmed != nil {
		defer func(current *schema.Cluster) { b.cluster = current }(b.cluster)
		b.cluster = b.Confirmed
	}

	addresses = b.Host.UsableAddresses(b.cluster.Overlay, addresses)
	name := object.NamespaceName(p.Namespace, p.Meta.Name.Name)
	file := b.file(path.Join("pods", name, "resolv.conf"), resolvText(b.resolver(p, addresses)))
	objects := []reconciler.Object{file}
	if !p.HostNetwork {
		file.Path = path.Join(etcNetns, name, "resolv.conf")
		objects = append(objects, file)
	}
	return objects
}

// ownResolver reports whether a pod in the host's network needs its own resolv.conf.
func ownResolver(p *schema.Pod) bool {
	return p.DNSPolicy == schema.DNSNone || p.DNSPolicy == schema.DNSClusterFirstWithHostNet ||
		len(p.DNSConfig.Nameservers)+len(p.DNSConfig.Searches)+len(p.DNSConfig.Options) > 0
}

// needsHostResolver reports whether a pod's resolv.conf is based on the host's. That is the
// case if its dnsPolicy says so or, as with kubelet, if the cluster has no DNS.
func needsHostResolver(c *schema.Cluster, p *schema.Pod) bool {
	switch p.DNSPolicy {
	case schema.DNSNone:
		return false
	case schema.DNSDefault:
		return true
	case schema.DNSClusterFirstWithHostNet:
		return !c.DNS.Enabled
	}
	return !c.DNS.Enabled || p.HostNetwork
}

// resolver returns the contents of a pod's resolv.conf: first what its dnsPolicy gives,
// then its dnsConfig, merged like in kubelet (appendDNSConfig in pkg/kubelet/network/dns).
func (b *builder) resolver(p *schema.Pod, addresses []netip.Addr) schema.DNSConfig {
	var base schema.DNSConfig
	switch {
	case needsHostResolver(b.cluster, p):
		base = b.Host.Resolver
		base.Nameservers = b.inheritedNameservers(p, addresses)
	case p.DNSPolicy != schema.DNSNone:
		domain := b.cluster.DNS.Domain
		base = schema.DNSConfig{
			Nameservers: b.dnsServers(p, addresses),
			Searches:    []string{p.Namespace + ".svc." + domain, "svc." + domain, domain},
			Options:     []schema.DNSOption{{Name: "ndots", Value: strconv.Itoa(b.cluster.DNS.NDots)}},
		}
		base.Searches = b.appendHostSearches(base.Searches, p.DNSConfig.Searches)
	}
	return schema.DNSConfig{
		Nameservers: distinct(base.Nameservers, p.DNSConfig.Nameservers),
		Searches:    distinct(base.Searches, p.DNSConfig.Searches),
		Options:     mergeOptions(base.Options, p.DNSConfig.Options),
	}
}

// inheritedNameservers returns the host's nameservers that a pod can reach. The node's server
// stands in if there is none, or if it forwards to a first one that the pod cannot reach.
func (b *builder) inheritedNameservers(p *schema.Pod, addresses []netip.Addr) []netip.Addr {
	all := discovery.Nameservers(b.Host.Resolver.Nameservers)
	if p.HostNetwork || len(all) == 0 {
		return all
	}

	unreachable := func(a netip.Addr) bool { return isHostOnly(a) || !slices.ContainsFunc(addresses, sameFamily(a)) }
	reachable := slices.DeleteFunc(slices.Clone(all), unreachable)
	if !unreachable(all[0]) || len(p.DNSConfig.Nameservers) > 0 {
		return reachable
	}

	if b.cluster.DNS.Enabled && (len(reachable) == 0 || len(b.cluster.DNS.Upstreams) == 0) {
		return slices.Concat(b.dnsServers(p, addresses), reachable)
	}

	problem := record.Problem{
		Code: "dns-no-nameserver", Subject: "host",
		What:   "pods have no nameserver: the cluster's DNS is off, and they cannot reach the host's, " + all[0].String(),
		Remedy: "set spec.dns.enabled of the Cluster to true, or set dnsConfig.nameservers of the pods",
	}
	if len(reachable) == 0 && !slices.Contains(b.problems, problem) {
		b.problems = append(b.problems, problem)
	}

	return reachable
}

// maxSearchLine is the length of the longest line of resolv.conf that musl does not ignore.
const maxSearchLine = 254

// appendHostSearches appends the host's search domains that fit into the line beside the pod's own.
func (b *builder) appendHostSearches(searches, own []string) []string {
	for _, domain := range b.Host.Resolver.Searches {
		domain = strings.ToLower(strings.TrimSuffix(domain, "."))
		line := "search " + strings.Join(distinct(searches, []string{domain}, own), " ")
		if domain != "" && len(line) <= maxSearchLine {
			searches = append(searches, domain)
		}
	}

	return searches
}

// dnsServers returns the cluster's DNS addresses of the pod's families. If there are none, it
// returns the addresses of the node's bridge.
func (b *builder) dnsServers(p *schema.Pod, addresses []netip.Addr) []netip.Addr {
	if p.HostNetwork {
		return b.cluster.DNS.Addresses
	}
	var servers, gateways []netip.Addr
	for _, a := range addresses {
		for _, d := range b.cluster.DNS.Addresses {
			if d.Is4() == a.Is4() {
				servers = append(servers, d)
			}
		}
		if _, gateway, ok := b.subnetPrefix(a); ok {
			gateways = append(gateways, gateway)
		}
	}
	if len(servers) == 0 {
		return gateways
	}
	return servers
}

// distinct concatenates lists and removes duplicates.
func distinct[T comparable](lists ...[]T) []T {
	var out []T
	for _, v := range slices.Concat(lists...) {
		if !slices.Contains(out, v) {
			out = append(out, v)
		}
	}
	return out
}

// mergeOptions adds options to base. They replace options of the same name.
func mergeOptions(base, more []schema.DNSOption) []schema.DNSOption {
	out := slices.Clone(base)
	for _, o := range more {
		i := slices.IndexFunc(out, func(have schema.DNSOption) bool { return have.Name == o.Name })
		if i < 0 {
			out = append(out, o)
		} else {
			out[i] = o
		}
	}
	return out
}

// maxNameservers is the number of name servers that C libraries use (MAXNS in resolv.h).
const maxNameservers = 3

// resolvText formats a resolv.conf(5).
func resolvText(c schema.DNSConfig) string {
	var b strings.Builder
	for _, a := range c.Nameservers[:min(len(c.Nameservers), maxNameservers)] {
		b.WriteString("nameserver " + a.String() + "\n")
	}
	if len(c.Searches) > 0 {
		b.WriteString("search " + strings.Join(c.Searches, " ") + "\n")
	}
	if len(c.Options) > 0 {
		b.WriteString("options")
		for _, o := range c.Options {
			b.WriteString(" " + o.Name)
			if o.Value != "" {
				b.WriteString(":" + o.Value)
			}
		}
		b.WriteString("\n")
	}
	return b.String()
}

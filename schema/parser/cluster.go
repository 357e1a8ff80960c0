package parser

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/formats"
	"github.com/poplin-net/poplin/schema/internal/ingress"
	"github.com/poplin-net/poplin/schema/internal/syntax"
)

// Defaults of a Cluster other than the zero value.
const (
	defaultRetention    = "72h"
	defaultDomain       = "cluster.local"
	defaultNodePorts    = "30000-32767"
	defaultRemovalLimit = "50%"
	defaultGossipPort   = 8286
	defaultLengthIPv4   = 24
	defaultLengthIPv6   = 64
	defaultNDots        = 3    // web.default.svc fails under musl with 2; 5 costs four useless queries for each external name
	minMTUIPv6          = 1280 // RFC 8200 section 5
)

var clusterKind = documentKind{apiVersion: "poplin/v1alpha1", name: "Cluster", converter: clusterConverter{}}

type clusterConverter struct{}

func (clusterConverter) convert(c *conversion, doc *document) {
	spec := c.root.Get("spec")
	doc.cluster, doc.uses = c.cluster(spec)
	doc.namesBackend = spec.Get("overlay").String("backend") != ""
	doc.ignore = spec.Texts("ignoreKinds")
}

// cluster converts a Cluster. It also returns what its addresses are used for.
func (c *conversion) cluster(spec *syntax.Node) (*schema.Cluster, []addressUse) {
	masquerade, gossip := spec.Get("masquerade"), spec.Get("gossip")
	out := &schema.Cluster{
		Meta:               c.meta,
		PodCIDRs:           prefixes(spec.Texts("podCIDRs")),
		ServiceCIDRs:       prefixes(spec.Texts("serviceCIDRs")),
		LocalhostNodePorts: spec.Bool("localhostNodePorts", false),
		ExternalIPCIDRs:    prefixes(spec.Texts("externalIPCIDRs")),
		ClientCIDRs:        prefixes(spec.Texts("clientCIDRs")),
		GuardedLinks:       schema.GuardedLinks(spec.String("guardedLinks")),
		MetadataAccess:     spec.Bool("metadataAccess", false),
		NetworkPolicy:      schema.PolicyMode(spec.String("networkPolicy")),
		RuntimePods:        spec.Texts("runtimePods"),
		DockerBridge:       cmp.Or(spec.String("dockerBridge"), schema.DockerNetworkBridge),
		AllowRemoval:       atoi(c.meta.Annotations["poplin/allow-removal"]),
	}
	out.Rollout = c.rollout(spec)
	out.Firewall = c.firewall(spec)
	out.Alerts = c.alerts(spec.Get("alerts"), out.NetworkPolicy)
	out.Ingress = ingress.ReadSettings(spec.Get("ingress"), &c.Findings)
	out.SubnetLength.IPv4 = spec.Get("subnetLength").Int("ipv4", defaultLengthIPv4)
	out.SubnetLength.IPv6 = spec.Get("subnetLength").Int("ipv6", defaultLengthIPv6)
	out.SubnetRetention, _ = time.ParseDuration(cmp.Or(spec.String("subnetRetention"), defaultRetention))
	out.Masquerade.Enabled = masquerade.Bool("enabled", true)
	out.Masquerade.Exclude = prefixes(masquerade.Texts("exclude"))
	out.NodePortRange, _ = formats.ParsePortRange(cmp.Or(spec.String("nodePortRange"), defaultNodePorts))
	out.Gossip.Port = uint16(gossip.Int("port", defaultGossipPort))
	out.Gossip.Profile = cmp.Or(gossip.String("profile"), "lan")
	if out.Gossip.Encrypted = gossip.String("encryption") != "off"; !out.Gossip.Encrypted {
		c.Warn("/spec/gossip/encryption", "gossip stays encrypted on nodes whose daemon runs without --unencrypted-gossip")
	}
	out.Gossip.AllowedCIDRs = prefixes(gossip.Texts("allowedCIDRs"))
	out.NodeKeys = gossip.Bool("nodeKeys", false)
	c.metrics(spec.Get("metrics"), out)
	c.overlay(spec.Get("overlay"), out)
	c.mesh(spec, out)
	c.dns(spec.Get("dns"), out)
	c.upstreams(spec.Get("dns").Texts("upstreams"), out)
	c.nodePortAddresses(spec.Texts("nodePortAddresses"), out)
	if percent, found := strings.CutSuffix(cmp.Or(spec.String("removalLimit"), defaultRemovalLimit), "%"); found {
		out.RemovalLimit.Percent = atoi(percent)
	} else {
		out.RemovalLimit.Count = spec.Int("removalLimit", 0)
	}
	c.serviceRanges(out)
	uses := c.addressUses(out)
	c.lanDNS(spec.Get("dns").Get("lan"), out)
	for i, kind := range spec.Texts("ignoreKinds") {
		for _, known := range documentKinds {
			if !known.canBeIgnored() && (kind == known.name || kind == known.name+"."+groupOf(known.apiVersion)) {
				c.Refuse(syntax.Pointer("/spec/ignoreKinds").Item(i),
					"%s is a supported kind; write Kind.group to ignore the kind of another group", kind)
			}
		}
	}
	return out, uses
}

func (c *conversion) rollout(spec *syntax.Node) schema.Rollout {
	rollout := spec.Get("rollout")
	if rollout == nil && spec.Field("rollout") >= 0 {
		c.Warn("/spec/rollout", "rollout without a value is absent, so changes get no probation; write rollout: {}")
	}
	return schema.Rollout{Probation: rollout != nil, Protect: rollout.Texts("protect"), Force: c.meta.Annotations["poplin/force"]}
}

func (c *conversion) alerts(alerts *syntax.Node, mode schema.PolicyMode) (out schema.Alerts) {
	out.DeniedFor, _ = time.ParseDuration(cmp.Or(alerts.String("deniedFor"), "0s"))
	if out.DeniedFor > 0 && mode == schema.PolicyOff {
		c.Warn("/spec/alerts/deniedFor", "deniedFor has no effect while spec.networkPolicy is off")
	}
	return out
}

func (c *conversion) overlay(overlay *syntax.Node, out *schema.Cluster) {
	at := syntax.Pointer("/spec/overlay")
	o := &out.Overlay
	o.Backend = schema.Backend(cmp.Or(overlay.String("backend"), string(schema.BackendVXLAN)))
	o.DirectRouting, o.MTU = overlay.Bool("directRouting", false), overlay.Int("mtu", 0)
	o.UnderlayFamily = cmp.Or(overlay.String("underlayFamily"), "auto")
	o.ChecksumOffload = cmp.Or(overlay.String("checksumOffload"), "auto")
	o.Port = o.Backend.DefaultPort()
	switch port := overlay.Int("port", 0); {
	case o.Port == 0 && port != 0:
		c.Refuse(at.Field("port"), "the backend %s has no port", o.Backend)
	case port != 0:
		o.Port = uint16(port)
	}
	switch {
	case o.DirectRouting && o.Port == 0:
		c.Refuse(at.Field("directRouting"), "the backend %s does not support directRouting: it has no tunnel", o.Backend)
	case o.DirectRouting && o.Backend == schema.BackendWireGuard:
		c.Refuse(at.Field("directRouting"), "the backend wireguard does not support directRouting: packets would not be encrypted")
	}
	c.clientPort(overlay, o)
	o.Keepalive, _ = time.ParseDuration(cmp.Or(overlay.String("keepalive"), "0s"))
	if o.Keepalive != 0 && o.Backend != schema.BackendWireGuard {
		c.Refuse(at.Field("keepalive"), "the backend %s sends no keepalive packets", o.Backend)
	}
	if o.Backend == schema.BackendVXLAN {
		o.VNI = uint32(overlay.Int("vni", schema.DefaultVNI))
	} else {
		if overlay.Get("vni") != nil {
			c.Refuse(at.Field("vni"), "the backend %s has no network identifier", o.Backend)
		}
		if o.ChecksumOffload != "auto" {
			c.Refuse(at.Field("checksumOffload"), "the backend %s has no VXLAN device", o.Backend)
		}
	}
	if o.Port != 0 && o.Port == out.Gossip.Port {
		c.Refuse(at.Field("port"), "port %d is also the gossip port", o.Port)
	}
	if o.MTU != 0 && o.MTU < minMTUIPv6 && schema.HasFamily(out.PodCIDRs, schema.IPv6) {
		c.Refuse(at.Field("mtu"), "%d is too small for IPv6, which needs %d", o.MTU, minMTUIPv6)
	}
}

func (c *conversion) metrics(metrics *syntax.Node, out *schema.Cluster) {
	out.Metrics = schema.Metrics{Port: uint16(metrics.Int("port", 0)), AllowFrom: prefixes(metrics.Texts("allowFrom"))}
	if out.Metrics.Port == out.Gossip.Port {
		c.Refuse("/spec/metrics/port", "port %d is also the gossip port", out.Metrics.Port)
	}
}

func (c *conversion) dns(dns *syntax.Node, out *schema.Cluster) {
	out.DNS.Enabled = dns.Bool("enabled", true)
	out.DNS.Domain = cmp.Or(dns.String("domain"), defaultDomain)
	out.DNS.Addresses = addresses(dns.Texts("addresses"))
	out.DNS.NDots = dns.Int("ndots", defaultNDots)
	out.DNS.AllowFrom = prefixes(dns.Texts("allowFrom"))
	c.onePerFamily("/spec/dns/addresses", out.DNS.Addresses)
	if out.DNS.Addresses != nil {
		return
	}
	for _, p := range out.ServiceCIDRs {
		if a := schema.RangeOf(p).At(10); p.Contains(a) {
			out.DNS.Addresses = append(out.DNS.Addresses, a)
		}
	}
}

// dnsPort is the port of DNS servers.
const dnsPort = 53

// upstreams reads the DNS servers for names outside of the cluster.
func (c *conversion) upstreams(list []string, out *schema.Cluster) {
	for i, text := range list {
		at := syntax.Pointer("/spec/dns/upstreams").Item(i)
		a, _ := formats.ParseIPPort(text)
		if a.Port() == 0 {
			a = netip.AddrPortFrom(a.Addr(), dnsPort)
		}
		if slices.Contains(out.DNS.Upstreams, a) {
			c.Refuse(at, "duplicate address %s", a)
		}
		if a.Port() == dnsPort && slices.Contains(out.DNS.Addresses, a.Addr()) {
			c.Refuse(at, "%s is the address of the cluster's own DNS", a.Addr())
		}
		if !a.Addr().IsLoopback() { // every node can run its own
			c.unicast(at, a.Addr())
		}
		out.DNS.Upstreams = append(out.DNS.Upstreams, a)
	}
}

func (c *conversion) nodePortAddresses(list []string, out *schema.Cluster) {
	n := &out.NodePortAddresses
	n.Primary = len(list) == 0
	for _, text := range list {
		switch text {
		case "primary":
			n.Primary = true
		case "all":
			n.All = true
		default:
			n.CIDRs = append(n.CIDRs, netip.MustParsePrefix(text))
		}
	}
}

// minServiceBits is the minimum of host bits of a service range. The DNS
// address is the tenth address.
const minServiceBits = 4

func (c *conversion) serviceRanges(out *schema.Cluster) {
	at := syntax.Pointer("/spec/serviceCIDRs")
	c.onePrefixPerFamily(at, out.ServiceCIDRs)
	for i, s := range out.ServiceCIDRs {
		if s.Addr().BitLen()-s.Bits() < minServiceBits {
			c.Refuse(at.Item(i), "%s is too small for services; use /%d or shorter", s, s.Addr().BitLen()-minServiceBits)
		}
	}
}

// addressUse is a range of addresses and what the cluster uses it for.
type addressUse struct {
	schema.AddrRange
	what string // such as "pod range 10.244.0.0/16"
}

// conflict describes the first use that overlaps a range, or returns "".
func conflict(uses []addressUse, r schema.AddrRange) string {
	i := slices.IndexFunc(uses, func(u addressUse) bool { return u.Overlaps(r) })
	switch {
	case i < 0:
		return ""
	case r.First == r.Last:
		return "is inside " + uses[i].what
	}
	return "overlaps " + uses[i].what
}

// addressUses returns the uses of all addresses of the Cluster. It refuses ranges
// that overlap each other, or addresses that hosts cannot have (RFC 6890): this
// network, loopback, link-local, multicast and above.
func (c *conversion) addressUses(out *schema.Cluster) []addressUse {
	var uses []addressUse
	for _, p := range prefixes([]string{"0.0.0.0/8", "127.0.0.0/8", "169.254.0.0/16", "224.0.0.0/3", "::1/128", "fe80::/10", "ff00::/8"}) {
		uses = append(uses, addressUse{schema.RangeOf(p), p.String() + ", which is reserved (RFC 6890)"})
	}
	reserved := len(uses)
	add := func(at syntax.Pointer, what, text string) schema.AddrRange {
		r, _ := formats.ParseAddrRange(text)
		if conflict := conflict(uses, r); conflict != "" {
			c.Refuse(at, "%s %s %s", what, text, conflict)
		}
		uses = append(uses, addressUse{r, what + " " + text})
		return r
	}
	at := syntax.Pointer("/spec")
	for i, p := range out.PodCIDRs {
		add(at.Field("podCIDRs").Item(i), "pod range", p.String())
	}
	for i, p := range out.ServiceCIDRs {
		add(at.Field("serviceCIDRs").Item(i), "service range", p.String())
	}
	for i, a := range out.DNS.Addresses {
		if !anyContains(out.ServiceCIDRs, a) {
			add(at.Field("dns", "addresses").Item(i), "DNS address", a.String())
		}
	}
	for i, text := range c.root.Get("spec").Texts("loadBalancerCIDRs") {
		out.LoadBalancerCIDRs = append(out.LoadBalancerCIDRs, add(at.Field("loadBalancerCIDRs").Item(i), "load balancer range", text))
	}
	c.loadBalancerZones(out)
	c.loadBalancerRoutedCIDRs(out)
	return uses[reserved:]
}

package plan

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/plan/consequence"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/changes"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// setting is a field of the Cluster.
type setting struct {
	name       string // below spec
	value      string
	importance consequence.Importance
	effect     string // of changing the field to this value
}

// compareCluster says what each changed setting of the Cluster means.
func (c *comparison) compareCluster(oldConfig, newConfig *schema.Config) {
	before, after := oldConfig.Cluster, newConfig.Cluster
	found := len(c.Found)
	old := settingsOf(before)

	for i, s := range settingsOf(after) {
		if s.value == old[i].value || followsBackend(s.name, before.Overlay, after.Overlay) {
			continue
		}
		if takesAway(s.name, before, after, len(newConfig.Nodes) > 0) || liftsRestriction(s.name, before, newConfig) {
			s.importance = outage
		}

		c.AddSetting(s.importance, api.Consequence{Setting: s.name, Before: old[i].value, After: s.value, What: s.effect})
	}
	c.askSubjects(consequence.Settings)

	sameMetadata := maps.Equal(before.Labels, after.Labels) && maps.Equal(before.Annotations, after.Annotations)
	if len(c.Found) == found && !sameMetadata {
		c.Add(other, "labels or annotations of the Cluster change, without an effect on the network")
	}
}

// takesAway reports whether the change of a setting ends connections by itself. What becomes of services
// and policies has consequences of its own.
func takesAway(name string, before, after *schema.Cluster, hasNodes bool) bool {
	switch name {
	case "overlay.backend":
		return after.Overlay.Backend == schema.BackendNone
	case "overlay.mesh":
		return !after.Overlay.Mesh
	case "dns.enabled":
		return !after.DNS.Enabled
	case "dns.domain":
		return before.DNS.Enabled
	case "dns.allowFrom":
		return before.DNS.Enabled && !changes.Covers(after.DNS.AllowFrom, before.DNS.AllowFrom)
	case "dns.lan.zone":
		return before.LANDNS.Zone != ""
	case "dns.lan.addresses":
		return len(lists.Without(before.LANDNS.Addresses, after.LANDNS.Addresses)) > 0
	case "dns.lan.allowFrom":
		return !changes.Covers(after.LANDNS.AllowFrom, before.LANDNS.AllowFrom)
	case "masquerade.enabled":
		return !after.Masquerade.Enabled
	case "nodePortAddresses":
		was, now := before.NodePortAddresses, after.NodePortAddresses
		var families []schema.Family
		for _, r := range after.ServiceCIDRs {
			families = append(families, schema.FamilyOf(r.Addr()))
		}
		return !now.All && !coversAll(now.CIDRs, families) &&
			(was.All || (was.Primary && !now.Primary) || !changes.Covers(now.CIDRs, was.CIDRs))
	case "localhostNodePorts":
		return !after.LocalhostNodePorts
	case "clientCIDRs":
		return !changes.Covers(after.ClientCIDRs, before.ClientCIDRs)
	case "guardedLinks":
		return after.GuardsUplinks()
	case "metadataAccess":
		return !after.MetadataAccess
	case "runtimePods":
		return slices.ContainsFunc(before.RuntimePods, func(engine string) bool { return !slices.Contains(after.RuntimePods, engine) })
	case "gossip.allowedCIDRs":
		was, now := before.Gossip.AllowedCIDRs, after.Gossip.AllowedCIDRs
		return !hasNodes && len(now) > 0 && (len(was) == 0 || !changes.Covers(now, was))
	case "metrics.allowFrom":
		return before.Metrics.Port > 0 && !changes.Covers(after.Metrics.AllowFrom, before.Metrics.AllowFrom)
	case "dockerBridge":
		return slices.Contains(before.RuntimePods, schema.Docker)
	}
	return false
}

// liftsRestriction reports whether the change of a setting admits all pods or the outside. One more named network does not count.
func liftsRestriction(name string, before *schema.Cluster, next *schema.Config) bool {
	switch after := next.Cluster; name {
	case "clientCIDRs":
		return changes.OpensWide(before.ClientCIDRs, after.ClientCIDRs)
	case "masquerade.exclude":
		return changes.OpensWide(before.Masquerade.Exclude, after.Masquerade.Exclude)
	case "dns.allowFrom":
		return after.DNS.Enabled && changes.OpensWide(before.DNS.AllowFrom, after.DNS.AllowFrom)
	case "dns.lan.allowFrom":
		return changes.OpensWide(before.LANDNS.AllowFrom, after.LANDNS.AllowFrom)
	case "metrics.allowFrom":
		return after.Metrics.Port > 0 && changes.OpensWide(before.Metrics.AllowFrom, after.Metrics.AllowFrom)
	case "nodePortAddresses":
		was, now := before.NodePortAddresses, after.NodePortAddresses
		return !was.All && len(was.CIDRs) > 0 && (now.All || changes.OpensWide(was.CIDRs, now.CIDRs)) &&
			slices.ContainsFunc(next.Services, hasNodePorts)
	case "metadataAccess":
		return after.MetadataAccess
	case "guardedLinks":
		return !after.GuardsUplinks()
	case "gossip.encryption":
		return !after.Gossip.Encrypted
	case "gossip.nodeKeys":
		return !after.NodeKeys
	case "gossip.allowedCIDRs":
		was, now := before.Gossip.AllowedCIDRs, after.Gossip.AllowedCIDRs
		return changes.OpensWide(was, now) && (len(was) > 0 || len(next.Nodes) > 0) || (len(now) == 0 && len(next.Nodes) == 0)
	}
	return false
}

// followsBackend reports whether a setting changes only because its default depends on the backend.
func followsBackend(name string, before, after schema.Overlay) bool {
	switch name {
	case "overlay.port":
		return before.Port == before.Backend.DefaultPort() && after.Port == after.Backend.DefaultPort()
	case "overlay.vni":
		return max(before.VNI, after.VNI) == schema.DefaultVNI
	}
	return false
}

// settingsOf lists the settings of a Cluster, always in the same order.
func settingsOf(c *schema.Cluster) []setting {
	return slices.Concat(rangeSettings(c), overlaySettings(c.Overlay), dnsSettings(c), accessSettings(c), nodeSettings(c),
		metricsSettings(c.Metrics))
}

func rangeSettings(c *schema.Cluster) []setting {
	const newClaims = "only subnets that nodes claim from now on have this size"

	return []setting{
		{"podCIDRs", consequence.ListText(c.PodCIDRs), topology,
			"nodes without a subnet in these ranges claim one; pods in claimed subnets keep their addresses"},
		{"serviceCIDRs", consequence.ListText(c.ServiceCIDRs), topology,
			"automatic cluster IPs may change, and those outside these ranges stop working"},
		{"subnetLength.ipv4", fmt.Sprint(c.SubnetLength.IPv4), other, newClaims},
		{"subnetLength.ipv6", fmt.Sprint(c.SubnetLength.IPv6), other, newClaims},
		{"subnetRetention", c.SubnetRetention.String(), other, "without Node documents, a node that is away for longer loses its subnet"},
		{"nodePortRange", fmt.Sprintf("%d-%d", c.NodePortRange.First, c.NodePortRange.Last), topology,
			"automatic node ports may change, and hosts no longer use these ports for their own connections"},
		{"loadBalancerCIDRs", consequence.ListText(c.LoadBalancerCIDRs), topology, consequence.Either(len(c.LoadBalancerCIDRs) > 0,
			"load balancers get these addresses, which no other host may use", "load balancers stay pending")},
		{"loadBalancerRoutedCIDRs", consequence.ListText(c.LoadBalancerRoutedCIDRs), other,
			consequence.Either(len(c.LoadBalancerRoutedCIDRs) > 0,
				"routers must send these addresses to the announcing node", "nodes warn of load-balancer addresses that are on no link")},
		{"loadBalancerZones", zonesText(c.LoadBalancerZones), topology, "load-balancer addresses may move to other nodes"},
		{"externalIPCIDRs", consequence.ListText(c.ExternalIPCIDRs), other, consequence.Either(len(c.ExternalIPCIDRs) > 0,
			"Services may take over traffic to these addresses", "Services may not have external IPs")},
	}
}

func overlaySettings(o schema.Overlay) []setting {
	firewall := fmt.Sprintf("firewalls between the nodes must accept UDP port %d", o.Port)
	backend := map[schema.Backend]string{
		schema.BackendUDP:       "traffic between nodes is not encrypted, and stops while a daemon is stopped; " + firewall,
		schema.BackendVXLAN:     "traffic between nodes is not encrypted; " + firewall,
		schema.BackendWireGuard: "traffic between nodes is encrypted; " + firewall,
		schema.BackendHostGW:    "traffic between nodes has no tunnel, so all nodes must be on one link",
		schema.BackendNone:      "nodes have no routes to each other's pods; your network must route the pod subnets",
	}

	return []setting{
		{"overlay.backend", string(o.Backend), topology, backend[o.Backend]},
		{"overlay.port", numberText(int(o.Port)), topology, consequence.Either(o.Port > 0, firewall, "the backend needs no port")},
		{"overlay.clientPort", numberText(int(o.ClientPort)), topology,
			fmt.Sprintf("nodes accept their WireGuard clients on UDP port %d", o.WireGuardPort())},
		{"overlay.vni", numberText(int(o.VNI)), topology, consequence.Either(o.VNI > 0,
			"nodes create another VXLAN device; external nodes need the same identifier", "the backend needs no identifier")},
		{"overlay.directRouting", fmt.Sprint(o.DirectRouting), topology, consequence.Either(o.DirectRouting,
			"nodes on one link bypass the tunnel, so the link must accept the addresses of pods", "nodes on one link use the tunnel, too")},
		{"overlay.mtu", numberText(o.MTU), topology, consequence.Either(o.MTU > 0,
			"the MTU of all pods is at most this, also of running ones",
			"the MTU of all pods follows that of the network between the nodes")},
		{"overlay.underlayFamily", o.UnderlayFamily, topology, consequence.Either(o.UnderlayFamily == "auto",
			"tunnels use the family of each node's first address", "tunnels use this family, of which all nodes need an address")},
		{"overlay.checksumOffload", o.ChecksumOffload, other, consequence.Either(o.ChecksumOffload == "on",
			"the VXLAN device offloads checksums, which kernels before Linux 5.7 get wrong",
			consequence.Either(o.ChecksumOffload == "off", "the VXLAN device needs more CPU time",
				"checksums are offloaded with Linux 5.7 or newer"))},
		{"overlay.mesh", fmt.Sprint(o.Mesh), topology, consequence.Either(o.Mesh,
			"gossip restarts inside the tunnels, and nodes without a direct path use a relay",
			"gossip restarts outside of the tunnels; every node must reach every other on the ports of gossip and the overlay")},
		{"overlay.keepalive", o.Keepalive.String(), other, consequence.Either(o.Keepalive > 0,
			"nodes keep idle WireGuard tunnels open through NAT", "NAT and firewalls may close idle WireGuard tunnels")},
	}
}

func dnsSettings(c *schema.Cluster) []setting {
	d, lan := c.DNS, c.LANDNS

	return []setting{
		{"dns.enabled", fmt.Sprint(d.Enabled), topology, consequence.Either(d.Enabled,
			"nodes answer the names of services, and the resolv.conf of pods changes",
			"names of services no longer resolve, and pods use the nameservers of their node")},
		{"dns.domain", d.Domain, topology, "names in the former domain no longer resolve, and the resolv.conf of pods changes"},
		{"dns.addresses", consequence.ListText(d.Addresses), topology,
			"the resolv.conf of pods changes; while DNS is on, former addresses answer for the pods that know them"},
		{"dns.upstreams", consequence.ListText(d.Upstreams), topology, consequence.Either(len(d.Upstreams) > 0,
			"names outside of the cluster resolve only if nodes reach these servers",
			"each node forwards to the servers in its resolv.conf")},
		{"dns.ndots", fmt.Sprint(d.NDots), other, "pods look up names with fewer dots in the search domains first"},
		{"dns.allowFrom", consequence.ListText(d.AllowFrom), topology, consequence.Either(len(d.AllowFrom) > 0,
			"besides pods and the node, only these clients may use the DNS server", "only pods and the node may use the DNS server")},
		{"dns.lan.zone", cmp.Or(lan.Zone, "none"), topology, consequence.Either(lan.Zone != "",
			"load balancers have the names SERVICE.NAMESPACE."+lan.Zone+" for resolvers that forward this zone",
			"the names of load balancers no longer resolve on the LAN")},
		{"dns.lan.addresses", consequence.ListText(lan.Addresses), topology, consequence.Either(lan.Zone != "",
			"the LAN's resolver must forward the zone to these addresses", "no node answers the LAN's resolver")},
		{"dns.lan.allowFrom", consequence.ListText(lan.AllowFrom), topology, consequence.Either(lan.Zone != "",
			"besides pods and the node, only these clients may ask for the zone", "nobody may ask for the zone")},
	}
}

func accessSettings(c *schema.Cluster) []setting {
	var nodePorts []string
	if c.NodePortAddresses.All {
		nodePorts = append(nodePorts, "all")
	}
	if c.NodePortAddresses.Primary {
		nodePorts = append(nodePorts, "primary")
	}
	nodePorts = append(nodePorts, lists.Map(c.NodePortAddresses.CIDRs, netip.Prefix.String)...)

	return []setting{
		{"masquerade.enabled", fmt.Sprint(c.Masquerade.Enabled), topology, consequence.Either(c.Masquerade.Enabled,
			"hosts outside of the cluster see the node's address instead of the pod's",
			"hosts outside of the cluster see the addresses of pods, and need routes to them")},
		{"masquerade.exclude", consequence.ListText(c.Masquerade.Exclude), topology, consequence.Either(len(c.Masquerade.Exclude) > 0,
			"these destinations see the addresses of pods, need routes to them, and may connect to them",
			"no destination is exempt from masquerading")},
		{"nodePortAddresses", strings.Join(nodePorts, ", "), topology, "node ports answer on these addresses of a node, and on no others"},
		{"localhostNodePorts", fmt.Sprint(c.LocalhostNodePorts), other, consequence.Either(c.LocalhostNodePorts,
			"node ports also answer on 127.0.0.1 and ::1", "node ports no longer answer on 127.0.0.1 and ::1")},
		{"clientCIDRs", consequence.ListText(c.ClientCIDRs), topology, consequence.Either(len(c.ClientCIDRs) > 0,
			"of the hosts outside of the cluster, only these may connect to pods and cluster IPs",
			"hosts outside of the cluster may not connect to pods and cluster IPs")},
		{"guardedLinks", string(cmp.Or(c.GuardedLinks, schema.GuardUplinks)), topology, consequence.Either(c.GuardsUplinks(),
			"hosts on any uplink of a node cannot reach pods, cluster IPs or networks behind it",
			"hosts on other links than the underlay can reach pods, cluster IPs and networks behind a node")},
		{"metadataAccess", fmt.Sprint(c.MetadataAccess), topology, consequence.Either(c.MetadataAccess,
			"pods can get the credentials of their node from the cloud's metadata service",
			"pods cannot reach the cloud's metadata service")},
		policySetting(cmp.Or(c.NetworkPolicy, schema.PolicyEnforce)),
	}
}

func policySetting(mode schema.PolicyMode) setting {
	effect := map[schema.PolicyMode]string{
		schema.PolicyOff:     "NetworkPolicy documents are ignored, and restrict nothing",
		schema.PolicyAudit:   "new connections that the policies deny are recorded, and pass",
		schema.PolicyEnforce: "new connections that the policies deny are dropped",
	}

	return setting{"networkPolicy", string(mode), topology, effect[mode]}
}

func nodeSettings(c *schema.Cluster) []setting {
	g := c.Gossip
	limit := consequence.Either(c.RemovalLimit.Percent > 0, fmt.Sprintf("%d%%", c.RemovalLimit.Percent), fmt.Sprint(c.RemovalLimit.Count))
	containers := consequence.Either(len(c.RuntimePods) > 0, "only containers of these engines are pods", "containers are no longer pods")

	return []setting{
		{"runtimePods", cmp.Or(strings.Join(c.RuntimePods, ", "), unset), topology,
			containers + consequence.Either(slices.Contains(c.RuntimePods, schema.Docker), "; Docker gets half of each node's subnet", "")},
		{"dockerBridge", c.DockerBridge, topology, "containers of Docker are pods only on this bridge"},
		{"gossip.port", fmt.Sprint(g.Port), topology, consequence.Either(c.Overlay.Mesh, "gossip restarts inside the tunnels",
			"gossip restarts; firewalls between the nodes must accept this port for TCP and UDP")},
		{"gossip.profile", g.Profile, other, consequence.Either(g.Profile == "wan",
			"gossip restarts, and notices failed nodes later", "gossip restarts, and takes slow nodes for failed sooner")},
		{"gossip.encryption", consequence.Either(g.Encrypted, "required", "off"), topology, consequence.Either(g.Encrypted,
			"every node needs the gossip key", "whoever reaches the gossip port can join nodes that run with --unencrypted-gossip")},
		{"gossip.allowedCIDRs", consequence.ListText(g.AllowedCIDRs), topology, consequence.Either(len(g.AllowedCIDRs) > 0,
			"nodes accept gossip only from these addresses and those of Node documents",
			"nodes accept gossip from the addresses of Node documents, or without them from all")},
		{"gossip.nodeKeys", fmt.Sprint(c.NodeKeys), topology, consequence.Either(c.NodeKeys,
			"only a node itself can say what it has, and none claims a subnet",
			"whoever has the gossip key can speak for other nodes")},
		{"alerts.deniedFor", consequence.Either(c.Alerts.DeniedFor > 0, c.Alerts.DeniedFor.String(), unset), other,
			consequence.Either(c.Alerts.DeniedFor > 0, "a pod that policies keep denying for this long is a problem",
				"denials are no problem")},
		{"removalLimit", limit, other, "revisions that remove more documents, and more than five, are held back"},
		{"rollout", consequence.Either(c.Rollout.Probation, "on", "off"), other, consequence.Either(c.Rollout.Probation,
			"changes of the network go on probation",
			"later changes of the network are never rolled back")},
		{"rollout.protect", cmp.Or(strings.Join(c.Rollout.Protect, ", "), unset), other, consequence.Either(len(c.Rollout.Protect) > 0,
			"changes that cut a host off from these servers are stopped", "only the source of poplin sync is protected")},
	}
}

func metricsSettings(m schema.Metrics) []setting {
	return []setting{
		{"metrics.port", numberText(int(m.Port)), other, consequence.Either(m.Port > 0,
			"nodes serve their metrics and a list of all pods on this TCP port, unless they have --metrics-address",
			"only nodes with --metrics-address have a metrics port, and it lists no targets")},
		{"metrics.allowFrom", consequence.ListText(m.AllowFrom), other, consequence.Either(len(m.AllowFrom) > 0,
			"besides nodes and pods, these clients may use the metrics port, without authentication",
			"only nodes and pods may use the metrics port")},
	}
}

const unset = consequence.Unset

func numberText(n int) string { return consequence.Either(n == 0, unset, fmt.Sprint(n)) }

// zonesText returns spec.loadBalancerZones as text.
func zonesText(list []schema.ZonedRange) string {
	var parts []string
	for _, z := range list {
		parts = append(parts, fmt.Sprintf("%s in %s", z.Range, strings.Join(z.Zones, " and ")))
	}
	return cmp.Or(strings.Join(parts, ", "), "none")
}

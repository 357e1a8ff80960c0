package access

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

const dnsPort = 53

// ModeOf returns the mode of a node. c may be nil.
func ModeOf(c *schema.Config, node string) schema.FirewallMode {
	if c == nil {
		return schema.FirewallOff
	}
	return cmp.Or(ownSettings(c, node).Mode, c.Cluster.Firewall.Mode, schema.FirewallOff)
}

func ownSettings(c *schema.Config, node string) schema.Firewall {
	if n := c.Node(node); n != nil {
		return n.Firewall
	}
	return schema.Firewall{}
}

// AssumedHost stands for a host of which only the documents are known.
func AssumedHost(node string) hostfit.Access {
	return hostfit.Access{Node: node, SSHPorts: []uint16{22}, HasSSH: true}
}

// Compile returns the rules of a host, also if its mode is off. fallback is the confirmed revision while c is on
// probation, or nil. Its ports stay open, because peers and pods may still use them.
func Compile(c, fallback *schema.Config, h hostfit.Access) Ruleset {
	return newBuilder(c, fallback, h).finish(c, func([]schema.Ports) bool { return true })
}

// CompileByPort returns a function that returns the rules of a host with only the grants for one port. It keeps its results.
// A plan asks thousands of questions about each port, on each of its hosts, and most entries concern none of them.
func CompileByPort(c *schema.Config, h hostfit.Access) func(schema.Protocol, uint16) Ruleset {
	b := newBuilder(c, nil, h)
	known := map[schema.Ports]Ruleset{}

	return func(protocol schema.Protocol, port uint16) Ruleset {
		r, found := known[Port(protocol, port)]
		if !found {
			r = b.finish(c, func(ports []schema.Ports) bool { return len(ports) == 0 || hasPort(ports, protocol, port) })
			known[Port(protocol, port)] = r
		}
		return r
	}
}

// newBuilder collects all but the entries and the exceptions for SSH.
func newBuilder(c, fallback *schema.Config, h hostfit.Access) builder {
	common, own := c.Cluster.Firewall, ownSettings(c, h.Node)
	b := builder{host: h, restricted: slices.Concat(common.Restrict, own.Restrict)}

	b.Mode = ModeOf(c, h.Node)
	b.Inside = lists.AppendNew([]string{"lo", defaultBridge, schema.DockerNetworkBridge}, slices.Concat(h.Engines, h.Guests)...)
	b.Engines = h.Engines

	b.addServers()
	for _, revision := range []*schema.Config{c, fallback} {
		if revision != nil {
			b.addBridges(revision)
			b.addNodes(revision)
			b.addPods(revision)
			b.addCluster(revision)
			b.addFrontends(revision)
			b.addEndpoints(revision)
		}
	}

	b.Nodes = schema.Outermost(b.Nodes)
	b.finishPods(c)
	return b
}

// finish adds the entries and the exceptions for SSH. It returns the rules with the grants whose ports are wanted.
func (b builder) finish(c *schema.Config, isWanted func([]schema.Ports) bool) Ruleset {
	b.Grants = lists.Filter(b.Grants, func(g Grant) bool { return isWanted(g.Ports) })

	for _, entries := range [][]schema.FirewallEntry{c.Cluster.Firewall.Allow, ownSettings(c, b.host.Node).Allow} {
		for _, e := range entries {
			protocols := lists.Map(e.Protocols, func(p schema.Protocol) schema.Ports { return Port(p, 0) })
			if ports := append(slices.Clip(e.Ports), protocols...); isWanted(ports) {
				b.Grants = append(b.Grants, Grant{
					Reason: "allow", Place: e.Place, Kind: Entry, Ports: ports,
					Everybody: len(e.From) == 0 && !e.FromNodes, From: e.From, FromNodes: e.FromNodes, Links: e.Links,
				})
			}
		}
	}

	b.addSSHExceptions(c)
	return b.Ruleset
}

// builder collects a Ruleset.
type builder struct {
	Ruleset
	host       hostfit.Access
	restricted []schema.Ports
}

// open adds a grant with one port. The port 0 stands for none.
func (b *builder) open(g Grant, protocol schema.Protocol, port uint16) {
	if port != 0 {
		g.Ports = []schema.Ports{Port(protocol, port)}
		b.Grants = append(b.Grants, g)
	}
}

// openUnlessRestricted opens a port to everybody. A restricted one gets a grant for nobody, so that status still knows its user.
func (b *builder) openUnlessRestricted(g Grant, protocol schema.Protocol, port uint16) {
	g.Everybody = !hasPort(b.restricted, protocol, port)
	b.open(g, protocol, port)
}

func (b *builder) addServers() {
	for _, port := range b.host.SSHPorts {
		b.openUnlessRestricted(Grant{Reason: reasonSSH, Kind: Server, To: b.host.SSHAddresses}, schema.TCP, port)
	}
	for _, port := range lists.Without(b.host.SourcePorts, b.host.SSHPorts) {
		b.openUnlessRestricted(Grant{Reason: "the source of the documents", Kind: Server}, schema.TCP, port)
	}
}

// addBridges adds the bridges of pods. PodRules say who may route to them.
func (b *builder) addBridges(c *schema.Config) {
	var bridges []string
	if c.Cluster.DockerHas(c.Cluster.DockerBridge) {
		bridges = append(bridges, c.Cluster.DockerBridge)
	}
	for _, s := range c.Subnets {
		if s.Bridge != "" && (s.Node == "" || s.Node == b.host.Node) {
			bridges = append(bridges, s.Bridge)
		}
	}

	b.Engines = lists.Without(b.Engines, bridges)
	for _, bridge := range bridges {
		if !matchesLink(b.Inside, bridge) {
			b.Inside = append(b.Inside, bridge)
		}
	}
}

// addNodes adds the addresses of nodes and pods.
func (b *builder) addNodes(c *schema.Config) {
	b.Nodes = append(b.Nodes, c.Cluster.InnerRanges()...)
	for _, s := range c.Subnets {
		b.Nodes = append(b.Nodes, s.CIDRs...)
	}

	for _, n := range c.Nodes {
		for _, a := range b.addressesOf(c, n) {
			b.Nodes = append(b.Nodes, single(a))
		}
	}

	if len(c.Nodes) == 0 {
		for _, addresses := range b.host.Peers {
			for _, a := range addresses {
				b.Nodes = append(b.Nodes, single(a))
			}
		}
	}
}

// addressesOf returns the addresses from which a node sends outside the tunnels.
func (b *builder) addressesOf(c *schema.Config, n *schema.Node) []netip.Addr {
	if !c.Cluster.InnerGossip(n.Meta.Name.Name).IsValid() {
		all := slices.Concat(n.Addresses, []netip.Addr{n.Advertise.Addr()}, b.host.Peers[n.Meta.Name.Name])
		return lists.Filter(all, netip.Addr.IsValid)
	}

	// At another site, a private address belongs to a stranger. An advertised one may be that of a router with a whole LAN behind it.
	self := c.Node(b.host.Node)
	zone := n.Labels[schema.ZoneLabel]
	isSameSite := self != nil && zone != "" && zone == self.Labels[schema.ZoneLabel]

	return lists.Filter(n.Addresses, func(a netip.Addr) bool { return isSameSite || (n.Relay && !a.IsPrivate()) })
}

// addCluster opens the ports of the daemon.
func (b *builder) addCluster(c *schema.Config) {
	cluster := c.Cluster
	grant := func(reason string, from []netip.Prefix) Grant {
		return Grant{Reason: reason, Place: cluster.Place, Kind: Cluster, From: from, FromNodes: true}
	}
	member := func(reason string) Grant {
		g := grant(reason, cluster.Gossip.AllowedCIDRs)
		g.Everybody = len(c.Nodes) == 0 && len(g.From) == 0 // gossip then admits every host that has its key
		return g
	}

	gossipPorts := []uint16{cluster.Gossip.Port}
	if self := c.Node(b.host.Node); self != nil && !cluster.InnerGossip(b.host.Node).IsValid() {
		gossipPorts = lists.AppendNew(gossipPorts, self.Advertise.Port())
	}
	for _, port := range gossipPorts {
		b.open(member("gossip"), schema.TCP, port)
		b.open(member("gossip"), schema.UDP, port)
	}

	tunnels, wireGuard := slices.Clone(b.host.TunnelPorts), slices.Clone(b.host.WireGuardPorts)
	if cluster.Overlay.Backend != schema.BackendWireGuard {
		tunnels = lists.AppendNew(tunnels, cluster.Overlay.Port)
	}
	if cluster.Overlay.Backend == schema.BackendWireGuard || c.HasClients(b.host.Node) {
		wireGuard = lists.AppendNew(wireGuard, cluster.Overlay.WireGuardPort())
	}

	for _, port := range tunnels {
		b.open(member("the overlay"), schema.UDP, port)
	}
	b.open(grant("the sessions through relays", nil), schema.UDP, cluster.Overlay.RelayPort())
	for _, port := range wireGuard {
		b.open(Grant{Reason: "WireGuard", Place: cluster.Place, Kind: Cluster, Everybody: true}, schema.UDP, port)
	}

	isGateway := func(a netip.Addr) bool { return view.Owns(cluster.PodCIDRs, a) }
	if cluster.DNS.Enabled { // another program may have the port on other addresses
		dns := grant("the cluster's DNS", cluster.DNS.AllowFrom)
		dns.To = slices.Concat(cluster.DNS.Addresses, lists.Filter(b.host.Addresses, isGateway))
		b.open(dns, schema.TCP, dnsPort)
		b.open(dns, schema.UDP, dnsPort)
	}
	// Translated queries pass without a grant. This one tells `status ports` whom the server answers. Its list of addresses
	// is never empty, which would stand for all.
	if lan := cluster.LANDNS; lan.Zone != "" {
		dns := grant("the DNS server for the LAN", lan.AllowFrom)
		dns.To = slices.Concat(lan.Addresses, lists.Filter(b.host.Addresses, isGateway))
		b.open(dns, schema.TCP, schema.LANDNSPort)
		b.open(dns, schema.UDP, schema.LANDNSPort)
	}
	b.open(grant("the metrics", cluster.Metrics.AllowFrom), schema.TCP, cluster.Metrics.Port)
}

// addFrontends opens the ports that Services and the documents of pods have on the host. The published ports of
// containers are not among them, even where Poplin translates them.
func (b *builder) addFrontends(c *schema.Config) {
	for _, s := range c.Services {
		grant := func(what string, at schema.Place, to []netip.Addr) Grant {
			user := "service " + s.Meta.Name.String()
			return Grant{Reason: what + " of " + user, Place: at, Kind: Frontend, User: user, To: to}
		}

		for _, p := range s.Ports {
			b.openNodePort(s, grant("node port", p.Place, nil), p.Protocol, p.NodePort)
			if len(s.ExternalIPs) > 0 {
				b.openUnlessRestricted(grant("external IP", p.Place, s.ExternalIPs), p.Protocol, p.Port)
			}
			if len(s.LoadBalancerIPs) > 0 { // a host may have such an address, for example from keepalived
				g := grant("load balancer", p.Place, s.LoadBalancerIPs)
				g.Everybody = true
				b.open(g, p.Protocol, p.Port)
			}
		}

		b.openNodePort(s, grant("health check", s.Place, nil), schema.TCP, s.HealthCheckNodePort)
	}

	for _, pod := range c.PodsOn(b.host.Node) {
		if pod.Engine != "" {
			continue
		}

		for _, p := range pod.HostPorts {
			user := "pod " + pod.Meta.Name.String()
			g := Grant{Reason: ReasonHostPort + user, Place: pod.Place, Kind: Frontend, User: user}
			if p.HasAddress() {
				g.To = []netip.Addr{p.Address}
			}
			b.openUnlessRestricted(g, p.Protocol, p.Port)
		}
	}
}

// openNodePort opens a node port, unless it is a spare one.
func (b *builder) openNodePort(s *schema.Service, g Grant, protocol schema.Protocol, port uint16) {
	if s.IsSpareNodePort(protocol, port) {
		b.open(g, protocol, port)
		return
	}
	b.openUnlessRestricted(g, protocol, port)
}

// addEndpoints lets nodes and pods reach the endpoints of Services that are programs of the host.
func (b *builder) addEndpoints(c *schema.Config) {
	grant := func(service schema.Name, at schema.Place) Grant {
		return Grant{Reason: "endpoint of service " + service.String(), Place: at, Kind: Cluster, FromNodes: true}
	}

	for _, pod := range c.PodsOn(b.host.Node) {
		if !pod.HostNetwork {
			continue
		}

		for _, s := range selecting(c, pod) {
			for _, p := range s.Ports {
				b.open(grant(s.Meta.Name, p.Place), p.Protocol, targetPort(pod, p))
			}
		}
	}

	own := slices.Clone(b.host.Addresses)
	if self := c.Node(b.host.Node); self != nil {
		own = append(append(own, self.Addresses...), self.Advertise.Addr())
	}

	for _, s := range c.Slices {
		if !slices.ContainsFunc(s.Endpoints, func(e schema.SliceEndpoint) bool { return slices.Contains(own, e.Address) }) {
			continue
		}

		g := grant(schema.Name{Namespace: s.Namespace, Name: s.Service}, s.Place)
		for _, p := range s.Ports {
			b.open(g, p.Protocol, p.Port)
		}
		b.open(g, schema.TCP, extraProbePort(s))
	}
}

// selecting returns the Services that select a pod.
func selecting(c *schema.Config, pod *schema.Pod) []*schema.Service {
	return lists.Filter(c.Services, func(s *schema.Service) bool {
		return s.Namespace == pod.Namespace && len(s.Selector) > 0 && pod.HasLabels(s.Selector)
	})
}

// extraProbePort returns the port at which other nodes probe the endpoints of a slice. It is 0 if there is no probe, or
// if the slice lists that port.
func extraProbePort(s *schema.EndpointSlice) uint16 {
	var port uint16
	switch {
	case s.Probe == nil:
	case s.Probe.TCP != nil:
		port = s.Probe.TCP.Port
	case s.Probe.HTTP != nil:
		port = s.Probe.HTTP.Port
	}

	if slices.ContainsFunc(s.Ports, func(p schema.SlicePort) bool { return p.Protocol == schema.TCP && p.Port == port }) {
		return 0
	}
	return port
}

// targetPort returns the port of a pod to which a port of a Service leads, or 0.
func targetPort(pod *schema.Pod, p schema.ServicePort) uint16 {
	isNamed := func(c schema.ContainerPort) bool { return c.Name == p.Target.Name && c.Protocol == p.Protocol }
	return cmp.Or(p.Target.Number, lists.First(pod.Ports, isNamed).Port)
}

package access

import (
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// Tunnels has the links by which other nodes, their pods and WireGuard clients arrive. Their senders reach pods and
// containers. For a port of the host they need a grant, like the senders on any other link.
var Tunnels = []string{"poplin0", "poplin-wg", "poplin-relay", "poplin.*", "pop.*"}

const (
	// defaultBridge has the pods of the subnets that name no bridge.
	defaultBridge = "poplin-br0"
	// ClusterBridge is the Bridge of a packet for a pod or a cluster IP, whichever link leads there.
	ClusterBridge = "poplin"

	sshPort = 22
)

// PodRules say who reaches pods, and keep pods away from a restricted SSH.
// The state directory has them as JSON, so a change of the fields needs a new version there.
type PodRules struct {
	// Links has the bridges of pods and containers. They are inside, but need a grant for a restricted SSH.
	Links []string `json:"links,omitempty"`

	// Ranges has the addresses of pods, and cluster IPs. Clients reach them without an entry. So do all senders on the link
	// Underlay, as far as the firewall is concerned: that link is always guarded.
	Ranges   []netip.Prefix `json:"ranges,omitempty"`
	Clients  []netip.Prefix `json:"clients,omitempty"`
	Underlay string         `json:"underlay,omitempty"`

	// Peers has the addresses of the other hosts in their subnets, and PeerSSH the ports of SSH that some host restricts.
	// An engine masquerades its containers, so a peer would take them for this host. This host has to stop them.
	Peers   []netip.Addr `json:"peers,omitempty"`
	PeerSSH []uint16     `json:"peerSSH,omitempty"`
}

// Contains reports whether an address is in the ranges of pods or of cluster IPs.
func (p PodRules) Contains(a netip.Addr) bool { return view.Owns(p.Ranges, a) }

// Reach says at which destinations a Grant opens its ports. Each value includes those before it.
type Reach int

// The values of Reach.
const (
	ReachesHost       Reach = iota
	ReachesContainers       // those on Ruleset.Engines, by their own addresses
	ReachesPods             // and cluster IPs
)

// Reach returns how far a grant reaches. An entry that opens a web server to everybody is not meant for the port 80 of each pod.
func (g Grant) Reach() Reach {
	switch {
	case g.Kind != Entry:
		return ReachesHost
	case g.Everybody && len(g.Links) == 0:
		return ReachesContainers
	}
	return ReachesPods
}

// Reaching returns the rules with only the grants that reach some destinations.
func (r Ruleset) Reaching(needed Reach) Ruleset {
	r.Grants = lists.Filter(r.Grants, func(g Grant) bool { return g.Reach() >= needed })
	return r
}

// checkPod returns the verdict on a packet for a pod, a cluster IP, or another host at its address in a subnet.
func (r Ruleset) checkPod(p Packet) Verdict {
	to := p.Destination
	isPeerSSH := p.Protocol == schema.TCP && slices.Contains(r.Pods.PeerSSH, to.Port()) && slices.Contains(r.Pods.Peers, to.Addr())
	isInside := matchesLink(r.Inside, p.Link) || matchesLink(Tunnels, p.Link)
	isGuarded := p.Link != "" && p.Link == r.Pods.Underlay

	switch {
	case isPeerSSH && slices.Contains(r.Engines, p.Link):
	case isInside || isGuarded || view.Owns(r.Pods.Clients, p.Source.Addr()):
		return Verdict{Passes: true}
	}
	return r.checkGrants(p, ReachesPods)
}

// addPods adds the ranges of a revision, and the senders that it lets reach them.
func (b *builder) addPods(c *schema.Config) {
	b.Pods.Ranges = slices.Concat(b.Pods.Ranges, c.Cluster.PodCIDRs, c.Cluster.ServiceCIDRs)
	b.Pods.Clients = slices.Concat(b.Pods.Clients, c.Cluster.ClientCIDRs, c.Cluster.Masquerade.Exclude)

	for _, s := range c.Subnets {
		b.Pods.Ranges = append(b.Pods.Ranges, s.CIDRs...)
	}
}

// finishPods completes the rules for pods, once the nodes and the bridges of all revisions are known.
func (b *builder) finishPods(c *schema.Config) {
	b.Pods.Links = lists.Without(b.Inside, append([]string{"lo"}, b.host.Guests...))
	b.Pods.Ranges = schema.Outermost(b.Pods.Ranges)
	b.Pods.Clients = schema.Outermost(slices.Concat(b.Pods.Clients, b.Nodes))
	b.Pods.Underlay = b.host.Underlay

	// The SSH ports of a peer are not known here. They are most likely the usual one, or those of this host.
	restricted := slices.Clone(c.Cluster.Firewall.Restrict)
	for _, n := range c.Nodes {
		if n.Meta.Name.Name != b.host.Node {
			restricted = append(restricted, n.Firewall.Restrict...)
		}
	}

	isRestricted := func(port uint16) bool { return hasPort(restricted, schema.TCP, port) }
	if ports := lists.Filter(lists.AppendNew([]uint16{sshPort}, b.host.SSHPorts...), isRestricted); len(ports) > 0 {
		b.Pods.PeerSSH = ports
		b.Pods.Peers = peerAddresses(c, b.host)
	}
}

// addSSHExceptions opens a restricted SSH to the other hosts, whose tunnel is the only way to a host behind NAT, and to the kept logins.
func (b *builder) addSSHExceptions(c *schema.Config) {
	for _, g := range b.RestrictedSSH() {
		peers := Grant{Reason: reasonPeerSSH, Kind: Cluster, Ports: g.Ports, To: g.To}
		peers.From = lists.Map(peerAddresses(c, b.host), single)
		peers.From = append(peers.From, lists.Without(c.Cluster.InnerRanges(), c.Cluster.PodCIDRs)...)

		kept := Grant{Reason: reasonKeptLogin, Kind: Cluster, Ports: g.Ports, To: g.To}
		kept.From = lists.Map(b.host.KeptLogins, func(c hostfit.Client) netip.Prefix { return single(c.Address) })

		b.Grants = append(b.Grants, lists.Filter([]Grant{peers, kept}, func(g Grant) bool { return !g.IsForNobody() })...)
	}
}

// peerAddresses returns the addresses that the other hosts have in their subnets, sorted: the gateways, and the network
// addresses of IPv4, from which a host sends through the tunnel. No pod has one of these.
func peerAddresses(c *schema.Config, h hostfit.Access) []netip.Addr {
	gateways := map[netip.Prefix]netip.Addr{}
	for _, p := range h.PeerSubnets {
		gateways[p] = p.Masked().Addr().Next()
	}

	for _, s := range c.Subnets {
		for i, p := range s.CIDRs {
			if _, isOwned := gateways[p]; isOwned || (s.Node != "" && s.Node != h.Node) {
				gateways[p] = s.Gateways[i]
			}
		}
	}

	var out []netip.Addr
	for p, gateway := range gateways {
		out = append(out, gateway)
		if gateway.Is4() {
			out = append(out, p.Masked().Addr())
		}
	}

	slices.SortFunc(out, netip.Addr.Compare)
	return slices.Compact(out)
}

func single(a netip.Addr) netip.Prefix { return netip.PrefixFrom(a, a.BitLen()) }

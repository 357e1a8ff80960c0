// Package access computes who may reach which port of a host. It is pure.
//
// The kernel's table, plans, `poplin explain packet` and the guards against a lock-out all use the same Ruleset.
package access

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/text"
)

// Ruleset is the firewall of one host. The state directory has it as JSON, so a change of its fields needs a new version there.
type Ruleset struct {
	Mode schema.FirewallMode `json:"mode"`
	// Inside has the links whose senders reach every port, except as Pods.Links says. A name may end with *.
	Inside []string `json:"inside,omitempty"`
	// Engines has the bridges whose containers are reached only through published ports.
	Engines []string `json:"engines,omitempty"`
	// Nodes has the addresses of nodes and pods.
	Nodes  []netip.Prefix `json:"nodes,omitempty"`
	Grants []Grant        `json:"grants,omitempty"`

	// Pods is saved in a file of its own. If it is zero, the rules treat pods as 0.5.0 did.
	Pods PodRules `json:"-"`
}

// Grant opens ports to some senders.
type Grant struct {
	// Reason names what needs the ports, such as "SSH".
	Reason string       `json:"reason"`
	Place  schema.Place `json:"place,omitzero"`
	Kind   Kind         `json:"kind"`
	// User names the Service or the pod of a Frontend.
	User string `json:"user,omitempty"`

	// Ports is empty for all ports and protocols. A protocol without ports has the port 0.
	Ports []schema.Ports `json:"ports,omitempty"`
	// To limits the grant to some destinations. Such a grant has one port.
	To []netip.Addr `json:"to,omitempty"`

	// Everybody, From and FromNodes select the source addresses. Links limits the incoming links, unless it is empty.
	Everybody bool           `json:"everybody,omitempty"`
	From      []netip.Prefix `json:"from,omitempty"`
	FromNodes bool           `json:"fromNodes,omitempty"`
	Links     []string       `json:"links,omitempty"`
}

// Kind says who has asked for a Grant.
type Kind string

// The kinds.
const (
	Entry    Kind = "entry"    // spec.firewall.allow
	Frontend Kind = "frontend" // a Service or a pod; Poplin translates the port or answers it, so it needs no listener
	Server   Kind = "server"   // SSH, or the source of the documents
	Cluster  Kind = "cluster"  // the nodes themselves
)

// The reasons of the grants for SSH.
const (
	reasonSSH       = "SSH"
	reasonPeerSSH   = "SSH between nodes"
	reasonKeptLogin = "SSH login from before the upgrade"
)

// ReasonHostPort begins the reason of a grant for the host port of a pod.
const ReasonHostPort = "host port of "

// Packet is the first packet of a connection.
type Packet struct {
	Link                string
	Protocol            schema.Protocol
	Source, Destination netip.AddrPort
	// Bridge is the link to which the host routes the packet without a translation. It is "" if the packet is for the host.
	Bridge string
}

// PacketOf returns the packet with which a client connects again.
func PacketOf(c hostfit.Client) Packet {
	from := netip.AddrPortFrom(c.Address, 0)
	return Packet{Link: c.Link, Protocol: c.Protocol, Source: from, Destination: netip.AddrPortFrom(c.To, c.Port)}
}

// RoutedPacketOf returns the packet with which a routed client connects again.
func RoutedPacketOf(c hostfit.RoutedClient) Packet {
	p := PacketOf(c.Client)
	p.Bridge = c.Bridge
	return p
}

// Verdict says what a Ruleset does with a packet in the mode enforce.
type Verdict struct {
	Passes bool
	// Rule describes what lets it pass. It is "" for packets that the firewall does not check.
	Rule string
}

// The protocols that always pass, from IANA's list.
const (
	ICMP   schema.Protocol = 1
	IGMP   schema.Protocol = 2
	ICMPv6 schema.Protocol = 58
)

// AlwaysOpen has the protocols that reach the host without an entry.
var AlwaysOpen = []schema.Protocol{ICMP, IGMP, ICMPv6}

// Only LoopbackLinks reach LoopbackRange, whatever the entries say. Docker before 28 translates a port that is published on
// 127.0.0.1 also for a neighbour who routes that address to the host. WSL sends its own packets through loopback0.
var (
	LoopbackRange = netip.MustParsePrefix("127.0.0.0/8")
	LoopbackLinks = []string{"lo", "loopback0"}
)

// Exemption describes UDP packets that always pass, because the host needs them to join its network.
type Exemption struct {
	Name string
	To   netip.Prefix
	// SourcePort is 0 for any.
	SourcePort, Port uint16
}

// Exemptions are the same on all hosts.
var Exemptions = []Exemption{
	{Name: "DHCP", To: netip.MustParsePrefix("0.0.0.0/0"), SourcePort: 67, Port: 68},
	{Name: "DHCPv6", To: netip.MustParsePrefix("fe80::/10"), Port: 546},
	{Name: "mDNS", To: netip.MustParsePrefix("224.0.0.251/32"), Port: 5353},
	{Name: "mDNS", To: netip.MustParsePrefix("ff02::fb/128"), Port: 5353},
}

func (e Exemption) matches(p Packet) bool {
	isFromPort := e.SourcePort == 0 || e.SourcePort == p.Source.Port()
	return p.Protocol == schema.UDP && p.Destination.Port() == e.Port && e.To.Contains(p.Destination.Addr()) && isFromPort
}

// IsOn reports whether the host has a table.
func (r Ruleset) IsOn() bool { return r.Mode == schema.FirewallAudit || r.Enforces() }

// Enforces reports whether the host drops packets.
func (r Ruleset) Enforces() bool { return r.Mode == schema.FirewallEnforce }

// Drops reports whether the host drops a packet.
func (r Ruleset) Drops(p Packet) bool { return r.Enforces() && !r.Check(p).Passes }

// Check returns the verdict on a packet.
func (r Ruleset) Check(p Packet) Verdict {
	switch {
	case p.Bridge == "":
		return r.checkHost(p)
	case r.Pods.Contains(p.Destination.Addr()):
		return r.checkPod(p)
	case !slices.Contains(r.Engines, p.Bridge):
		return Verdict{Passes: true}
	case matchesLink(r.Inside, p.Link) || matchesLink(Tunnels, p.Link):
		return passesByLink(p)
	}
	return r.checkGrants(p, ReachesContainers)
}

func passesByLink(p Packet) Verdict {
	return Verdict{Passes: true, Rule: "the link " + p.Link + " is inside the host or the cluster"}
}

// checkHost returns the verdict on a packet for a port of the host.
func (r Ruleset) checkHost(p Packet) Verdict {
	isFor := func(g Grant) bool { return g.Opens(p.Protocol, p.Destination) }

	switch {
	case LoopbackRange.Contains(p.Destination.Addr()):
		if !slices.Contains(LoopbackLinks, p.Link) {
			return Verdict{}
		}
		return passesByLink(p)
	case slices.Contains(r.Pods.Links, p.Link) && slices.ContainsFunc(r.RestrictedSSH(), isFor):
	case matchesLink(r.Inside, p.Link):
		return passesByLink(p)
	case slices.Contains(AlwaysOpen, p.Protocol):
		return Verdict{Passes: true, Rule: "ICMP always passes"}
	}

	for _, e := range Exemptions {
		if e.matches(p) {
			return Verdict{Passes: true, Rule: e.Name + " always passes"}
		}
	}
	return r.checkGrants(p, ReachesHost)
}

// checkGrants returns the verdict of the grants that reach at least as far as the destination of a packet.
func (r Ruleset) checkGrants(p Packet, needed Reach) Verdict {
	for _, g := range r.Grants {
		if g.Reach() >= needed && g.Opens(p.Protocol, p.Destination) && r.Admits(g, p) {
			return Verdict{Passes: true, Rule: g.String()}
		}
	}
	return Verdict{}
}

// RestrictedSSH returns the grants that mark the restricted ports of the SSH server.
func (r Ruleset) RestrictedSSH() []Grant {
	return lists.Filter(r.Grants, func(g Grant) bool { return g.Reason == reasonSSH && g.IsForNobody() })
}

// Restricts reports whether packets to a destination are checked like those for the host, even if the address is only routed to it.
func (r Ruleset) Restricts(protocol schema.Protocol, to netip.AddrPort) bool {
	return slices.ContainsFunc(r.Grants, func(g Grant) bool { return g.IsForNobody() && len(g.To) > 0 && g.Opens(protocol, to) })
}

// Admits reports whether a grant is for the sender of a packet.
func (r Ruleset) Admits(g Grant, p Packet) bool {
	contains := func(prefix netip.Prefix) bool { return prefix.Contains(p.Source.Addr()) }
	isSender := g.Everybody || slices.ContainsFunc(g.From, contains) || (g.FromNodes && slices.ContainsFunc(r.Nodes, contains))

	return isSender && (len(g.Links) == 0 || matchesLink(g.Links, p.Link))
}

// Senders returns the source addresses of a grant.
func (r Ruleset) Senders(g Grant) []netip.Prefix {
	switch {
	case g.Everybody:
		return []netip.Prefix{netip.PrefixFrom(netip.IPv4Unspecified(), 0), netip.PrefixFrom(netip.IPv6Unspecified(), 0)}
	case g.FromNodes:
		return slices.Concat(g.From, r.Nodes)
	}
	return g.From
}

// Opens reports whether a grant is for a port of the host. An unspecified address stands for any.
func (g Grant) Opens(protocol schema.Protocol, at netip.AddrPort) bool {
	isAddress := len(g.To) == 0 || at.Addr().IsUnspecified() || slices.Contains(g.To, at.Addr())
	return isAddress && (len(g.Ports) == 0 || hasPort(g.Ports, protocol, at.Port()))
}

// IsForNobody reports whether a grant only marks a restricted port.
func (g Grant) IsForNobody() bool { return !g.Everybody && !g.FromNodes && len(g.From) == 0 }

// String names the grant with its place in the documents.
func (g Grant) String() string {
	if g.Place.File == "" {
		return g.Reason
	}
	return fmt.Sprintf("%s (%s)", g.Reason, g.Place)
}

// maxNamedSenders is how many senders Who names.
const maxNamedSenders = 4

// Who describes the senders, such as "everybody" or "192.0.2.0/24, nodes on eth1".
func (g Grant) Who() string {
	names := lists.Map(g.From, SenderText)
	if g.FromNodes {
		names = append(names, "nodes")
	}
	if g.Everybody {
		names = []string{"everybody"}
	}
	if g.Reason == reasonPeerSSH {
		names = []string{"peers through the tunnel"}
	}

	who := strings.Join(text.Shorten(names, maxNamedSenders), ", ")
	if len(g.Links) > 0 {
		who += " on " + strings.Join(g.Links, ", ")
	}
	return who
}

// SenderText formats a range, and a single address without its length.
func SenderText(p netip.Prefix) string {
	if p.IsSingleIP() {
		return p.Addr().String()
	}
	return p.String()
}

// Quoted formats an address for a list in YAML.
func Quoted(a netip.Addr) string {
	if a.Is6() {
		return `"` + a.String() + `"`
	}
	return a.String()
}

// Port returns the range that has one port.
func Port(protocol schema.Protocol, number uint16) schema.Ports {
	return schema.Ports{Protocol: protocol, PortRange: schema.PortRange{First: number, Last: number}}
}

func hasPort(list []schema.Ports, protocol schema.Protocol, port uint16) bool {
	return slices.ContainsFunc(list, func(p schema.Ports) bool { return p.Protocol == protocol && p.Contains(port) })
}

func matchesLink(patterns []string, link string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		prefix, isPattern := strings.CutSuffix(pattern, "*")
		return link == pattern || (isPattern && strings.HasPrefix(link, prefix))
	})
}

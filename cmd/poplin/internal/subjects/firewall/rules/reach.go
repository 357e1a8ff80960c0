package rules

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/reach"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/access"
	"github.com/poplin-net/poplin/schema"
)

// FilterOf implements reach.Firewalls. It knows only the documents, so that all nodes agree: SSH has port 22, and the
// names of the host's links are not known.
func FilterOf(c *schema.Config, h reach.Host) reach.Filter {
	if access.ModeOf(c, h.Name) == schema.FirewallOff {
		return filter{}
	}

	host := access.AssumedHost(h.Name)
	host.Addresses = h.Addresses

	f := filter{rulesFor: access.CompileByPort(c, host), place: c.Cluster.Firewall.Place, hasNodes: len(c.Nodes) > 0}
	if own := c.Node(h.Name); own != nil && own.Firewall.Mode != "" {
		f.place = own.Firewall.Place
	}
	f.isMesh = c.Cluster.InnerGossip(h.Name).IsValid()
	return f
}

// filter is the firewall of a host as package reach asks it.
type filter struct {
	// rulesFor returns the rules for a port. It is nil if the firewall is off.
	rulesFor func(schema.Protocol, uint16) access.Ruleset
	// place is that of the mode.
	place            schema.Place
	hasNodes, isMesh bool
}

// linkNames has a name for each kind of link. That of an uplink matches no entry.
var linkNames = map[reach.Link]string{reach.Uplink: "/", reach.Tunnel: access.Tunnels[0], reach.PodBridge: schema.DockerNetworkBridge}

// IsOn implements reach.Filter.
func (f filter) IsOn() bool { return f.rulesFor != nil }

// Ranges implements reach.Filter.
func (f filter) Ranges(protocol schema.Protocol, port uint16) []netip.Prefix {
	rules := f.rulesFor(protocol, port)

	out := slices.Clone(rules.Nodes)
	for _, g := range rules.Grants {
		out = append(out, g.From...)
	}
	return out
}

// Check implements reach.Filter.
func (f filter) Check(a reach.Arrival) reach.Ruling {
	p := access.Packet{Link: linkNames[a.Link], Protocol: a.Protocol, Source: netip.AddrPortFrom(a.Source, 0), Destination: a.Destination}

	// A node learns the addresses of its peers by gossip. In a mesh, only their documents count.
	rules := f.rulesFor(a.Protocol, a.Destination.Port())
	if a.IsNode && !f.isMesh {
		rules.Nodes = []netip.Prefix{netip.PrefixFrom(a.Source, a.Source.BitLen())}
	}

	isSSH := func(g access.Grant) bool { return g.Opens(p.Protocol, p.Destination) }
	switch v := rules.Check(p); {
	case v.Passes && a.Link == reach.PodBridge:
		return reach.Ruling{Verdict: api.Passes}
	case v.Passes:
		return reach.Ruling{Verdict: api.Passes, Reason: "accepts it: " + v.Rule}
	case a.IsNode && a.Link == reach.Tunnel && slices.ContainsFunc(rules.RestrictedSSH(), isSSH):
		return reach.Ruling{Verdict: api.Passes, Reason: "accepts SSH between nodes"}
	case !rules.Enforces():
		return reach.Ruling{Verdict: api.Passes, Reason: fmt.Sprintf("only audits (%s), and would drop it with the mode enforce", f.place)}
	}

	for _, g := range rules.Grants {
		for _, link := range g.Links {
			if p.Link = strings.TrimSuffix(link, "*"); a.Link == reach.Uplink && g.Opens(p.Protocol, p.Destination) && rules.Admits(g, p) {
				return reach.Ruling{
					Verdict: api.Unknown, Reason: fmt.Sprintf("accepts it only on the link %s: %s", link, g),
					Remedy: "the documents do not say which clients use that link; to make it known, give the entry addresses in from",
				}
			}
		}
	}
	return reach.Ruling{Verdict: api.Fails, Reason: fmt.Sprintf("drops it (%s)", f.place), Remedy: f.remedy(a)}
}

// remedy returns the entry that admits the sender of a packet.
func (f filter) remedy(a reach.Arrival) string {
	field := "ports"
	if !a.Protocol.HasPorts() {
		field = "protocols"
	}

	from := access.Quoted(a.Source)
	if a.Link != reach.Uplink || a.IsNode && !f.hasNodes { // such an address can change
		from = "nodes"
	}

	port := access.Port(a.Protocol, a.Destination.Port())
	return fmt.Sprintf("to accept it, add {%s: [%s], from: [%s]} to spec.firewall.allow", field, port, from)
}

// Package hostfit compares what a revision takes on a host with what the host uses. It is pure;
// package hostfacts reads the host.
//
// It judges the parsed documents, which have every automatic number, and not the compiled state.
// A node has to decide before it claims a subnet in a new range, and `poplin init` has no node.
// A test shows that the two agree.
package hostfit

import (
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
)

// Facts describe a host without Poplin's own links and routes.
type Facts struct {
	Links     []Link       `json:"links,omitempty"`
	Routes    []Route      `json:"routes,omitempty"` // of all tables but local
	Rules     []Rule       `json:"rules,omitempty"`  // by priority within a family
	Resolvers []netip.Addr `json:"resolvers,omitempty"`
	Listeners []Listener   `json:"listeners,omitempty"`
	// Cards names the network cards, and the links that are based on one.
	Cards []string `json:"cards,omitempty"`
	// SpecialRules are the rules that also depend on the incoming link or on a mark.
	SpecialRules []Rule `json:"specialRules,omitempty"`
	// Blocked has new ports of Poplin that the host's firewall drops, or that another program has.
	Blocked []BlockedPort `json:"blocked,omitempty"`
	// Missing has the features that the kernel is known to lack.
	Missing []Feature `json:"missing,omitempty"`
	// Protected has the addresses of the servers that the host must keep reaching.
	Protected []Server `json:"protected,omitempty"`
	// Access is for the rules of subjects. It may be nil unless the revision enforces a firewall.
	Access *Access `json:"access,omitempty"`

	EphemeralPorts  schema.PortRange `json:"ephemeralPorts"`
	IgnoresPings    bool             `json:"ignoresPings,omitempty"`
	IPv6Disabled    bool             `json:"ipv6Disabled,omitempty"` // for all links
	NeighbourTables []NeighbourTable `json:"neighbourTables,omitempty"`
	// Running says that the host has Poplin's routes.
	Running bool `json:"running,omitempty"`
	// Booting says that the node held a revision back before the host booted, and that programs may not have their ports yet.
	Booting bool `json:"-"`
	// AcceptsFromVRFs says that UDP sockets outside of a VRF get packets from inside (udp_l3mdev_accept).
	AcceptsFromVRFs bool `json:"acceptsFromVRFs,omitempty"`
	// Managed has the addresses of the links that are Poplin's, or are named like them.
	Managed []netip.Addr `json:"managed,omitempty"`
	// UnderlayFromNode says that the daemon has no --underlay, so the Node's first address selects the link.
	UnderlayFromNode bool `json:"underlayFromNode,omitempty"`
	// Underlay has the addresses that the daemon uses for this node. It is empty before the first round.
	Underlay []netip.Addr `json:"underlay,omitempty"`
}

// Link is a network interface with addresses.
type Link struct {
	Name      string         `json:"name"`
	Addresses []netip.Prefix `json:"addresses"` // with the lengths of their networks
	Down      bool           `json:"down,omitempty"`
	NoCarrier bool           `json:"noCarrier,omitempty"`
	// NoForwarding says that IPv4 forwarding is off for this link, although it is on for the host.
	NoForwarding bool `json:"noForwarding,omitempty"`
	// VRF is the name of the VRF that the link is in, or "".
	VRF string `json:"vrf,omitempty"`
	// Local says that the link leads nowhere, like loopback and dummy links.
	Local bool `json:"local,omitempty"`
	// StrictReversePath says that rp_filter is strict.
	StrictReversePath bool `json:"strictReversePath,omitempty"`
}

// MainTable is the number of the routing table that has Poplin's routes.
const MainTable = 254

// Route is a route, or one path of a route with several.
type Route struct {
	Table       int          `json:"table"`
	Destination netip.Prefix `json:"destination"`
	Gateway     netip.Addr   `json:"gateway,omitzero"`
	Link        string       `json:"link,omitempty"`  // "" if the route discards packets
	Throw       bool         `json:"throw,omitempty"` // the lookup continues with the next rule
}

// Rule is a routing rule that applies to unmarked packets of any protocol (ip-rule(8)).
type Rule struct {
	Priority int          `json:"priority"`
	From     netip.Prefix `json:"from"`
	To       netip.Prefix `json:"to"`
	Table    int          `json:"table"`
	// MinLength is the shortest prefix of a route that counts: suppress_prefixlength plus one.
	MinLength int `json:"minLength,omitempty"`
	// Link and Mark are set in Facts.SpecialRules only: the incoming link, and the mark that packets need.
	Link string `json:"link,omitempty"`
	Mark uint32 `json:"mark,omitempty"`
}

// Listener is a socket that waits for connections or datagrams.
type Listener struct {
	Protocol schema.Protocol `json:"protocol"`
	Address  netip.AddrPort  `json:"address"`
	SSH      bool            `json:"ssh,omitempty"`
}

// BlockedPort is a port on which the host does not receive packets of other nodes, or of clients.
type BlockedPort struct {
	Port uint16 `json:"port"`
	// Role replaces Port if the node needs the packets because it gets another role.
	Role    Role           `json:"role,omitempty"`
	Problem record.Problem `json:"problem"`
	// ForClients says that only WireGuard clients need the packets. That holds no revision back.
	ForClients bool `json:"forClients,omitempty"`
}

// Role decides which packets of other nodes a host must accept.
type Role string

const (
	rolePlain Role = "plain" // in a cluster without a mesh
	roleMesh  Role = "mesh"
	roleRelay Role = "relay"
)

// RoleOf returns the role that documents give a node.
func RoleOf(c *schema.Config, node string) Role {
	switch {
	case slices.Contains(c.Relays(), node):
		return roleRelay
	case len(c.PathAddresses(node)) > 0:
		return roleMesh
	}
	return rolePlain
}

// NeighbourTable is the usage of the table that all network namespaces of a host share.
type NeighbourTable struct {
	Family  schema.Family `json:"family"`
	Entries int           `json:"entries"` // without permanent ones
	Max     int           `json:"max"`
}

// addresses returns the addresses of all links.
func (f Facts) addresses() []netip.Addr {
	var out []netip.Addr
	for _, l := range f.Links {
		for _, p := range l.Addresses {
			out = append(out, p.Addr())
		}
	}
	return out
}

package schema

import (
	"fmt"
	"net/netip"
)

// FirewallMode says what a host does with packets that its firewall does not allow.
type FirewallMode string

// The modes. A document that sets none has the mode "". In the Cluster, that has the effect of FirewallOff.
const (
	FirewallOff     FirewallMode = "off"
	FirewallAudit   FirewallMode = "audit" // their senders are recorded, and they pass
	FirewallEnforce FirewallMode = "enforce"
)

// Firewall is spec.firewall of the Cluster or of a Node. The mode of a Node wins, and its lists add to those of the Cluster.
type Firewall struct {
	Mode  FirewallMode
	Allow []FirewallEntry
	// Restrict has the ports that only Allow opens, although SSH or a document needs them.
	Restrict []Ports
	Place    Place
}

// FirewallEntry opens ports to the senders that match both its addresses and its links.
type FirewallEntry struct {
	// Ports is empty for all ports, and for protocols without ports.
	Ports []Ports
	// From is empty and FromNodes is false for all addresses. FromNodes adds those of nodes and pods.
	From      []netip.Prefix
	FromNodes bool
	// Links is empty for all links. A name that ends with * stands for all names that begin like it.
	Links []string
	Place Place
}

// Ports is a range of ports of one protocol.
type Ports struct {
	Protocol Protocol
	PortRange
}

// String formats the ports as a document has them, such as 22/tcp or 60000-61000/udp.
func (p Ports) String() string {
	if p.First == p.Last {
		return fmt.Sprintf("%d/%s", p.First, p.Protocol.NFT())
	}
	return fmt.Sprintf("%d-%d/%s", p.First, p.Last, p.Protocol.NFT())
}

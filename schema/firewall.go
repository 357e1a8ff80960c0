package schema

import (
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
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
	// Protocols has protocols without ports. If it is empty and Ports is too, the entry opens all ports and protocols.
	Ports     []Ports
	Protocols []Protocol
	// From is empty and FromNodes is false for all addresses. FromNodes adds those of nodes and pods.
	From      []netip.Prefix
	FromNodes bool
	// Links is empty for all links. A name that ends with * stands for all names that begin like it.
	Links []string
	Place Place
}

// Ports is a range of ports of one protocol. A protocol without ports has only the port 0.
type Ports struct {
	Protocol Protocol
	PortRange
}

// String formats the ports as a document has them, such as 22/tcp or 60000-61000/udp. For a protocol without ports, it is the name.
func (p Ports) String() string {
	switch {
	case !p.Protocol.HasPorts():
		return p.Protocol.Name()
	case p.First == p.Last:
		return fmt.Sprintf("%d/%s", p.First, p.Protocol.NFT())
	}
	return fmt.Sprintf("%d-%d/%s", p.First, p.Last, p.Protocol.NFT())
}

// IsSpareNodePort reports whether no client needs a node port of a LoadBalancer: its document does not ask for the port,
// and Poplin announces all its addresses, so that no other load balancer forwards to the port.
func (s *Service) IsSpareNodePort(protocol Protocol, port uint16) bool {
	isAnnounced := s.Type == LoadBalancer && len(s.PoolIPs) > 0 && len(s.PoolIPs) == len(s.LoadBalancerIPs)
	return isAnnounced && slices.Contains(s.Automatic, fmt.Sprintf("%d/%s", port, protocol))
}

// protocolNames has the protocols that an entry can name, with their numbers from IANA's list.
var protocolNames = map[Protocol]string{
	1: "icmp", 2: "igmp", 4: "ipip", TCP: "tcp", UDP: "udp", 41: "sit", 47: "gre", 50: "esp", 51: "ah", 58: "icmpv6",
	89: "ospf", 103: "pim", 112: "vrrp", 115: "l2tp", SCTP: "sctp",
}

// HasPorts reports whether the firewall tells the ports of a protocol apart.
func (p Protocol) HasPorts() bool { return p == TCP || p == UDP || p == SCTP }

// Name returns the name of a protocol in spec.firewall, or its number.
func (p Protocol) Name() string {
	if name, ok := protocolNames[p]; ok {
		return name
	}
	return strconv.Itoa(int(p))
}

// ParseProtocol reads the name of a protocol in any case, or its decimal number.
func ParseProtocol(s string) (Protocol, bool) {
	for p, name := range protocolNames {
		if strings.EqualFold(s, name) {
			return p, true
		}
	}

	n, err := strconv.ParseUint(s, 10, 8)
	return Protocol(n), err == nil && s[0] != '0'
}

package schema

import "net/netip"

// LANDNSPort is the port on which each node serves LANDNS, at its first gateways. Queries for port 53 of the
// server's addresses are translated to it. It is privileged, so that no user can take it while the daemon is down.
const LANDNSPort = 653

// LANDNS is spec.dns.lan of the Cluster: the DNS server to which the resolver of a LAN forwards a zone with the
// names of load balancers. The zero value means that there is none.
type LANDNS struct {
	Zone string // without a final dot
	// Addresses are load-balancer addresses, at most one of each family.
	Addresses []netip.Addr
	// AllowFrom are the clients in addition to the node and pods.
	AllowFrom []netip.Prefix
}

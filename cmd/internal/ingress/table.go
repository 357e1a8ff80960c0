// Package ingress has what the daemon and poplin-ingress tell each other. The daemon decides and sends a Table. The
// proxy serves it and sends a Report.
//
// During an upgrade the two programs are of different releases, and a proxy starts with the table that its predecessor
// has saved. So JSON keys keep their meaning. route.go says how a proxy treats a route with a key that it does not know.
package ingress

import "net/netip"

// The ports on which a proxy listens in its pod.
const (
	HTTPPort  = 80
	HTTPSPort = 443
	PeerPort  = 7443 // mutual TLS between the proxies of a class
)

// Table is all that one proxy needs. It must not be changed.
type Table struct {
	// Version changes with the content.
	Version string `json:"version"`
	Node    string `json:"node"`
	// Class is "" if the pod is not a proxy. The table then has no routes.
	Class string `json:"class"`
	// Netns is the inode of the pod's network namespace, or 0 if that is unknown. A proxy in another namespace must exit.
	Netns uint64 `json:"netns,omitempty"`

	Routes []Route `json:"routes,omitempty"`
	// Backends has the endpoints that take requests, by Route.Backend.
	Backends map[string][]Endpoint `json:"backends,omitempty"`
	// ExternalNames has the backends that Backends lacks.
	ExternalNames map[string]ExternalName `json:"externalNames,omitempty"`
	// Identities has a key for each backend that is behind a login or a password, in any class. The value names the headers that logins set.
	Identities map[string][]string `json:"identities,omitempty"`
	// Restricted has the backends to which a route of any class has a login or source ranges.
	Restricted map[string]bool `json:"restricted,omitempty"`
	// Passwords has the bcrypt hashes of the Secret documents that routes name: by NAMESPACE/NAME, then by user.
	Passwords map[string]map[string]string `json:"passwords,omitempty"`

	// TrustedProxies are the clients whose X-Forwarded-* headers are believed.
	TrustedProxies []netip.Prefix `json:"trustedProxies,omitempty"`
	ProxyProtocol  bool           `json:"proxyProtocol,omitempty"`
	// Hidden has the addresses that nodes put in place of a client's. They pass no source ranges, and are never trusted.
	Hidden    []netip.Addr `json:"hidden,omitempty"`
	AccessLog bool         `json:"accessLog,omitempty"`

	Certificates []Certificate `json:"certificates,omitempty"`
	ACME         ACME          `json:"acme,omitzero"`
	// Peers are the other proxies of the class, sorted by node.
	Peers []Peer `json:"peers,omitempty"`
}

// ExternalName is a backend whose addresses the proxy looks up.
type ExternalName struct {
	Name string `json:"name"` // a DNS name without a final dot, or an address
	Port uint16 `json:"port"`
}

// Endpoint gets requests in proportion to its weight.
type Endpoint struct {
	Address netip.AddrPort `json:"address"`
	Weight  int            `json:"weight"` // at least 1
}

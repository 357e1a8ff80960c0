package hostfit

import (
	"net/netip"

	"github.com/poplin-net/poplin/schema"
)

// Access says how a host is reached, as far as the documents do not. It passes between nodes, and is a part of `poplin state`.
type Access struct {
	Node      string       `json:"node"`
	Addresses []netip.Addr `json:"addresses,omitempty"`

	// SSHPorts are the TCP ports of the SSH server, or those that it had last. SSHAddresses is empty if it listens on all
	// addresses. HasSSH says that it listens now.
	SSHPorts     []uint16     `json:"sshPorts,omitempty"`
	SSHAddresses []netip.Addr `json:"sshAddresses,omitempty"`
	HasSSH       bool         `json:"hasSSH,omitempty"`

	// Engines are the bridges of Docker and podman, and Guests those of virtual machines and system containers.
	Engines []string `json:"engines,omitempty"`
	Guests  []string `json:"guests,omitempty"`

	Learned
	// PeerSubnets are the subnets of the other nodes, sorted.
	PeerSubnets []netip.Prefix `json:"peerSubnets,omitempty"`
	// KeptLogins are the containers that had logged in to a restricted SSH when the host was upgraded from 0.5.0.
	KeptLogins []Client `json:"keptLogins,omitempty"`

	// Logins are the SSH clients that are logged in, or have just been. Clients are all others that use a port.
	Logins  []Client `json:"logins,omitempty"`
	Clients []Client `json:"clients,omitempty"`
	// RoutedClients use a container, a pod or a cluster IP by its own address.
	RoutedClients []RoutedClient `json:"routedClients,omitempty"`
	// LoginsError says why Logins may be incomplete, or is "".
	LoginsError string `json:"loginsError,omitempty"`

	// LastLogin is the newest login, however old it is. It is read only while SSH is open to everybody.
	LastLogin Client `json:"lastLogin,omitzero"`
	// LastLoginError says why it is not known, or is "".
	LastLoginError string `json:"lastLoginError,omitempty"`
}

// Learned is the part of an Access that a daemon knows only some time after its start.
type Learned struct {
	// Underlay is the link to the other nodes.
	Underlay string `json:"underlay,omitempty"`
	// Peers has the addresses that the other nodes publish, by their names.
	Peers map[string][]netip.Addr `json:"peers,omitempty"`
	// TunnelPorts and WireGuardPorts are the UDP ports of the backends that peers may still use.
	TunnelPorts    []uint16 `json:"tunnelPorts,omitempty"`
	WireGuardPorts []uint16 `json:"wireGuardPorts,omitempty"`
	// SourcePorts are the TCP ports of this host from which nodes fetch the documents.
	SourcePorts []uint16 `json:"sourcePorts,omitempty"`
}

// Client is an address that uses a port of a host.
type Client struct {
	Address netip.Addr `json:"address"`
	// Link is that of the route to the client.
	Link     string          `json:"link,omitempty"`
	Protocol schema.Protocol `json:"protocol"`
	// Port is 0 for a login that has ended, because the log does not have it.
	Port uint16 `json:"port,omitempty"`
	// To is the address that the client has dialled, if that is known.
	To netip.Addr `json:"to,omitzero"`
}

// RoutedClient is a Client whose packets the host forwards.
type RoutedClient struct {
	Client
	// Bridge is the link that leads to the destination.
	Bridge string `json:"bridge"`
}

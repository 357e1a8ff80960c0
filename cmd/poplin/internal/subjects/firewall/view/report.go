package view

import (
	"net/netip"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/schema"
)

// ReportName is the name under which the daemon has Ports.
const ReportName = "ports"

// Ports says what is open on all nodes.
type Ports struct {
	APIVersion string `json:"apiVersion"`
	Kind       string `json:"kind"` // Ports
	// Nodes are sorted by name.
	Nodes []NodePorts `json:"nodes"`
	// Incomplete says what the report lacks, such as a node that has not answered.
	Incomplete []string `json:"incomplete,omitempty"`
}

// NodePorts says what is open on one node.
type NodePorts struct {
	Node string `json:"node"`
	// Mode is what the kernel does now. It is off while SwitchedOff, the path of a file on the host, overrides the documents.
	Mode        schema.FirewallMode `json:"mode"`
	SwitchedOff string              `json:"switchedOff,omitempty"`
	// Mismatch says why the kernel does not have the firewall of the newest documents, such as a revision that is held back.
	Mismatch string `json:"mismatch,omitempty"`
	// Inside has the links whose senders reach every port. Pods and containers need an entry for a restricted SSH.
	Inside []string `json:"inside,omitempty"`
	// RecordedSince is the time from which the denied clients are known: a day ago, or later after a boot.
	RecordedSince time.Time `json:"recordedSince,omitzero"`
	// Ports are sorted by number and protocol.
	Ports []Port `json:"ports"`
}

// Port is a port of a host on which a program listens, or that leads to a container or a Service.
type Port struct {
	// Port is 0 unless the protocol is tcp, udp or sctp.
	Port     uint16 `json:"port"`
	Protocol string `json:"protocol"`
	// Bridge is set if the host only routes the address: to a container on that bridge or, with "poplin", into the cluster.
	Bridge string `json:"bridge,omitempty"`
	// Addresses is empty if the port is on all addresses of the host.
	Addresses []netip.Addr `json:"addresses,omitempty"`
	// Program names a process, a container, a Service or a pod. Project is the compose project of a container.
	Program string `json:"program,omitempty"`
	Project string `json:"project,omitempty"`

	Access Access `json:"access"`
	// Rules say who may reach the port, and why. In the mode audit, others reach it too.
	Rules []Rule `json:"rules,omitempty"`
	// Denied has the clients that no rule allows, the latest first. In the mode audit, their packets have passed.
	Denied []Denial `json:"denied,omitempty"`
	// Sessions has the clients that no rule allows any more, and whose connection to SSH is still open.
	Sessions []netip.Addr `json:"sessions,omitempty"`
}

// Access sums the rules of a port up.
type Access string

// The values of Access.
const (
	Everybody  Access = "everybody"
	Some       Access = "some"
	Closed     Access = "closed"
	Local      Access = "local"      // it is only on loopback addresses
	Unfiltered Access = "unfiltered" // the mode is off; the verdict of another firewall is not known
)

// Rule is one reason why a port is open.
type Rule struct {
	// From describes the clients, such as "everybody" or "192.0.2.0/24, nodes".
	From string `json:"from"`
	// Reason is "allow", or names what needs the port.
	Reason string     `json:"reason"`
	Origin api.Origin `json:"origin,omitzero"`
	// AllPorts says that the rule opens every port of the host.
	AllPorts bool `json:"allPorts,omitempty"`
}

// Denial counts the packets of one client.
type Denial struct {
	Address netip.Addr `json:"address"`
	Link    string     `json:"link,omitempty"` // on which the packets arrived
	Packets uint64     `json:"packets"`
	Last    time.Time  `json:"last"`
}

// Client names the client. It adds the link if the address alone does not tell clients apart, as with a request for DHCP.
func (d Denial) Client() string {
	if d.Link != "" && (d.Address.IsUnspecified() || d.Address.IsLinkLocalUnicast()) {
		return d.Address.String() + " on " + d.Link
	}
	return d.Address.String()
}

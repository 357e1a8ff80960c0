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
	// Inside has the links whose senders reach every port.
	Inside []string `json:"inside,omitempty"`
	// Ports are sorted by number and protocol.
	Ports []Port `json:"ports"`
}

// Port is a port of a host on which a program listens, or that leads to a container or a Service.
type Port struct {
	Port     uint16 `json:"port"`
	Protocol string `json:"protocol"` // tcp, udp or sctp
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
	Packets uint64     `json:"packets"`
	Last    time.Time  `json:"last"`
}

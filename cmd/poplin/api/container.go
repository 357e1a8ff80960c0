package api

import "net/netip"

// Attachment is the request of a plugin to connect a container. It is the format of the socket: the daemon
// keeps it while the container runs, and lists it for the plugins.
type Attachment struct {
	// Namespace is that of the pod, and Inode that of the network namespace. The daemon
	// sets them.
	Namespace string `json:"namespace,omitempty"`
	Inode     uint64 `json:"inode,omitempty"`
	ID        string `json:"id"`
	Name      string `json:"name"`
	Engine    string `json:"engine"`
	// Network is the engine's name of the network.
	Network string            `json:"network,omitempty"`
	Netns   string            `json:"netns"` // path of its network namespace on the host
	Labels  map[string]string `json:"labels,omitempty"`
	// LabelsFollow says that LabelContainer will be called. Until then, the pod is not ready.
	LabelsFollow bool         `json:"labelsFollow,omitempty"`
	IPs          []netip.Addr `json:"ips,omitempty"` // empty: Poplin selects them
	// Ports are the ports of the node that lead to the container.
	Ports []PortMapping `json:"ports,omitempty"`
	// MAC is the address that the engine asked for, or "". The container gets the one that follows from its IP address.
	MAC string `json:"mac,omitempty"`
}

// PortMapping is a published port. Its keys are those of portMappings in CNI.
type PortMapping struct {
	HostIP        netip.Addr `json:"hostIP,omitzero"` // zero: all addresses that accept node ports
	HostPort      uint16     `json:"hostPort"`
	ContainerPort uint16     `json:"containerPort"`
	Protocol      string     `json:"protocol,omitempty"` // tcp, udp or sctp in any case; default: tcp
}

// ContainerNetwork is what a container gets.
type ContainerNetwork struct {
	MAC       string         `json:"mac"`
	Addresses []netip.Prefix `json:"addresses"`
	Gateways  []netip.Addr   `json:"gateways"` // one for each address
	MTU       int            `json:"mtu"`
	// ResolvConf is the text of the container's resolv.conf.
	ResolvConf string `json:"resolvConf"`
}

package api

import "net/netip"

// ServiceExplanation explains how one node implements a service.
type ServiceExplanation struct {
	APIVersion string            `json:"apiVersion"`
	Kind       string            `json:"kind"` // ServiceExplanation
	Node       string            `json:"node"`
	Revision   string            `json:"revision"`
	Namespace  string            `json:"namespace"`
	Name       string            `json:"name"`
	Origin     Origin            `json:"origin"`
	Type       string            `json:"type"`
	Selector   map[string]string `json:"selector,omitempty"` // empty if the endpoints come from EndpointSlices
	// Notes apply to the service as a whole.
	Notes []string `json:"notes,omitempty"`
	// Ports has an entry for each port and IP family.
	Ports []ExplainedPort `json:"ports"`
	// NotSelected are pods that match only part of the selector.
	NotSelected []ExplainedEndpoint `json:"notSelected,omitempty"`
	// Absent are containers that match the selector, but are no pods. A brief explanation omits them.
	Absent []AbsentContainer `json:"absent,omitempty"`
	// Elements are the service's objects in nftables.
	Elements []ExplainedElement `json:"elements"`
}

// AbsentContainer is a container that is stopped, in a crash loop, or on another network.
type AbsentContainer struct {
	Name   string `json:"name"`
	Node   string `json:"node"`
	Reason string `json:"reason"`
}

// ExplainedPort is a port of a service in one IP family.
type ExplainedPort struct {
	Name       string              `json:"name,omitempty"`
	Protocol   string              `json:"protocol,omitempty"`
	Port       uint16              `json:"port,omitempty"`
	TargetPort string              `json:"targetPort,omitempty"` // a number, or a name
	Family     string              `json:"family"`
	Origin     Origin              `json:"origin"`
	Frontends  []ExplainedFrontend `json:"frontends"`
	Endpoints  []ExplainedEndpoint `json:"endpoints"`
	// Slots is the number of slots for all endpoints, LocalSlots that for
	// endpoints on this node. They are 0 if no frontend uses them.
	Slots      int `json:"slots"`
	LocalSlots int `json:"localSlots,omitempty"`
}

// ExplainedFrontend is a frontend and the destination of its connections.
type ExplainedFrontend struct {
	Frontend
	// To is where connections go: all (endpoints), local (endpoints on this
	// node), refused, dropped.
	To string `json:"to"`
	// Outside is where connections go that come neither from pods nor from this
	// host, if that differs from To: local, dropped.
	Outside string `json:"outside,omitempty"`
	// Restricted says that only clients in Sources can connect.
	Restricted bool           `json:"restricted,omitempty"`
	Sources    []netip.Prefix `json:"sources,omitempty"`
	// HashSlots is the number of slots of the consistent hash over client
	// addresses, or 0 if endpoints are chosen at random.
	HashSlots int `json:"hashSlots,omitempty"`
	// Affinity is the session affinity timeout in seconds.
	Affinity int `json:"affinity,omitempty"`
}

// ExplainedEndpoint is a pod that the service selects, or an endpoint of an
// EndpointSlice.
type ExplainedEndpoint struct {
	Pod   string `json:"pod,omitempty"`   // NAMESPACE/NAME
	Slice string `json:"slice,omitempty"` // NAMESPACE/NAME
	Node  string `json:"node,omitempty"`
	// Address is missing if the pod has no address or does not have the port.
	Address string `json:"address,omitempty"` // 10.244.1.2:8080
	Origin  Origin `json:"origin"`
	// In is true if it takes connections. Slots and LocalSlots are its shares.
	In         bool   `json:"in"`
	Slots      int    `json:"slots"`
	LocalSlots int    `json:"localSlots,omitempty"`
	Reason     string `json:"reason"`
}

// ExplainedElement is an nftables object, formatted as in a plan.
type ExplainedElement struct {
	Text string `json:"text"`
	// InKernel says that the kernel has exactly this object.
	InKernel bool `json:"inKernel"`
}

// Environment lists the service environment variables of a namespace.
type Environment struct {
	APIVersion string     `json:"apiVersion"`
	Kind       string     `json:"kind"` // Environment
	Namespace  string     `json:"namespace"`
	Variables  []Variable `json:"variables"`
}

// Variable is an environment variable.
type Variable struct {
	Name  string `json:"name"`
	Value string `json:"value"`
}

package schema

import (
	"net/netip"
	"time"
)

// Service is a set of endpoints with a name and stable addresses.
type Service struct {
	Meta
	Type     ServiceType
	Headless bool
	// ClusterIPs are at most one per family, the preferred family first;
	// empty for a headless service.
	ClusterIPs []netip.Addr
	// Families are the families of the service, in order of preference, also
	// for a headless one.
	Families                 []Family
	Selector                 map[string]string // empty: EndpointSlices have the endpoints
	Ports                    []ServicePort
	PublishNotReadyAddresses bool
	// Affinity is how long after its last connection a client keeps its
	// endpoint, in whole seconds; 0: no session affinity.
	Affinity time.Duration
	// ConsistentHash selects endpoints by a hash of the client's address,
	// equally on every node (annotation poplin/load-balancing).
	ConsistentHash bool
	// ResetsConnections is the annotation poplin/open-connections: reset. Connections end when
	// their endpoint no longer belongs to the service.
	ResetsConnections bool
	// NamesContainers is the annotation poplin/dns-targets: names. SRV and PTR records of a
	// headless service lead to the names of containers, not to those made of their addresses.
	NamesContainers bool
	// TrafficDistribution is "" if no endpoints are preferred.
	TrafficDistribution TrafficDistribution
	// ExternalName is the DNS name to which type ExternalName refers, without a final dot.
	ExternalName string
	// InternalLocal is internalTrafficPolicy Local: cluster IPs use only
	// endpoints on the client's node.
	InternalLocal bool
	// ExternalLocal is externalTrafficPolicy Local: for external clients a node
	// uses only its own endpoints, and preserves the client's address.
	ExternalLocal bool
	ExternalIPs   []netip.Addr
	// LoadBalancerIPs are the load-balancer addresses; empty if pending.
	LoadBalancerIPs []netip.Addr
	// PoolIPs are the LoadBalancerIPs that poplin announces: those in the
	// Cluster's LoadBalancerCIDRs, unless the service has another
	// loadBalancerClass.
	PoolIPs []netip.Addr
	// SourceRanges are the clients that may use load-balancer addresses and
	// node ports; empty: all. No range is inside another one.
	SourceRanges []netip.Prefix
	// ClosedBy is an annotation that asks for a restriction which Poplin lacks, or "". SourceRanges then has only pods and nodes.
	ClosedBy string `json:",omitempty"`
	// HealthCheckNodePort is the port for health checks of external load
	// balancers; 0: none.
	HealthCheckNodePort uint16
	// Automatic lists the addresses and node ports, such as 30080/TCP, that the
	// document does not specify.
	Automatic []string
}

// ServiceType is the type of a Service.
type ServiceType string

// The types.
const (
	ClusterIP    ServiceType = "ClusterIP"
	NodePort     ServiceType = "NodePort"
	LoadBalancer ServiceType = "LoadBalancer"
	ExternalName ServiceType = "ExternalName" // a DNS alias
)

// TrafficDistribution is a preference for endpoints, if the traffic policy is
// Cluster.
type TrafficDistribution string

// The distributions; PreferClose is read as PreferSameZone.
const (
	PreferSameNode TrafficDistribution = "PreferSameNode"
	PreferSameZone TrafficDistribution = "PreferSameZone"
)

// ZoneLabel is the label with the zone of a Node.
const ZoneLabel = "topology.kubernetes.io/zone"

// LoadBalancerClass is the loadBalancerClass of poplin, which is also the
// default.
const LoadBalancerClass = "poplin/load-balancer"

// ServicePort is one port of a Service.
type ServicePort struct {
	Name     string // can be "" if there is only one port
	Protocol Protocol
	Port     uint16
	// Target is the endpoint's port.
	Target   PortRef
	NodePort uint16 // 0: none
	Place    Place
}

// PortRef refers to a port by number or by the name of a container port.
type PortRef struct {
	Number uint16 // 0 if there is a name
	Name   string
}

// EndpointSlice lists endpoints of a Service that selects no pods.
type EndpointSlice struct {
	Meta
	Service   string // name of the Service, in the same namespace
	Family    Family
	Weight    int // of each endpoint: the annotation poplin/weight; default: 1
	Ports     []SlicePort
	Endpoints []SliceEndpoint
	// ThroughNode is the annotation poplin/reach: through-node. Other nodes reach each endpoint through its NodeName.
	ThroughNode bool `json:",omitempty"`
	// Probe is the readinessProbe of each endpoint, or nil. It has TCP or HTTP, without a host.
	Probe *Probe `json:",omitempty"`
}

// SlicePort is a port of every endpoint of a slice.
type SlicePort struct {
	Name     string // of the service's port
	Protocol Protocol
	Port     uint16
}

// SliceEndpoint is one endpoint of a slice.
type SliceEndpoint struct {
	Address     netip.Addr
	Ready       bool
	Serving     bool
	Terminating bool
	NodeName    string
	Zone        string
	Hostname    string
	Place       Place
}

// MayServe reports whether the conditions let the endpoint take connections. Only such endpoints are probed.
func (e SliceEndpoint) MayServe() bool {
	return e.Ready && !e.Terminating || e.Serving && e.Terminating
}

package schema

import (
	"iter"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// Pod is a network namespace on a node, or with HostNetwork the node's own
// network.
type Pod struct {
	Meta
	// Engine is the container engine that runs the pod, or "" for a pod with a
	// document.
	Engine      string
	NodeName    string
	HostNetwork bool
	Hostname    string
	Subdomain   string
	DNSPolicy   DNSPolicy
	DNSConfig   DNSConfig
	Ports       []ContainerPort // of all containers, in order
	// HostPorts are the ports of the node that lead to the pod. It is empty with HostNetwork.
	HostPorts []HostPort
	// Probes are the readiness probes of all containers, in order. The pod is
	// ready when all of them succeed. Without probes it is ready when something
	// listens on all of its TCP ports.
	Probes []Probe
	// Sysctls are the settings below net; the keys have slashes
	// (net/core/somaxconn).
	Sysctls map[string]string
	// StaticIPs is the annotation poplin/ip, at most one per family.
	StaticIPs []netip.Addr
	// ClientKey is the annotation poplin/wireguard-key: the public key of a WireGuard client in base64, or "".
	ClientKey string
	// Subnet is the annotation poplin/subnet: the Subnet to take an address
	// from.
	Subnet string
	// Weight is the annotation poplin/weight; default: 1.
	Weight int
	// LabelsPending says that the engine has not reported the labels of a container yet, which
	// may also change its namespace. Policies treat it like an unknown address.
	LabelsPending bool
	// LabelsPartial says that a container of another node may have more labels than Labels.
	LabelsPartial bool
}

// OnDockerBridge reports whether Docker connects the pod, and not Poplin.
func (p *Pod) OnDockerBridge() bool { return p.Engine == Docker }

// ComparePods orders pods by namespace and name.
func ComparePods(a, b *Pod) int { return a.Name.Compare(b.Name) }

// SelectorText formats the selector of a Service as KEY=VALUE,KEY=VALUE.
func SelectorText(selector map[string]string) string {
	var pairs []string
	for _, key := range slices.Sorted(maps.Keys(selector)) {
		pairs = append(pairs, key+"="+selector[key])
	}
	return strings.Join(pairs, ",")
}

// NodeLabel is the key by which selectors name the node of a pod. Its value is the pod's NodeName,
// whatever the pod's own labels say.
const NodeLabel = "poplin/node"

// Label returns a label as selectors see it. Only a pod without a node, which stands for
// containers that are not known, takes NodeLabel from its Labels.
func (p *Pod) Label(key string) (value string, exists bool) {
	if key == NodeLabel && p.NodeName != "" {
		return p.NodeName, true
	}

	value, exists = p.Labels[key]
	return value, exists
}

// AllLabels yields all labels as selectors see them, in no particular order.
func (p *Pod) AllLabels() iter.Seq2[string, string] {
	return func(yield func(key, value string) bool) {
		hasNode := p.NodeName != ""
		if hasNode && !yield(NodeLabel, p.NodeName) {
			return
		}

		for key, value := range p.Labels {
			if (key != NodeLabel || !hasNode) && !yield(key, value) {
				return
			}
		}
	}
}

// HasLabels reports whether a selector matches the pod, whose node counts as the label NodeLabel.
func (p *Pod) HasLabels(selector map[string]string) bool {
	for key, value := range selector {
		if have, _ := p.Label(key); have != value {
			return false
		}
	}
	return true
}

// DNSPolicy selects the nameservers in a pod's resolv.conf.
type DNSPolicy string

// The policies.
const (
	DNSClusterFirst            DNSPolicy = "ClusterFirst"
	DNSClusterFirstWithHostNet DNSPolicy = "ClusterFirstWithHostNet"
	DNSDefault                 DNSPolicy = "Default"
	DNSNone                    DNSPolicy = "None"
)

// DNSConfig is added to a pod's resolv.conf.
type DNSConfig struct {
	Nameservers []netip.Addr
	Searches    []string
	Options     []DNSOption
}

// DNSOption is an option of resolv.conf(5). Value can be "".
type DNSOption struct{ Name, Value string }

// ContainerPort is a port on which a container listens.
type ContainerPort struct {
	Name     string
	Port     uint16
	Protocol Protocol
}

// Probe is a readinessProbe of Kubernetes. Exactly one of TCP, HTTP and Exec is
// set.
type Probe struct {
	TCP  *TCPProbe
	HTTP *HTTPProbe
	Exec []string // a command and its arguments; exit code 0 is success
	// GRPC makes a probe with TCP also call the health service of gRPC at that port.
	GRPC *GRPCProbe `json:",omitempty"`

	InitialDelay time.Duration // from the start of the pod to the first probe
	Period       time.Duration
	Timeout      time.Duration // of one probe
	// Consecutive successes and failures that change the state of the
	// container.
	SuccessThreshold, FailureThreshold int
}

// TCPProbe succeeds when the port accepts a connection.
type TCPProbe struct {
	Host netip.Addr // zero: the pod's first address
	Port uint16
}

// GRPCProbe fails if the server says that a service is not serving, or does not answer.
type GRPCProbe struct {
	Service string // "": the whole server
}

// HTTPProbe succeeds when a GET request returns a status from 200 to 399.
type HTTPProbe struct {
	Host    netip.Addr // zero: the pod's first address
	Port    uint16
	Path    string // starts with /; with a query, if there is one
	TLS     bool   // certificates are not verified
	Headers []Header
}

// Header is a header of an HTTP request. Host sets the request's host.
type Header struct{ Name, Value string }

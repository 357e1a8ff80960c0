package schema

import (
	"cmp"
	"net/netip"
	"slices"
	"time"
)

// Backend is how packets between the pods of two nodes are transported.
type Backend string

// The backends.
const (
	BackendUDP       Backend = "udp"
	BackendVXLAN     Backend = "vxlan"
	BackendHostGW    Backend = "host-gw"
	BackendWireGuard Backend = "wireguard"
	BackendNone      Backend = "none"
)

// Overlay configures the network between the pods of different nodes.
type Overlay struct {
	Backend         Backend
	Port            uint16 // 0 for backends without one
	VNI             uint32 // 0 for backends other than vxlan
	DirectRouting   bool
	MTU             int           // bytes, upper limit; 0: the underlay's MTU minus the backend's overhead
	UnderlayFamily  string        // auto, ipv4, ipv6
	ChecksumOffload string        // auto, on, off
	Keepalive       time.Duration // wireguard; 0: none
	// Mesh says that gossip runs inside the tunnels, and that relays connect nodes without a direct path.
	Mesh bool
	// ClientPort is 0 unless the document sets it; see WireGuardPort.
	ClientPort uint16
}

// DefaultPort returns the default UDP port of a backend: that of flannel, or
// the usual one of WireGuard. It is 0 for backends without a port.
func (b Backend) DefaultPort() uint16 {
	switch b {
	case BackendUDP:
		return 8285
	case BackendVXLAN:
		return 8472
	case BackendWireGuard:
		return 51820
	}
	return 0
}

// DefaultVNI is the default VXLAN network identifier, that of flannel.
const DefaultVNI = 1

// The container engines in RuntimePods. CNI stands for all that call CNI plugins.
const (
	Docker = "docker"
	Podman = "podman"
	CNI    = "cni"
)

// The bridges that Docker can use: that of its network poplin, which Poplin creates,
// and that of its default network.
const (
	DockerNetworkBridge = "poplin-docker"
	DockerDefaultBridge = "docker0"
)

// GuardedLinks selects the links of a node that are guarded against hosts outside the cluster.
type GuardedLinks string

// The values of GuardedLinks.
const (
	GuardUnderlay GuardedLinks = "underlay"
	GuardUplinks  GuardedLinks = "uplinks" // also network cards, and links with a default route
)

// Cluster has the settings of the cluster. A tree has exactly one.
type Cluster struct {
	Meta
	PodCIDRs     []netip.Prefix // in order of preference
	ServiceCIDRs []netip.Prefix // at most one per family; the first is the preferred family
	SubnetLength struct{ IPv4, IPv6 int }
	// SubnetRetention is how long an unreachable node keeps its claim if there
	// are no Node documents.
	SubnetRetention time.Duration
	Overlay         Overlay
	Masquerade      struct {
		Enabled bool
		Exclude []netip.Prefix
	}
	DNS struct {
		Enabled   bool
		Domain    string
		Addresses []netip.Addr
		Upstreams []netip.AddrPort // up to three; empty: those in the node's resolv.conf
		NDots     int              // of pods' resolv.conf
		AllowFrom []netip.Prefix   // clients in addition to the node and pods
	}
	LANDNS            LANDNS
	NodePortRange     PortRange
	NodePortAddresses struct {
		Primary bool // the node's underlay addresses
		All     bool // every local address but loopback
		CIDRs   []netip.Prefix
	}
	// LocalhostNodePorts enables node ports on the loopback addresses.
	LocalhostNodePorts bool
	// ExternalIPCIDRs are the ranges in which external addresses are allowed.
	ExternalIPCIDRs []netip.Prefix
	// ClientCIDRs are the hosts outside the cluster that may connect to pods and
	// cluster IPs.
	ClientCIDRs []netip.Prefix
	// GuardedLinks is "" if the document does not set it; use GuardsUplinks.
	GuardedLinks GuardedLinks
	// RuntimePods are the container engines whose containers can be pods.
	RuntimePods []string
	// DockerBridge is the bridge for which Docker gets a part of each node's subnet.
	DockerBridge string
	// MetadataAccess lets pods reach metadata services.
	MetadataAccess bool
	// NetworkPolicy is "" if the document does not set it; use Config.PolicyMode.
	NetworkPolicy PolicyMode
	// LoadBalancerCIDRs are the addresses for services of type LoadBalancer.
	LoadBalancerCIDRs []AddrRange
	// LoadBalancerRoutedCIDRs are those of them that routers send to the announcing node, as with BGP.
	LoadBalancerRoutedCIDRs []AddrRange `json:",omitempty"`
	// LoadBalancerZones bind such addresses to sites. The ranges do not overlap.
	LoadBalancerZones []ZonedRange `json:",omitempty"`
	Gossip            struct {
		Port         uint16
		Profile      string // lan, wan
		Encrypted    bool
		AllowedCIDRs []netip.Prefix
	}
	// NodeKeys is spec.gossip.nodeKeys: nodes prove the keys of their Node documents, and claim no subnets.
	NodeKeys     bool
	Metrics      Metrics
	RemovalLimit struct {
		Count   int // documents; used if Percent is 0
		Percent int // of the documents
	}
	// AllowRemoval is the annotation poplin/allow-removal, 0 if absent.
	AllowRemoval int
	Rollout      Rollout
	Ingress      IngressSettings
	Alerts       Alerts
	Firewall     Firewall `json:",omitzero"`
}

// Alerts switches on problems that not every cluster wants.
type Alerts struct {
	// DeniedFor is how long NetworkPolicy must keep denying a pod until that is a problem; 0: it never is.
	DeniedFor time.Duration
}

// Rollout says how nodes take over changes of the Cluster, Node and Subnet documents.
type Rollout struct {
	// Probation says that nodes test such a change, and undo it if it fails.
	Probation bool
	// Protect lists the HOST:PORT that every host must keep reaching by TCP.
	Protect []string
	// Force is the annotation poplin/force. A revision with a new value skips the probation.
	Force string
}

// Metrics says where nodes answer Prometheus.
type Metrics struct {
	Port      uint16         // TCP; 0: nodes open none
	AllowFrom []netip.Prefix // clients in addition to nodes and pods
}

// GuardsUplinks reports whether all uplinks are guarded, which is the default.
func (c *Cluster) GuardsUplinks() bool { return c.GuardedLinks != GuardUnderlay }

// ResolvesFor reports whether the resolv.conf of a pod names the cluster's DNS server. It must be the first one, because a
// resolver asks no further server about a name that the first one denies.
func (c *Cluster) ResolvesFor(p *Pod) bool {
	switch {
	case !c.DNS.Enabled:
		return false
	case p.DNSPolicy == DNSDefault || p.DNSPolicy == DNSNone:
		return slices.Contains(c.DNS.Addresses, cmp.Or(p.DNSConfig.Nameservers...))
	}
	return !p.HostNetwork || p.DNSPolicy == DNSClusterFirstWithHostNet
}

// DockerHas reports whether the bridge belongs to Docker.
func (c *Cluster) DockerHas(bridge string) bool {
	return slices.Contains(c.RuntimePods, Docker) && bridge == c.DockerBridge
}

// Node is a node of the cluster.
type Node struct {
	Meta
	Addresses []netip.Addr   // underlay, one per family, in order of preference; optional in a mesh
	Advertise netip.AddrPort // has no address if Addresses is empty and the document sets none
	MTU       int            // of the underlay in bytes; 0: that of the interface
	Drain     bool
	// External nodes run no daemon. They are always considered alive, and their
	// subnets are pinned.
	External bool
	VTEPMAC  [6]byte // of an external node's VXLAN device; zero if not specified
	// PublicKey is the WireGuard key in base64; "": the one that the node
	// announces.
	PublicKey string
	// Relay says that all nodes of a mesh reach this one, and each other through it.
	Relay bool
	// AdvertiseName and AdvertisePort are the DNS name and the UDP port in advertise. They are set only in a mesh, where
	// they lead to the node's WireGuard device. With a name, Advertise has its default.
	AdvertiseName string `json:",omitempty"`
	AdvertisePort uint16 `json:",omitempty"`

	Firewall Firewall `json:",omitzero"`
}

// Subnet is a range of pod addresses that is pinned to a node, or that any node
// can claim.
type Subnet struct {
	Meta
	CIDRs      []netip.Prefix // one or two, one per family
	Node       string         // "": any node can claim it
	Gateways   []netip.Addr   // one per CIDR, in the same order
	Reserved   []AddrRange
	Bridge     string
	MTU        int  // 0: that of the Cluster
	Masquerade bool // default: that of the Cluster
}

// Package record defines what a node publishes about itself, and the messages
// by which nodes exchange it. It is pure.
//
// A Record consists of a Head and the pods of the node. Only the node itself
// changes it; each change gets a new version. Changes are sent as deltas, directly
// and by gossip. A node that missed one requests the whole record:
//
//	Diff ──▶ Delta ───── gossip ─────▶ Set.Apply ──▶ Record
//	                                      │
//	         Records ◀──── Request ───────┘ a delta is missing
//
// Most names of JSON fields are short because a head and its envelope must fit
// into one UDP packet. Info is also part of the API.
//
// # New fields
//
// A later release may add fields anywhere in a head or a pod. Nodes store and relay
// the fields that they do not know. A record that may have lost some on its way is
// Partial, and is requested from its node again.
// The tombstones, entries and states in other messages must not get fields that need
// a relay: they are sent from the ledger, which keeps only what it knows.
package record

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/overlay/internal/unknown"
	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/schema/text"
)

// Record is what one node publishes about itself.
type Record struct {
	Head
	Pods []Pod `json:"pods,omitempty"` // sorted by namespace and name
	// Partial says that a relay may have dropped fields, or that Health is out of date; see Delta.NewHealth.
	Partial bool `json:"-"`
}

// Head is a record without its pods. It takes about 400 bytes when encoded.
type Head struct {
	ledger.Entry
	Info
	Gossip netip.AddrPort `json:"a"`           // where memberlist listens
	Keys   []string       `json:"y,omitempty"` // digests of the gossip keys, the one that encrypts first
	Ledger string         `json:"l,omitempty"` // digest of the ledger
	// Stopping is set by a daemon that is being stopped and whose data plane
	// works without it.
	Stopping ledger.Stamp `json:"z,omitempty"`
	// Unknown has the fields of a newer release.
	Unknown unknown.Fields `json:"-"`
}

// Info is what the daemon says about its node.
type Info struct {
	Underlay  []netip.Addr `json:"underlay,omitempty"` // in order of preference
	Backend   Backend      `json:"backend,omitzero"`
	PublicKey string       `json:"publicKey,omitempty"` // of the WireGuard device, in base64
	MTU       int          `json:"mtu,omitempty"`       // of packets from the node's pods, in bytes; 0: unknown
	Revision  string       `json:"revision,omitempty"`  // of the documents
	Digest    string       `json:"digest,omitempty"`    // of the revision
	Rejected  *Rejection   `json:"rejected,omitempty"`
	// HasHostPods says that the pods include those in the host's network. If one
	// of them is missing, it is not ready.
	HasHostPods bool `json:"hostPods,omitempty"`
	// Unapplied says why the changes of the revision are not all applied, or is "".
	Unapplied string `json:"unapplied,omitempty"`
	// Broken are the live nodes to which this one has lost the overlay; see ListBroken.
	Broken []string `json:"broken,omitempty"`
	// Pools says whether the node has a link to each pool of load-balancer addresses, by the pool's
	// first address. Nothing is known about a missing pool.
	Pools map[netip.Addr]bool `json:"pools,omitempty"`
	// Routers identifies the routers on those links, the node's own first. Nodes that share one are at one site. Only a mesh has it.
	Routers []string `json:"routers,omitempty"`
	// PoolAddresses are the node's own addresses on those links, if it has no router there. Only a mesh has it.
	PoolAddresses []netip.Addr `json:"poolAddresses,omitempty"`
	// Unserved has the load-balancer addresses that the node cannot serve; see ListUnserved.
	Unserved []netip.Prefix `json:"unserved,omitempty"`
	// Fault says why connections to the node's endpoints are likely to fail. They are the last choice then.
	Fault Fault `json:"fault,omitempty"`
	// Leaving says that the host is shutting down. Its endpoints still serve, but are the last choice.
	Leaving bool `json:"leaving,omitempty"`
	// Sources are the addresses with which the node may masquerade its pods. It publishes them only for the source ranges of routes.
	Sources []netip.Addr `json:"sources,omitempty"`
	// Forwards are the ports to the devices of EndpointSlices that the node has applied, both its own and those of others.
	Forwards ForwardSet `json:"forwards,omitempty"`
	// MetricsPort is the port that the node's own flag sets for its metrics. It is 0 if the node follows
	// the Cluster, and -1 if it serves none on its first underlay address.
	MetricsPort int `json:"metricsPort,omitempty"`

	// NodeKeys says that the node ignores messages without a seal of their sender.
	NodeKeys bool `json:"nodeKeys,omitempty"`
	// NextKey is the public key to which the node changes as soon as its Node document has it.
	NextKey string `json:"nextKey,omitempty"`
	// Members is a digest of a list of nodes and clients. The node has verified that its host admits nobody else.
	Members string `json:"members,omitempty"`
	// Seen has the public endpoints of nodes behind NAT, by their names. Only the relays of a mesh publish it.
	Seen map[string]netip.AddrPort `json:"seen,omitempty"`

	Rollout  Verdict  `json:"rollout,omitzero"`
	Delivery Delivery `json:"delivery,omitzero"`
	Deployer Deployer `json:"deployer,omitzero"`

	// Release is the version of the daemon; Version is that of the record. No desired state depends on it, or on Health.
	Release string `json:"release,omitempty"`
	Health  Health `json:"health,omitzero"`
}

// Fault is the code of a problem that keeps a node from serving. One of a later release counts as FaultFirewall.
type Fault string

// The faults. Only the first affects pods in the host's network, too.
const (
	FaultConntrack  Fault = "conntrack-full"
	FaultFirewall   Fault = "firewall-drops"
	FaultForwarding Fault = "forwarding-off"
)

// MaxPools limits the entries of Info.Pools.
const MaxPools = maxList

// allNodes stands in Info.Broken for most nodes of a large cluster.
const allNodes = "*"

// ListBroken returns Info.Broken for a node that has lost the overlay to some of its peers.
func ListBroken(broken []string, peers int) []string {
	if len(broken) > maxList && 2*len(broken) > peers {
		return []string{allNodes}
	}
	return broken[:min(len(broken), maxList)]
}

// maxUnserved limits the entries of Info.Unserved.
const maxUnserved = 32

// ListUnserved returns Info.Unserved, sorted. A node with too many entries leaves all addresses to others.
func ListUnserved(addresses []netip.Prefix) []netip.Prefix {
	out := slices.Compact(slices.SortedFunc(slices.Values(addresses), netip.Prefix.Compare))
	if len(out) > maxUnserved {
		return []netip.Prefix{netip.PrefixFrom(netip.IPv4Unspecified(), 0), netip.PrefixFrom(netip.IPv6Unspecified(), 0)}
	}
	return out
}

// Reaches reports whether the node's overlay leads to another live node, as far as it knows.
func (i Info) Reaches(node string) bool {
	return !slices.Contains(i.Broken, node) && !slices.Contains(i.Broken, allNodes)
}

// Backend is how other nodes send packets to a node's pods.
type Backend struct {
	Kind string `json:"kind"`           // udp, vxlan, host-gw, wireguard, none
	Port uint16 `json:"port,omitempty"` // 0: the kind's default, or it has no port
	// VNI and MAC belong to the VXLAN device. 0 stands for the default VNI, and for
	// the MAC address that is derived from the node's name.
	VNI uint32  `json:"vni,omitempty"`
	MAC [6]byte `json:"mac,omitzero"`
	// Direct says that nodes on the same link may send packets without the tunnel.
	Direct bool `json:"direct,omitempty"`
}

// String returns the kind, the port if there is one, and whether direct routing
// is on.
func (b Backend) String() string {
	text := b.Kind
	if b.Port != 0 {
		text += fmt.Sprintf(" port %d", b.Port)
	}
	if b.Direct {
		text += " with direct routing"
	}
	return text
}

// Rejection is a revision that a node did not accept, with its first error.
type Rejection struct {
	Revision string `json:"revision"`
	Error    string `json:"error"`
}

// Pod is a pod with its addresses, as the node that runs it announces it.
type Pod struct {
	Namespace string       `json:"s"`
	Name      string       `json:"n"`
	Addresses []netip.Addr `json:"a,omitempty"` // at most one per family; none: in the host's network
	Ready     bool         `json:"r,omitempty"`
	// Draining says that the pod serves, but is about to stop, and is the last choice. Such a pod is not Ready.
	Draining bool `json:"d,omitempty"`
	// Engine is the container engine that runs a pod without a document, and Labels
	// are those that Services and policies need.
	Engine string            `json:"e,omitempty"`
	Labels map[string]string `json:"l,omitempty"`
	// Digests stands for all its labels.
	Digests LabelDigests `json:"h,omitempty"`
	// ProxyKey is the fingerprint with which an HTTP proxy in the pod identifies itself to the others, while it runs.
	ProxyKey string `json:"k,omitempty"`
	// Unknown has the fields of a newer release.
	Unknown unknown.Fields `json:"-"`
}

// MaxProxyKey limits Pod.ProxyKey, in bytes.
const MaxProxyKey = 64

func (p Pod) key() string { return p.Namespace + "/" + p.Name }

// Equal reports whether two pods are the same in all fields.
func (p Pod) Equal(o Pod) bool {
	return p.Namespace == o.Namespace && p.Name == o.Name && p.Ready == o.Ready && slices.Equal(p.Addresses, o.Addresses) &&
		p.Engine == o.Engine && maps.Equal(p.Labels, o.Labels) && p.Digests == o.Digests && p.ProxyKey == o.ProxyKey &&
		p.Draining == o.Draining && p.Unknown == o.Unknown
}

// ComparePods orders pods by namespace and name.
func ComparePods(a, b Pod) int {
	return cmp.Or(cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Name, b.Name))
}

// Limits of what a node publishes, in bytes and in number.
const (
	maxRevision = 80
	maxRejected = 200
	maxUnderlay = 4
	maxPods     = 4096
)

// Normalize returns a copy of the info that is within the limits.
func (i Info) Normalize() Info {
	i.Underlay = slices.Clone(i.Underlay[:min(len(i.Underlay), maxUnderlay)])
	i.Revision, i.Digest = text.Truncate(i.Revision, maxRevision), text.Truncate(i.Digest, maxRevision)
	i.Pools = maps.Clone(i.Pools)
	i.Routers = slices.Clone(i.Routers[:min(len(i.Routers), maxList)])
	i.PoolAddresses = slices.Clone(i.PoolAddresses[:min(len(i.PoolAddresses), maxList)])
	i.Seen = limitSeen(i.Seen)
	i.Unserved = ListUnserved(i.Unserved)
	i.Sources = slices.Clone(i.Sources[:min(len(i.Sources), maxList)])
	i.Unapplied = text.Truncate(i.Unapplied, maxRejected)
	i.Broken = slices.Clone(i.Broken[:min(len(i.Broken), maxList)])
	i.Rollout = i.Rollout.normalize()
	i.Delivery = i.Delivery.normalize()
	i.Deployer = i.Deployer.normalize()
	i.Release = text.Truncate(i.Release, maxRevision)
	i.Health = i.Health.normalize()
	if i.Rejected != nil {
		i.Rejected = &Rejection{text.Truncate(i.Rejected.Revision, maxRevision), text.Truncate(i.Rejected.Error, maxRejected)}
	}
	return i
}

// NormalizePods returns a sorted copy of the pods, without those that another
// node would refuse.
func NormalizePods(pods []Pod) []Pod {
	out := make([]Pod, 0, len(pods))
	for _, p := range pods {
		p.Addresses = slices.Clone(p.Addresses)
		if p.Check() == nil {
			out = append(out, p)
		}
	}
	return sortPods(out)
}

// sortPods sorts the pods in place and removes duplicates and those above the
// limit.
func sortPods(pods []Pod) []Pod {
	slices.SortFunc(pods, ComparePods)
	pods = slices.CompactFunc(pods, func(a, b Pod) bool { return ComparePods(a, b) == 0 })
	return pods[:min(len(pods), maxPods)]
}

// EstimatedSize returns the approximate size of the encoded record in bytes.
func (r Record) EstimatedSize() int {
	size := MaxGossip + len(r.Unknown)
	for i := range r.Pods {
		size += 120 + len(r.Pods[i].Digests) + len(r.Pods[i].ProxyKey) + len(r.Pods[i].Unknown)
	}
	return size
}

// Package api defines the API on the daemon's unix socket: JSON documents over
// HTTP/1.1. Fields are only ever added.
package api

import (
	"net/netip"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/syncstate"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/discovery"
)

// APIVersion is the apiVersion of every document.
const APIVersion = "poplin/v1alpha1"

// Status is the state of one node.
type Status struct {
	APIVersion string    `json:"apiVersion"`
	Kind       string    `json:"kind"` // Status
	Node       string    `json:"node"`
	Cluster    string    `json:"cluster"`
	Version    string    `json:"version"`
	Started    time.Time `json:"started"`
	// InsecureFlags lists the daemon's flags that give more power to others, such
	// as --exec-probes.
	InsecureFlags []string `json:"insecureFlags,omitempty"`
	// PublicKey is the node's WireGuard key, if it has one. NextKey replaces it as soon as the Node document has that.
	PublicKey string `json:"publicKey,omitempty"`
	NextKey   string `json:"nextKey,omitempty"`
	// Ready says that a round is done, or that there are no documents yet.
	Ready bool `json:"ready"`
	// InSync says that the host matches the accepted revision, and that no firewall
	// drops its pods' connections.
	InSync bool `json:"inSync"`
	// Healthy says that the node is in sync and has no critical problem.
	Healthy bool `json:"healthy"`
	// AppliedDigest equals Digest once all that the revision changed is applied. Until then
	// Unapplied may say what is missing.
	AppliedDigest string `json:"appliedDigest,omitempty"`
	Unapplied     string `json:"unapplied,omitempty"`
	// Updating says that the kernel may not have all that this status shows yet.
	Updating bool `json:"updating,omitempty"`
	// Waiting says what the daemon waits for, or "".
	Waiting  string     `json:"waiting,omitempty"`
	Revision string     `json:"revision"`
	Digest   string     `json:"digest"`
	Accepted *time.Time `json:"accepted,omitempty"`
	Applied  *time.Time `json:"applied,omitempty"`
	Source   Source     `json:"source"`
	Rejected *Rejected  `json:"rejected"`
	HeldBack *HeldBack  `json:"heldBack"`
	Underlay Underlay   `json:"underlay"`
	Overlay  Overlay    `json:"overlay"`
	Subnets  []Subnet   `json:"subnets"`
	Claims   []Claim    `json:"claims"`
	Peers    []Peer     `json:"peers"`
	Pods     []Pod      `json:"pods"`
	Services int        `json:"services"`
	// Endpoints and EndpointsReady count the endpoints of all services.
	Endpoints      int            `json:"endpoints"`
	EndpointsReady int            `json:"endpointsReady"`
	ServiceList    []Service      `json:"serviceList"`
	DNS            *DNS           `json:"dns,omitempty"`
	Policies       *PolicySummary `json:"policies,omitempty"` // nil while they are off
	Drift          int            `json:"drift"`
	LastDrift      *Drift         `json:"lastDrift,omitempty"`
	LastApply      *Apply         `json:"lastApply"`
	Rounds         int            `json:"rounds"`
	Ignored        map[string]int `json:"ignored,omitempty"`
	// LedgerDigest is equal on nodes that know the same claims.
	LedgerDigest string `json:"ledgerDigest"`
	// Dropped counts dropped packets by place and reason. The daemon counts
	// "tunnel REASON" and "gossip REASON", the kernel "port N unknown-peer" and
	// "link NAME foreign-source".
	Dropped  map[string]int   `json:"dropped"`
	Problems []record.Problem `json:"problems"`

	// OnProbation says that the node may still undo Revision.
	OnProbation bool `json:"onProbation,omitempty"`
	// Rollout is missing if the Cluster has no spec.rollout, and Sync if `poplin sync` is not in use.
	Rollout *Rollout          `json:"rollout,omitempty"`
	Sync    *syncstate.Status `json:"sync,omitempty"`

	// PartlyIsolated are the pods that a policy isolates, but that also have a network on which policies do not apply.
	PartlyIsolated []string `json:"partlyIsolated,omitempty"`
	// Revocations are the recently removed nodes, clients and keys, the oldest first.
	Revocations []Revocation `json:"revocations,omitempty"`
	// Projects is missing if there are no compose projects.
	Projects *ProjectCounts `json:"projects,omitempty"`
}

// Revocation is a node, a client or a key that the documents no longer admit.
type Revocation struct {
	// Name is that of a node, or NAMESPACE/NAME of a client.
	Name      string `json:"name"`
	PublicKey string `json:"publicKey,omitempty"`
	// Replaced says that the name is in use with another key.
	Replaced bool      `json:"replaced,omitempty"`
	Time     time.Time `json:"time"`
	// Unconfirmed are the nodes that may still admit it.
	Unconfirmed []string `json:"unconfirmed,omitempty"`
}

// DNS is the status of the node's DNS server. Counters start with the daemon.
type DNS struct {
	// Enabled says that the documents enable DNS. Otherwise the rest is empty.
	Enabled bool   `json:"enabled"`
	Domain  string `json:"domain,omitempty"`
	discovery.Stats
	// LAN is the server of spec.dns.lan, which does not depend on Enabled.
	LAN *LANDNS `json:"lan,omitempty"`
}

// LANDNS is the state of the node's DNS server for the LAN.
type LANDNS struct {
	Zone      string      `json:"zone"`
	Names     int         `json:"names"`
	Announced []Announced `json:"announced,omitempty"`
	// Rcodes counts this node's responses by their code, and Refused the queries of clients that are not allowed.
	Rcodes  map[string]uint64 `json:"rcodes"`
	Refused uint64            `json:"refused"`
}

// Source is the state of the synced directory.
type Source struct {
	State   string `json:"state"` // ok, unstable, empty, missing, waiting
	Path    string `json:"path"`
	Target  string `json:"target,omitempty"` // target of the symlink at Path
	Problem string `json:"problem,omitempty"`
	Polling bool   `json:"polling,omitempty"`
	// Revision is what the directory has, whether the node follows it or not.
	Revision string `json:"revision,omitempty"`
}

// Underlay is this node's connection to the underlay network.
type Underlay struct {
	Link      string       `json:"link"`
	Addresses []netip.Addr `json:"addresses"`
	MTU       int          `json:"mtu"`
}

// Overlay describes the overlay network as seen from this node.
type Overlay struct {
	Backend string `json:"backend"`
	Port    uint16 `json:"port,omitempty"`
	MTU     int    `json:"mtu"`
	// VTEP is the MAC address of the node's VXLAN device.
	VTEP string `json:"vtep,omitempty"`
	// Former are previous backends that peers may still use until they learn of
	// the change.
	Former []string `json:"former,omitempty"`
	// Peers has the tunnel's counters for each peer.
	Peers []TunnelPeer `json:"peers,omitempty"`
}

// TunnelPeer counts the tunnel's packets to and from a peer.
type TunnelPeer struct {
	Node            string `json:"node"`
	SentPackets     uint64 `json:"sentPackets"`
	SentBytes       uint64 `json:"sentBytes"`
	ReceivedPackets uint64 `json:"receivedPackets"`
	ReceivedBytes   uint64 `json:"receivedBytes"`
}

// Subnet is a subnet of this node.
type Subnet struct {
	CIDRs  []netip.Prefix `json:"cidrs"`
	Class  string         `json:"class"` // pinned, claimed
	Origin string         `json:"origin,omitempty"`
	Bridge string         `json:"bridge"`
	Pods   int            `json:"pods"`
}

// Claim is this node's claim of a subnet.
type Claim struct {
	Subnet netip.Prefix `json:"subnet"`
	Class  string       `json:"class"` // proposed, confirmed, lost
	Epoch  uint64       `json:"epoch"`
}

// Peer is another node as this one sees it.
type Peer struct {
	Name      string            `json:"name"`
	State     string            `json:"state"` // alive, failed; unknown until gossip is joined
	Address   string            `json:"address"`
	Subnets   []netip.Prefix    `json:"subnets"`
	Backend   string            `json:"backend"`
	VTEP      string            `json:"vtep,omitempty"`
	MTU       int               `json:"mtu"`
	Revision  string            `json:"revision"`
	Digest    string            `json:"digest"`
	Rejected  *record.Rejection `json:"rejected"`
	Pods      int               `json:"pods"`
	PodsReady int               `json:"podsReady"`
	Seen      *time.Time        `json:"seen,omitempty"`
	TCPOnly   bool              `json:"tcpOnly,omitempty"`
	External  bool              `json:"external,omitempty"`
	Silent    bool              `json:"silent,omitempty"`  // alive, but no answer through the overlay
	PathMTU   int               `json:"pathMTU,omitempty"` // largest packet that reaches its pods
	// Unapplied says why the peer has not applied all that its revision changed, or is "".
	Unapplied string `json:"unapplied,omitempty"`

	Rollout  record.Verdict  `json:"rollout,omitzero"`
	Delivery record.Delivery `json:"delivery,omitzero"`

	// Health is missing while the peer's daemon does not answer, because it would be out of date.
	Version string        `json:"version,omitempty"`
	Health  record.Health `json:"health,omitzero"`
	// Stopped says that the peer is alive only for its pods: its daemon is stopped, or gossip does not reach it.
	Stopped bool `json:"stopped,omitempty"`
	// NeverJoined says that the peer is failed only because its host has never been heard of.
	NeverJoined bool `json:"neverJoined,omitempty"`
	// Broken are the live nodes to which the peer has lost the overlay, or "*" for most nodes.
	// It is missing for a failed peer, and may be out of date for a Stopped one.
	Broken []string `json:"broken,omitempty"`
	// Path is how this node reaches the peer. It is set only in a mesh.
	Path *Path `json:"path,omitempty"`
}

// Path is the way to a peer in a mesh.
type Path struct {
	Kind  string `json:"kind"` // direct, relayed, none
	Relay string `json:"relay,omitempty"`
	// Endpoint is where this node sends the packets: to the peer, or to the relay.
	Endpoint netip.AddrPort `json:"endpoint,omitzero"`
	// RoundTrip is that of the last ping, in seconds.
	RoundTrip float64 `json:"roundTrip,omitempty"`
	// Reason says why a relayed path is not direct.
	Reason string `json:"reason,omitempty"`
}

// String returns "direct", "through RELAY" or "none".
func (p Path) String() string {
	if p.Relay != "" {
		return "through " + p.Relay
	}
	return p.Kind
}

// Pod is a pod of this node.
type Pod struct {
	Namespace string       `json:"namespace"`
	Name      string       `json:"name"`
	Addresses []netip.Addr `json:"addresses"`
	Ready     bool         `json:"ready"`
	// Up says that the pod's network namespace and interface exist, so that
	// processes can be started in it.
	Up bool `json:"up,omitempty"`
	// Probed says that the pod has readiness probes.
	Probed bool `json:"probed,omitempty"`
	// Reason says why the pod is not ready.
	Reason      string `json:"reason,omitempty"`
	HostNetwork bool   `json:"hostNetwork,omitempty"`
	Netns       string `json:"netns,omitempty"`
	Origin      string `json:"origin"` // FILE:LINE, or ENGINE:CONTAINER
	// Client is set if the pod is a WireGuard client.
	Client *ClientSession `json:"client,omitempty"`
}

// ClientSession is the state of a WireGuard client. It is empty until the client connects to the node's present device.
type ClientSession struct {
	// LastHandshake is at most about two minutes ago while the client is connected.
	LastHandshake time.Time      `json:"lastHandshake,omitzero"`
	Endpoint      netip.AddrPort `json:"endpoint,omitzero"`
}

// Service is the status of a service.
type Service struct {
	Namespace  string       `json:"namespace"`
	Name       string       `json:"name"`
	Type       string       `json:"type"`
	ClusterIPs []netip.Addr `json:"clusterIPs"`
	// ExternalIPs are the load-balancer addresses and external IPs.
	ExternalIPs []netip.Addr `json:"externalIPs,omitempty"`
	Ports       []string     `json:"ports"` // 80/TCP, 80:30080/TCP
	// Endpoints counts all endpoints of the service, ready or not. An endpoint
	// with several ports or addresses counts once.
	Endpoints int `json:"endpoints"`
	// EndpointsReady counts the endpoints that take connections.
	EndpointsReady int `json:"endpointsReady"`
	// Announced says which nodes announce the load-balancer addresses.
	Announced []Announced `json:"announced,omitempty"`
	// Frontends are set only if counters were requested.
	Frontends []Frontend `json:"frontends,omitempty"`
}

// Frontend is an address and port on which a service answers.
type Frontend struct {
	Kind   string `json:"kind"`   // clusterIP, nodePort, loadBalancer, externalIP
	Family string `json:"family"` // IPv4, IPv6
	// Address is missing for node ports, which use this node's addresses.
	Address  netip.Addr `json:"address,omitzero"`
	Protocol string     `json:"protocol"` // TCP, UDP, SCTP
	Port     uint16     `json:"port"`
	PortName string     `json:"portName,omitempty"`
	// Endpoints and EndpointsReady are like those of Service.
	Endpoints      int `json:"endpoints"`
	EndpointsReady int `json:"endpointsReady"`
	// Counters are missing until the kernel has them.
	Counters *Counters `json:"counters,omitempty"`
}

// Counters count a frontend's traffic on this node since the frontend was
// created. They survive changes of endpoints and restarts of the daemon. Refused
// and dropped packets do not count.
type Counters struct {
	// Connections counts connections sent to an endpoint. UDP packets of one
	// conntrack entry count as one connection.
	Connections uint64 `json:"connections"`
	// Packets and Bytes count the IP packets of these connections in both
	// directions, including headers. A GRO or GSO packet counts once.
	Packets uint64 `json:"packets"`
	Bytes   uint64 `json:"bytes"`
}

// Announced is a load-balancer address and the node that announces it on the
// underlay network.
type Announced struct {
	Address netip.Addr `json:"address"`
	Node    string     `json:"node"` // "" if no node can announce it
}

// Drift is a managed object that another program changed.
type Drift struct {
	What string    `json:"what"`
	At   time.Time `json:"at"`
}

// Apply summarizes the last plan that was applied.
type Apply struct {
	At       time.Time `json:"at"`
	Revision string    `json:"revision"`
	Add      int       `json:"add"`
	Change   int       `json:"change"`
	Delete   int       `json:"delete"`
	Cause    string    `json:"cause"`
	Took     string    `json:"took"`
	// Reaction is the time from the snapshot of the documents until the plan was
	// applied. It is set only for the first plan of a new revision.
	Reaction string `json:"reaction,omitempty"`
	Error    string `json:"error,omitempty"`
}

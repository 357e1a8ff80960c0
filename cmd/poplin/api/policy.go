package api

import (
	"context"
	"time"

	"github.com/poplin-net/poplin/schema"
)

// PolicySummary is the state of NetworkPolicy on a node that audits or enforces it.
type PolicySummary struct {
	Mode     schema.PolicyMode `json:"mode"`
	Policies int               `json:"policies"`
	// IsolatedPods counts the pods of this node that a policy selects.
	IsolatedPods int `json:"isolatedPods"`
	// Dropped and Audited count denials since the daemon started. Audited packets have passed.
	Dropped DenialCounts `json:"dropped"`
	Audited DenialCounts `json:"audited"`
}

// DenialCounts counts denied packets that would open a connection, including retransmissions.
type DenialCounts struct {
	Ingress uint64 `json:"ingress"`
	Egress  uint64 `json:"egress"`
}

// Policies lists the policies of a node's revision, and the connections that they denied on the node.
type Policies struct {
	APIVersion string            `json:"apiVersion"`
	Kind       string            `json:"kind"` // Policies
	Node       string            `json:"node"`
	Mode       schema.PolicyMode `json:"mode"`
	Policies   []Policy          `json:"policies"`
	// Denials are those of the last day, the latest first.
	Denials []Denial `json:"denials"`
	// Incomplete has the reasons why denials may be missing.
	Incomplete []string `json:"incomplete,omitempty"`
	// Cluster is missing while policies are off.
	Cluster *ClusterDenials `json:"cluster,omitempty"`
}

// ClusterDenials has what NetworkPolicy denies on all nodes.
type ClusterDenials struct {
	// Nodes are those that have answered, including the one that has asked.
	Nodes []string `json:"nodes"`
	// Denials are those of the last day, the latest first.
	Denials []Denial `json:"denials"`
	// Open are the connections that the policies would deny if they were made again.
	Open []OpenConnection `json:"openConnections"`
	// Incomplete has the reasons why denials or connections may be missing, each with its nodes.
	Incomplete []string `json:"incomplete,omitempty"`
}

// OpenConnection sums up the open connections from one address to one port.
type OpenConnection struct {
	From     PacketEnd `json:"from"`
	To       PacketEnd `json:"to"`       // behind the Service, if any
	Protocol string    `json:"protocol"` // tcp, udp or sctp
	Port     uint16    `json:"port"`
	// Directions are those that deny it: egress of From, ingress of To, or both.
	Directions  []string `json:"directions"`
	Connections int      `json:"connections"`
}

// Policy is a NetworkPolicy, as it concerns one node.
type Policy struct {
	PolicyReference
	Directions []string `json:"directions"` // ingress, egress
	// Pods are the pods of this node that it isolates.
	Pods []string `json:"pods"`
}

// PolicyReference is a NetworkPolicy, and its place or that of one of its rules.
type PolicyReference struct {
	Namespace string `json:"namespace"`
	Name      string `json:"name"`
	Origin    Origin `json:"origin"`
}

// Denial sums up the denied connections from one address to one port.
type Denial struct {
	// From and To have the owners of the addresses at the time of the denial. To is behind the Service, if any.
	From      PacketEnd `json:"from"`
	To        PacketEnd `json:"to"`
	Protocol  string    `json:"protocol"` // tcp, udp, sctp, icmp, or a number
	Port      uint16    `json:"port,omitempty"`
	Direction string    `json:"direction"` // ingress of To, or egress of From
	Action    string    `json:"action"`    // dropped, audited, or unknown from before the daemon started
	// Packets counts those that would open a connection, including retransmissions.
	Packets uint64    `json:"packets"`
	Last    time.Time `json:"last"`
	// Node is the one that has denied them. It is set only in ClusterDenials.
	Node string `json:"node,omitempty"`
}

// PolicyCheck is what NetworkPolicy says about a packet at one end of its connection.
type PolicyCheck struct {
	Direction string    `json:"direction"` // egress of the sender, or ingress of the receiver
	End       PacketEnd `json:"end"`
	Verdict   string    `json:"verdict"` // allowed, denied, or audited: it would be denied
	Message   string    `json:"message"`
	// Policies has the rules that allow the packet, or else the policies that isolate the pod.
	Policies []PolicyReference `json:"policies,omitempty"`
	Remedy   string            `json:"remedy,omitempty"`
	// FromDocuments says that another node checks this end, whose kernel was not asked.
	FromDocuments bool `json:"fromDocuments,omitempty"`
}

// Policies returns the node's policies and its recent denials, and those of the cluster.
func (c *Client) Policies(ctx context.Context) (Policies, error) {
	return getSlow[Policies](ctx, c, "/v1/policies")
}

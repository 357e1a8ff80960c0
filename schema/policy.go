package schema

import (
	"net/netip"
	"slices"
)

// PolicyMode says what nodes do with NetworkPolicy documents.
type PolicyMode string

// The modes. Config.PolicyMode says which one is in effect.
const (
	PolicyOff     PolicyMode = "off"
	PolicyAudit   PolicyMode = "audit" // connections that the policies deny are recorded, and pass
	PolicyEnforce PolicyMode = "enforce"
)

// Active reports whether NetworkPolicy documents are read.
func (m PolicyMode) Active() bool { return m == PolicyAudit || m == PolicyEnforce }

// PolicyMode returns the mode in effect. The default is PolicyEnforce, unless ignoreKinds or an error leaves all policies unread.
func (c *Config) PolicyMode() PolicyMode {
	switch {
	case c.Cluster.NetworkPolicy != "":
		return c.Cluster.NetworkPolicy
	case len(c.Policies) == 0 && c.UnreadPolicies() > 0:
		return PolicyOff
	}
	return PolicyEnforce
}

// HasUnreadNamespaces reports whether the tree has Namespace documents that are not in Namespaces. By default, they are
// read only together with a policy.
func (c *Config) HasUnreadNamespaces() bool { return c.Ignored["Namespace"] > 0 }

// UnreadPolicies returns the number of NetworkPolicy documents that are not in Policies, for example because they are off.
func (c *Config) UnreadPolicies() int { return c.Ignored["NetworkPolicy.networking.k8s.io"] }

// NamespaceNameLabel is the label that every namespace has. Its value is the name.
const NamespaceNameLabel = "kubernetes.io/metadata.name"

// Namespace gives labels to a namespace. A namespace needs no document.
type Namespace struct{ Meta }

// NetworkPolicy is a NetworkPolicy of networking.k8s.io/v1.
type NetworkPolicy struct {
	Meta
	Pods            LabelSelector // in the policy's namespace
	Ingress, Egress PolicyRules
}

// PolicyRules is one direction of a NetworkPolicy.
type PolicyRules struct {
	// Isolates says that policyTypes has the direction, or that it does by default. Otherwise Rules is empty.
	Isolates bool
	Rules    []PolicyRule
}

// Restricts reports whether the direction denies some connection.
func (r PolicyRules) Restricts() bool {
	return r.Isolates && !slices.ContainsFunc(r.Rules, func(rule PolicyRule) bool { return len(rule.Peers)+len(rule.Ports) == 0 })
}

// PolicyRule allows connections with one of its peers on one of its ports.
type PolicyRule struct {
	Place Place
	Peers []PolicyPeer // empty: all
	Ports []PolicyPort // empty: all ports of all protocols
}

// PolicyPeer is an entry of the list from or to. It has either Block, or at least one of the selectors.
type PolicyPeer struct {
	Pods       *LabelSelector // nil: all pods
	Namespaces *LabelSelector // nil: the policy's namespace
	Block      *IPBlock
}

// IPBlock is a range of addresses with exceptions. All prefixes are masked.
type IPBlock struct {
	CIDR   netip.Prefix
	Except []netip.Prefix // inside CIDR
}

// Contains reports whether an address is in the range, and in none of the exceptions.
func (b *IPBlock) Contains(a netip.Addr) bool {
	return b.CIDR.Contains(a) && !slices.ContainsFunc(b.Except, func(p netip.Prefix) bool { return p.Contains(a) })
}

// PolicyPort is a range of ports, or the name of a port of the destination pod.
type PolicyPort struct {
	Protocol Protocol
	Name     string
	// Range is zero if there is a Name. It is 0 to 65535 if the document has only the protocol.
	Range PortRange
}

// LabelSelector matches if all its requirements do, so an empty one matches everything. An entry of
// matchLabels is a requirement with LabelIn.
type LabelSelector []LabelRequirement

// LabelRequirement is a condition on one label.
type LabelRequirement struct {
	Key      string
	Operator LabelOperator
	Values   []string // of LabelIn and LabelNotIn
}

// LabelOperator is the operator of a LabelRequirement.
type LabelOperator string

// The operators.
const (
	LabelIn           LabelOperator = "In"
	LabelNotIn        LabelOperator = "NotIn"
	LabelExists       LabelOperator = "Exists"
	LabelDoesNotExist LabelOperator = "DoesNotExist"
)

// UnknownValue stands for any value of a label, so it meets only LabelExists. No selector can name it.
const UnknownValue = "<unknown>"

// MatchesPod reports whether the selector matches a pod. A label that may be missing only from what
// the pod's node has published meets no requirement, not even NotIn or DoesNotExist.
func (s LabelSelector) MatchesPod(pod *Pod) bool {
	for _, requirement := range s {
		value, exists := pod.Label(requirement.Key)
		if !exists && pod.LabelsPartial || !requirement.Meets(value, exists) {
			return false
		}
	}
	return true
}

// Meets reports whether a label, or its absence, meets the requirement.
func (r LabelRequirement) Meets(value string, exists bool) bool {
	switch r.Operator {
	case LabelIn:
		return exists && slices.Contains(r.Values, value)
	case LabelNotIn:
		return !exists || value != UnknownValue && !slices.Contains(r.Values, value)
	case LabelExists:
		return exists
	}
	return !exists
}

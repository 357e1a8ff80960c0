package object

import "slices"

// PolicySets are the sets and maps of NetworkPolicy that exist for each direction. local is the address
// of this node's pod: the destination for ingress, the source for egress. Values are in Element.Number.
type PolicySets struct {
	// Subnets (intervals): the addresses that are checked. It is empty unless a policy isolates the direction.
	Subnets SetName
	// Open: local, for pods that may connect to everything.
	Open SetName
	// AnyPeer: local → the port list that all peers may use.
	AnyPeer SetName
	// AnyPod: local → the port list that all pods may use.
	AnyPod SetName
	// Pods: local . identity, in Slot → port list.
	Pods SetName
	// Blocks: local → block list.
	Blocks SetName
	// Denied: saddr . daddr . l4proto . dport of denied connections, with counters. The port is 0 for protocols
	// without ports. Rules add its elements; it has none in a plan.
	Denied SetName
	// Denials (with counters): the wildcard address. It counts the denied packets that would open a connection.
	Denials SetName
}

// The sets of the two directions.
var (
	IngressSets = policySets("ingress-")
	EgressSets  = policySets("egress-")
)

func policySets(direction SetName) PolicySets {
	return PolicySets{
		Subnets: direction + "subnets", Open: direction + "open", AnyPeer: direction + "any-peer", AnyPod: direction + "any-pod",
		Pods: direction + "pods", Blocks: direction + "blocks", Denied: direction + "denied", Denials: direction + "denials",
	}
}

// The sets and maps of NetworkPolicy that both directions share.
const (
	// SetIdentities: the address of a pod on any node → its identity.
	SetIdentities SetName = "policy-identities"
	// SetPolicyBlocks (intervals): block list, in Slot . the peer's address → port list.
	SetPolicyBlocks SetName = "policy-blocks"
	// SetPolicyPorts (intervals): port list, in Slot . l4proto . dport. Protocol 0 stands for all protocols.
	SetPolicyPorts SetName = "policy-ports"
	// SetEnforced (intervals): the addresses whose denied connections are dropped. It is empty in the mode audit.
	SetEnforced SetName = "policy-enforced"
)

// The methods of the base chains that check connections against policies. They exist only while a
// policy isolates a direction.
const (
	MethodPolicyForward Method = "policy-forward"
	MethodPolicyInput   Method = "policy-input"
)

// The methods of the base chains that keep a server from resuming a connection that its client may not
// open. They exist only while policies are enforced.
const (
	MethodIngressReplies Method = "ingress-replies"
	MethodEgressReplies  Method = "egress-replies"
	MethodHostReplies    Method = "host-replies" // as egress-replies, for the servers of this host
	MethodPinnedFlows    Method = "pinned-flows" // for the connections that those three cannot recognize
)

// IsPolicy reports whether the method is that of a base chain of policies.
func (m Method) IsPolicy() bool {
	return m == MethodPolicyForward || m == MethodPolicyInput ||
		m == MethodIngressReplies || m == MethodEgressReplies || m == MethodHostReplies || m == MethodPinnedFlows
}

var policySetNames = func() map[SetName]bool {
	names := map[SetName]bool{SetIdentities: true, SetPolicyBlocks: true, SetPolicyPorts: true, SetEnforced: true}
	for _, s := range []PolicySets{IngressSets, EgressSets} {
		for _, name := range []SetName{s.Subnets, s.Open, s.AnyPeer, s.AnyPod, s.Pods, s.Blocks, s.Denied, s.Denials} {
			names[name] = true
		}
	}
	return names
}()

// IsPolicy reports whether the set is one of those above.
func (s SetName) IsPolicy() bool { return policySetNames[s] }

// Grants reports whether the element serves policies. Operations on such objects are never withheld, because
// a part of them could leave a pod open or closed.
func (e Element) Grants() bool { return e.Set.IsPolicy() || slices.Contains(bypassSets, e.Set) }

// Grants is the same for a chain.
func (c Chain) Grants() bool { return c.Method.IsPolicy() || slices.Contains(bypassMethods, c.Method) }

package policy

import (
	"slices"

	"github.com/poplin-net/poplin/schema"
)

// Admits reports whether a rule of a policy matches a peer, on whichever port.
func (r *Rules) Admits(p *schema.NetworkPolicy, rule *schema.PolicyRule, peer End) bool {
	if peer.Pod != nil && (peer.Pod.HostNetwork || peer.Pod.LabelsPending) {
		peer.Pod = nil
	}

	matches := func(entry schema.PolicyPeer) bool { return r.matchesPeer(p.Namespace, entry, peer) }
	return len(rule.Peers) == 0 || slices.ContainsFunc(rule.Peers, matches)
}

// RulePorts returns the ports that a rule allows. destination is nil if it is no pod.
func RulePorts(rule *schema.PolicyRule, destination *schema.Pod) Ports {
	return portsOf(rule, destination)
}

package policy

import (
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// selectorKey is a label that a policy of a namespace requires of its pods. key is "" for the policies that require none.
type selectorKey struct{ namespace, key, value string }

// peerIndex has the peers of a rule: the ipBlocks without exceptions, sorted and disjoint, and all other peers.
type peerIndex struct {
	ranges []netip.Prefix
	others []schema.PolicyPeer
}

// maxScannedPeers is up to how many peers a rule gets no peerIndex.
const maxScannedPeers = 8

// index adds the policy at a position of r.policies to the indexes.
func (r *Rules) index(position int) {
	p := r.policies[position]

	required := lists.First(p.Pods, func(l schema.LabelRequirement) bool { return l.Operator == schema.LabelIn })
	if required.Key == "" {
		required.Values = []string{""}
	}
	for _, value := range required.Values {
		key := selectorKey{p.Namespace, required.Key, value}
		r.bySelector[key] = append(r.bySelector[key], position)
	}

	for _, d := range Directions() {
		for i := range d.Of(p).Rules {
			if rule := &d.Of(p).Rules[i]; len(rule.Peers) > maxScannedPeers {
				r.peers[rule] = newPeerIndex(rule.Peers)
			}
		}
	}
}

func newPeerIndex(peers []schema.PolicyPeer) (out peerIndex) {
	for _, p := range peers {
		if p.Block != nil && len(p.Block.Except) == 0 {
			out.ranges = append(out.ranges, p.Block.CIDR.Masked())
		} else {
			out.others = append(out.others, p)
		}
	}

	out.ranges = schema.Outermost(out.ranges)
	return out
}

// candidates returns the positions of the policies that may select a pod, sorted.
func (r *Rules) candidates(pod *schema.Pod) []int {
	out := slices.Clone(r.bySelector[selectorKey{namespace: pod.Namespace}])
	for key, value := range pod.AllLabels() {
		out = append(out, r.bySelector[selectorKey{pod.Namespace, key, value}]...)
	}

	slices.Sort(out)
	return slices.Compact(out)
}

// searchPeers reports whether one of the indexed ipBlocks of a rule has an address. It also returns the peers that it has not tried.
func (r *Rules) searchPeers(rule *schema.PolicyRule, a netip.Addr) (found bool, others []schema.PolicyPeer) {
	if len(rule.Peers) <= maxScannedPeers {
		return false, rule.Peers
	}

	index, isIndexed := r.peers[rule]
	if !isIndexed {
		return false, rule.Peers
	}

	i, found := slices.BinarySearchFunc(index.ranges, a, func(p netip.Prefix, a netip.Addr) int { return p.Addr().Compare(a) })
	return found || i > 0 && index.ranges[i-1].Contains(a), index.others
}

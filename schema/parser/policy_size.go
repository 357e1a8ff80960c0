package parser

import "github.com/poplin-net/poplin/schema"

// The limits of all policies of a tree together. Every node compares each policy with the pods, and
// keeps the result in the kernel.
const (
	maxPolicies       = 5_000
	maxPolicyPeers    = 20_000 // a rule without peers counts as one, which also limits the rules
	maxPolicyPorts    = 20_000
	maxPolicyRanges   = 5_000   // cidr and except
	maxSelectorValues = 100_000 // a requirement without values counts as one
)

// policySize is the size of some policies.
type policySize struct{ policies, peers, ports, ranges, values int }

func (s *policySize) add(p *schema.NetworkPolicy) {
	s.policies++
	s.addSelector(&p.Pods)

	for _, rules := range [][]schema.PolicyRule{p.Ingress.Rules, p.Egress.Rules} {
		for _, rule := range rules {
			s.peers += max(1, len(rule.Peers))
			s.ports += len(rule.Ports)

			for _, peer := range rule.Peers {
				s.addSelector(peer.Pods)
				s.addSelector(peer.Namespaces)
				if peer.Block != nil {
					s.ranges += 1 + len(peer.Block.Except)
				}
			}
		}
	}
}

func (s *policySize) addSelector(selector *schema.LabelSelector) {
	if selector == nil {
		return
	}

	for _, r := range *selector {
		s.values += max(1, len(r.Values))
	}
}

// exceeded returns the first limit that the size exceeds, and what it limits. The limit is 0 if there is none.
func (s *policySize) exceeded() (limit int, what string) {
	switch {
	case s.policies > maxPolicies:
		return maxPolicies, "NetworkPolicy documents"
	case s.peers > maxPolicyPeers:
		return maxPolicyPeers, "peers in the rules of all policies"
	case s.ports > maxPolicyPorts:
		return maxPolicyPorts, "ports in the rules of all policies"
	case s.ranges > maxPolicyRanges:
		return maxPolicyRanges, "ranges (cidr and except) in the ipBlocks of all policies"
	case s.values > maxSelectorValues:
		return maxSelectorValues, "label values in the selectors of all policies"
	}

	return 0, ""
}

// policySizeRule refuses the first policy, in the order of names, with which the tree exceeds a limit.
func (c *policyChecker) policySizeRule() {
	var size policySize

	for _, doc := range c.policies {
		size.add(doc.policy)

		if limit, what := size.exceeded(); limit > 0 {
			c.refuse(doc, "/metadata/name",
				"with this policy there are more than %d %s, which is the limit; combine or remove some", limit, what)
			return
		}
	}
}

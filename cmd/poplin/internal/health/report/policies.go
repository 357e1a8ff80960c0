package report

import (
	"fmt"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/policy"
	"github.com/poplin-net/poplin/schema"
)

// summarizePolicies returns nil unless the Cluster names an active mode, or has policies by default.
func summarizePolicies(snap round.Snapshot) *api.PolicySummary {
	if snap.Inputs.Revision == nil {
		return nil
	}

	c := snap.Inputs.Revision.Config
	if !c.Cluster.NetworkPolicy.Active() && len(c.Policies) == 0 {
		return nil
	}

	rules := policy.NewRules(c)
	out := &api.PolicySummary{Mode: c.PolicyMode(), Policies: len(c.Policies)}
	for _, pod := range c.PodsOn(snap.Inputs.Node) {
		if len(rules.Isolating(policy.Ingress, pod)) > 0 || len(rules.Isolating(policy.Egress, pod)) > 0 {
			out.IsolatedPods++
		}
	}
	return out
}

// hiddenClients reports services that replace the address of a client, although a policy of
// their endpoints tests it.
func hiddenClients(r *revision.Revision) []record.Problem {
	if r == nil || len(r.Config.Policies) == 0 {
		return nil
	}

	var out []record.Problem
	rules := policy.NewRules(r.Config)
	for _, s := range r.Config.Services {
		if s.ExternalLocal || s.Type != schema.NodePort && s.Type != schema.LoadBalancer && len(s.ExternalIPs) == 0 {
			continue
		}

		for _, pod := range round.SelectedPods(r.Config, s) {
			g, found := addressRule(rules, s, pod)
			if !found {
				continue
			}

			out = append(out, record.Problem{
				Code: "policy-client-hidden", Subject: "service " + s.Meta.Name.String(),
				What: fmt.Sprintf("NetworkPolicy %s (%s) tests the addresses of the clients of service %s, but sees a node's address "+
					"for those that arrive through another node", g.Policy.Meta.Name, g.Rule.Place, s.Meta.Name),
				Remedy: fmt.Sprintf("set externalTrafficPolicy: Local in the Service (%s)", s.Place),
			})
			break
		}
	}
	return out
}

// addressRule returns a rule with an ipBlock for a port of a service that a pod does not open to all addresses.
func addressRule(rules *policy.Rules, s *schema.Service, pod *schema.Pod) (policy.Grant, bool) {
	var open policy.Ports
	var limited []policy.Grant
	for _, p := range rules.Isolating(policy.Ingress, pod) {
		for i := range p.Ingress.Rules {
			rule := &p.Ingress.Rules[i]
			if admitsAll(rule, s.Families) {
				open = open.Union(policy.RulePorts(rule, pod))
			} else if slices.ContainsFunc(rule.Peers, func(p schema.PolicyPeer) bool { return limitsAddresses(p.Block) }) {
				limited = append(limited, policy.Grant{Policy: p, Rule: rule, Ports: policy.RulePorts(rule, pod)})
			}
		}
	}

	for _, port := range s.Ports {
		number := port.Target.Number
		for _, named := range pod.Ports {
			if named.Name != "" && named.Name == port.Target.Name && named.Protocol == port.Protocol {
				number = named.Port
			}
		}

		for _, g := range limited {
			if g.Ports.Contains(port.Protocol, number) && !open.Contains(port.Protocol, number) {
				return g, true
			}
		}
	}
	return policy.Grant{}, false
}

// limitsAddresses reports whether a block has only some addresses of its family. It may be nil.
func limitsAddresses(b *schema.IPBlock) bool {
	return b != nil && (b.CIDR.Bits() > 0 || len(b.Except) > 0)
}

// admitsAll reports whether a rule matches all addresses of some families.
func admitsAll(rule *schema.PolicyRule, families []schema.Family) bool {
	lacks := func(f schema.Family) bool {
		return !slices.ContainsFunc(rule.Peers, func(p schema.PolicyPeer) bool {
			return p.Block != nil && !limitsAddresses(p.Block) && schema.FamilyOf(p.Block.CIDR.Addr()) == f
		})
	}
	return len(rule.Peers) == 0 || !slices.ContainsFunc(families, lacks)
}

// PlannedProblems returns the problems that a node will report for the documents of a revision.
func PlannedProblems(r *revision.Revision) []record.Problem {
	return slices.Concat(unenforcedPolicies(r), unappliedDocuments(revision.State{Current: r}), hiddenClients(r))
}

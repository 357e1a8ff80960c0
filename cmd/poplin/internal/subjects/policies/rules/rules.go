// Package rules says what a revision changes for NetworkPolicy. It is pure.
package rules

import (
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/admission/changes"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/contract"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/policies/access"
	"github.com/poplin-net/poplin/schema"
)

// Rules are those of NetworkPolicy.
var Rules = contract.Rules{
	CountRemoved: countRemoved,
	Compare:      map[contract.Section]func(*contract.Comparison){contract.Workloads: compareAccess},
}

// countRemoved counts the removed policies and Namespaces. Turning policies off removes no document.
func countRemoved(before, after *schema.Config) int {
	if !after.PolicyMode().Active() {
		return 0
	}

	policies := changes.Removed(before.Policies, after.Policies, func(p *schema.NetworkPolicy) schema.Name { return p.Meta.Name })
	if after.HasUnreadNamespaces() {
		return len(policies)
	}

	namespaces := changes.Removed(before.Namespaces, after.Namespaces, func(n *schema.Namespace) schema.Name { return n.Meta.Name })
	return len(policies) + len(namespaces)
}

// compareAccess finds who gains or loses access because of NetworkPolicy.
func compareAccess(c *contract.Comparison) {
	before, after := c.Before.Config, c.After.Config

	if !after.PolicyMode().Active() {
		compareUnreadPolicies(c, before, after)
		if !before.PolicyMode().Active() {
			return
		}
	}

	first := access.Revision{Config: before, Addresses: c.Before.PodAddresses()}
	second := access.Revision{Config: after, Addresses: c.After.PodAddresses()}
	if c.HidesContainers {
		first.Config, second.Config = access.WithContainers(before, after)
	}

	found := access.Compare(first, second)
	for _, k := range changes.Between(before, after) {
		if k.Kind == "NetworkPolicy" {
			found = append(access.FindUnmatched(second.Config, slices.Concat(k.Added, k.Changed)), found...)
		}
	}

	for _, change := range found {
		level := contract.Topology
		if change.IsLoss {
			level = contract.Outage
		}
		c.Found = append(c.Found, contract.Effect{What: change.What, Access: string(change.Kind), Omitted: change.Omitted, Importance: level})
	}

	if len(found) == 0 && len(changes.Policies(before, after)) == 0 {
		return
	}

	var partial []string
	for _, p := range after.Pods {
		if p.LabelsPartial {
			partial = append(partial, p.Meta.Name.String())
		}
	}
	c.AddNames(contract.Topology, "containers whose nodes have not published all labels, so that their access may differ: %d", partial)
}

// compareUnreadPolicies says that policies come or go although nodes do not read them.
func compareUnreadPolicies(c *contract.Comparison, before, after *schema.Config) {
	if was, now := before.UnreadPolicies()+len(before.Policies), after.UnreadPolicies(); was != now {
		c.Add(contract.Other, "NetworkPolicies: %d instead of %d, without effect, because nodes do not read them", now, was)
	}
}

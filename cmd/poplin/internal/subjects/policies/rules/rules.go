// Package rules says what a revision changes for NetworkPolicy. It is pure.
package rules

import (
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/plan/consequence"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/changes"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/guard"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/policies/access"
	"github.com/poplin-net/poplin/schema"
)

// Guards decide about a revision.
var Guards = guard.Rules{
	CountRemoved: countRemoved,
}

// Plan adds to plans.
var Plan = consequence.Rules{
	Compare:           map[consequence.Section]func(*consequence.Comparison){consequence.Workloads: compareAccess},
	NoteWithoutDaemon: noteOpenConnections,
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
func compareAccess(c *consequence.Comparison) {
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
		second.Guessed = access.GuessedContainers(before, second.Config)
	}

	found := access.Compare(first, second)
	for _, k := range changes.Between(before, after) {
		if k.Kind == "NetworkPolicy" {
			found = append(access.FindUnmatched(second.Config, slices.Concat(k.Added, k.Changed)), found...)
		}
	}

	for _, change := range found {
		level := consequence.HarmfulIf(change.IsHarmful)
		c.Append(level, api.Consequence{What: change.What, Access: string(change.Kind), Omitted: change.Omitted})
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
	c.AddNames(consequence.Topology, "containers whose nodes have not published all labels, so that their access may differ: %d", partial)
}

// compareUnreadPolicies says that policies come or go although nodes do not read them.
func compareUnreadPolicies(c *consequence.Comparison, before, after *schema.Config) {
	if was, now := before.UnreadPolicies()+len(before.Policies), after.UnreadPolicies(); was != now {
		c.Add(consequence.Other, "NetworkPolicies: %d instead of %d, without effect, because nodes do not read them", now, was)
	}
}

// noteOpenConnections implements consequence.Rules.NoteWithoutDaemon.
func noteOpenConnections(_, _ *schema.Config, found []api.Consequence) string {
	if !slices.ContainsFunc(found, func(c api.Consequence) bool { return c.Access == "lost" }) {
		return ""
	}
	return "only a running daemon lists the open connections that the policies would deny"
}

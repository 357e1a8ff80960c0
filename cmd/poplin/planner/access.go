package planner

import (
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/admission/changes"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/policies/access"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// compareAccess finds who gains or loses access because of NetworkPolicy.
func (c *comparison) compareAccess(before, after *schema.Config) {
	if !after.Cluster.NetworkPolicy.Active() {
		c.compareUnreadPolicies(before, after)
		if !before.Cluster.NetworkPolicy.Active() {
			return
		}
	}

	first := access.Revision{Config: before, Addresses: addressesByPod(c.before.View)}
	second := access.Revision{Config: after, Addresses: addressesByPod(c.after.View)}
	if c.documentsOnly {
		first.Addresses, second.Addresses = documentedAddresses(before), documentedAddresses(after)
	}
	if c.hidesContainers {
		first.Config, second.Config = access.WithContainers(before, after)
	}

	found := access.Compare(first, second)
	for _, k := range changes.Between(before, after) {
		if k.Kind == "NetworkPolicy" {
			found = append(access.FindUnmatched(second.Config, slices.Concat(k.Added, k.Changed)), found...)
		}
	}

	for _, change := range found {
		level := topology
		if change.IsLoss {
			level = outage
		}
		c.found = append(c.found, Consequence{What: change.What, Access: string(change.Kind), Omitted: change.Omitted, importance: level})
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
	c.addNames(topology, "containers whose nodes have not published all labels, so that their access may differ: %d", partial)
}

// compareUnreadPolicies says that policies come or go although nodes do not read them.
func (c *comparison) compareUnreadPolicies(before, after *schema.Config) {
	const kind = "NetworkPolicy.networking.k8s.io"

	if was, now := before.Ignored[kind]+len(before.Policies), after.Ignored[kind]; was != now {
		c.add(other, "NetworkPolicies: %d instead of %d, without effect while spec.networkPolicy of the Cluster is off", now, was)
	}
}

// changedDocuments is changes.Between. Documents that only one of the revisions reads are neither added nor removed.
func changedDocuments(before, after *schema.Config) []changes.Kind {
	kinds := changes.Between(before, after)
	if (len(before.Cluster.Ingress.Classes) == 0) != (len(after.Cluster.Ingress.Classes) == 0) {
		kinds = slices.DeleteFunc(kinds, func(k changes.Kind) bool { return k.Kind == "Ingress" })
	}
	if before.Cluster.NetworkPolicy.Active() == after.Cluster.NetworkPolicy.Active() {
		return kinds
	}
	return slices.DeleteFunc(kinds, func(k changes.Kind) bool { return k.Kind == "NetworkPolicy" || k.Kind == "Namespace" })
}

func addressesByPod(v view.View) map[schema.Name][]netip.Addr {
	out := map[schema.Name][]netip.Addr{}
	add := func(pods []record.Pod) {
		for _, p := range pods {
			out[schema.Name{Namespace: p.Namespace, Name: p.Name}] = p.Addresses
		}
	}

	add(v.Self.Pods)
	for _, p := range v.Peers {
		add(p.Pods)
	}
	return out
}

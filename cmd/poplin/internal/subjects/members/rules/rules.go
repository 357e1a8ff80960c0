// Package rules says what a revision changes for WireGuard clients. It is pure.
package rules

import (
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/plan/consequence"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/changes"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/policies/access"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/schema"
)

// Plan adds to plans.
var Plan = consequence.Rules{
	Compare: map[consequence.Section]func(*consequence.Comparison){consequence.Pods: compareClients},
}

// compareClients finds WireGuard clients that gain or lose access. A commit does not reach the files that they have.
func compareClients(c *consequence.Comparison) {
	before, after := c.Before.Config, c.After.Config

	for was, now := range changes.Pairs(before.Pods, after.Pods, func(p *schema.Pod) schema.Name { return p.Meta.Name }) {
		if was != nil && now != nil && was.ClientKey == now.ClientKey {
			continue
		}

		if was != nil && was.IsClient() {
			c.Add(consequence.Outage, "the key of client %s is revoked at once, and no rollback undoes that", was.Meta.Name)
		}
		if now != nil && now.IsClient() {
			c.Add(consequence.Topology, "client %s may connect to UDP port %d of %s; %s",
				now.Meta.Name, after.Cluster.Overlay.WireGuardPort(), now.NodeName, access.EgressLimits(after, now))
		}
	}

	earlier := map[string]*schema.Pod{}
	for _, p := range before.Pods {
		if p.IsClient() {
			earlier[p.ClientKey] = p
		}
	}

	for _, p := range after.Pods {
		if was := earlier[p.ClientKey]; was != nil {
			if lines := outdatedLines(before, after, was, p); len(lines) > 0 {
				c.Add(consequence.Outage, "the file of client %s needs another %s; `poplin client show` prints it", p.Meta.Name,
					record.JoinNames(lines))
			}
		}
	}
}

// outdatedLines returns the settings in the file of a client that a change makes wrong.
func outdatedLines(before, after *schema.Config, was, now *schema.Pod) []string {
	oldNode, newNode := before.Node(was.NodeName), after.Node(now.NodeName)
	if oldNode == nil || newNode == nil {
		return nil
	}

	var lines []string
	note := func(line string, differs bool) {
		if differs {
			lines = append(lines, line)
		}
	}

	a, b := before.Cluster, after.Cluster
	isGone := func(server netip.Addr) bool { return !b.DNS.Enabled || !slices.Contains(b.DNS.Addresses, server) }

	oldHost, oldPort := oldNode.Endpoint(a)
	newHost, newPort := newNode.Endpoint(b)

	note("Address", !slices.Equal(was.StaticIPs, now.StaticIPs))
	note("DNS", a.DNS.Enabled && (slices.ContainsFunc(a.DNS.Addresses, isGone) || a.DNS.Domain != b.DNS.Domain))
	note("PublicKey", oldNode.PublicKey != newNode.PublicKey)
	note("Endpoint", oldHost != newHost || oldPort != newPort)
	note("AllowedIPs", !changes.Covers(compile.ClusterRanges(a, nil), compile.ClusterRanges(b, nil)))
	return lines
}

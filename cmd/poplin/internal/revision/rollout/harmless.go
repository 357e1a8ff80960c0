package rollout

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/schema"
)

// Harmless reports whether the next revision changes the network only in ways that cannot cut a connection:
//
//   - the firewall drops no packet that it has let pass;
//   - dns.allowFrom and dns.lan.allowFrom keep all their clients;
//   - subnetRetention becomes longer.
//
// Other fields that seem to only permit more are not harmless. Nodes masquerade the clients of clientCIDRs, which changes the
// address that policies see. More addresses or ports in a pool can move the automatic ones. With externalIPCIDRs, a Service
// takes an address that belongs to another host. metadataAccess changes the nameservers of pods.
func Harmless(before, next *schema.Config) bool {
	if len(before.Nodes) != len(next.Nodes) {
		return false
	}

	// rest is the next revision without its harmless changes.
	rest := schema.Config{Cluster: new(*next.Cluster), Subnets: next.Subnets}
	old, cluster := before.Cluster, rest.Cluster

	isEnforced := enforces(next)
	if dropsNoMore(old.Firewall, cluster.Firewall, isEnforced) {
		cluster.Firewall = old.Firewall
	}
	if coversRanges(cluster.DNS.AllowFrom, old.DNS.AllowFrom) {
		cluster.DNS.AllowFrom = old.DNS.AllowFrom
	}
	if coversRanges(cluster.LANDNS.AllowFrom, old.LANDNS.AllowFrom) {
		cluster.LANDNS.AllowFrom = old.LANDNS.AllowFrom
	}
	if old.SubnetRetention > 0 && cluster.SubnetRetention > old.SubnetRetention { // 0 stands for no limit
		cluster.SubnetRetention = old.SubnetRetention
	}

	for i, n := range next.Nodes {
		node := new(*n)
		if old := before.Nodes[i]; dropsNoMore(old.Firewall, node.Firewall, isEnforced) { // the digest compares their names
			node.Firewall = old.Firewall
		}
		rest.Nodes = append(rest.Nodes, node)
	}
	return digest(before, "") == digest(&rest, "")
}

// enforces reports whether a document enforces the firewall. Even another Node's counts: hosts keep containers away from a
// peer's restricted SSH.
func enforces(c *schema.Config) bool {
	isEnforcing := func(n *schema.Node) bool { return n.Firewall.Mode == schema.FirewallEnforce }
	return c.Cluster.Firewall.Mode == schema.FirewallEnforce || slices.ContainsFunc(c.Nodes, isEnforcing)
}

// dropsNoMore reports whether the firewall of one document lets all pass that it did before.
// A change of the mode counts only from enforce to audit: the others add or remove a table, or may begin to enforce.
func dropsNoMore(before, next schema.Firewall, isEnforced bool) bool {
	if next.Mode != before.Mode && (before.Mode != schema.FirewallEnforce || next.Mode != schema.FirewallAudit) {
		return false
	}
	return !isEnforced || coversPorts(before.Restrict, next.Restrict) && coversEntries(next.Allow, before.Allow)
}

// coversEntries reports whether each inner entry is among the outer ones, as it is or with longer lists.
// It finds the longer ones only in their former order, so that it needs one pass.
func coversEntries(outer, inner []schema.FirewallEntry) bool {
	key := func(e schema.FirewallEntry) string {
		return fmt.Sprintf("%v %d %v %t %q", e.Ports, e.Protocols, e.From, e.FromNodes, e.Links)
	}

	kept := make(map[string]bool, len(outer))
	for _, e := range outer {
		kept[key(e)] = true
	}

	for _, e := range inner {
		if kept[key(e)] {
			continue
		}

		i := slices.IndexFunc(outer, func(o schema.FirewallEntry) bool { return coversEntry(o, e) })
		if i < 0 {
			return false
		}
		outer = outer[i:]
	}
	return true
}

// coversEntry reports whether the outer entry lists all that the inner one does. An empty list stands for all, and must be
// empty in both. That is also why an entry may not lose its senders: one for everybody does not reach pods.
func coversEntry(outer, inner schema.FirewallEntry) bool {
	emptyLists := func(e schema.FirewallEntry) [3]bool {
		return [3]bool{len(e.Ports)+len(e.Protocols) == 0, len(e.From) == 0 && !e.FromNodes, len(e.Links) == 0}
	}

	return emptyLists(outer) == emptyLists(inner) && (outer.FromNodes || !inner.FromNodes) &&
		coversPorts(outer.Ports, inner.Ports) && coversRanges(outer.From, inner.From) &&
		hasAll(outer.Protocols, inner.Protocols) && hasAll(outer.Links, inner.Links)
}

func coversPorts(outer, inner []schema.Ports) bool {
	listed := setOf(outer)
	return all(inner, func(p schema.Ports) bool {
		contains := func(o schema.Ports) bool { return o.Protocol == p.Protocol && o.First <= p.First && p.Last <= o.Last }
		return listed[p] || slices.ContainsFunc(outer, contains)
	})
}

func coversRanges(outer, inner []netip.Prefix) bool {
	listed := setOf(outer)
	return all(inner, func(p netip.Prefix) bool {
		for !listed[p] && p.Bits() > 0 {
			p = netip.PrefixFrom(p.Addr(), p.Bits()-1).Masked()
		}
		return listed[p]
	})
}

func hasAll[T comparable](outer, inner []T) bool {
	listed := setOf(outer)
	return all(inner, func(v T) bool { return listed[v] })
}

func all[T any](values []T, holds func(T) bool) bool {
	return !slices.ContainsFunc(values, func(v T) bool { return !holds(v) })
}

func setOf[T comparable](values []T) map[T]bool {
	out := make(map[T]bool, len(values))
	for _, v := range values {
		out[v] = true
	}
	return out
}

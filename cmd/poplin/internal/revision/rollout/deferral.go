package rollout

import (
	"net/netip"
	"reflect"
	"slices"

	"github.com/poplin-net/poplin/schema"
)

// Defer leaves out of a revision on probation what a return to the confirmed one could not undo: all that
// creates, deletes or renumbers pods, moves subnets, or replaces certificates. The rest applies, so that the probation
// tests it. That includes the routes and rules of new ranges, and a new address of the DNS server.
//
// Nodes that the revision adds or removes are exempt. The former have no way back, and the latter are revoked.
func Defer(confirmed, candidate *schema.Config, self string) *schema.Config {
	t := transition{before: confirmed, after: candidate, self: self}
	t.compareRosters()

	c := *candidate
	c.Cluster = t.cluster()
	c.Subnets = t.subnets()
	c.Pods = t.pods()
	c.PodsByNode = PodsByNode(c.Pods)
	return &c
}

// transition is the change from confirmed documents to those on probation.
type transition struct {
	before, after *schema.Config
	self          string

	members map[string]bool // by the documents on probation; empty: all nodes
	added   map[string]bool // nodes whose subnets and pods apply at once
}

func (t *transition) compareRosters() {
	t.members, t.added = map[string]bool{}, map[string]bool{}
	for _, n := range t.after.Nodes {
		name := n.Meta.Name.Name
		t.members[name] = true
		t.added[name] = len(t.before.Nodes) > 0 && t.before.Node(name) == nil
	}

	// A new node has to wait for a subnet that another one still has.
	for _, s := range t.after.Subnets {
		takes := func(old *schema.Subnet) bool { return t.keeps(old.Node) && overlap(old.CIDRs, s.CIDRs) }
		if t.added[s.Node] && slices.ContainsFunc(t.before.Subnets, takes) {
			t.added[s.Node] = false
		}
	}
}

// keeps reports whether the confirmed subnets and pods of a node stay. A revoked node keeps its own.
func (t *transition) keeps(node string) bool {
	return node == "" || node == t.self || t.members[node] || len(t.members) == 0
}

func overlap(a, b []netip.Prefix) bool {
	return slices.ContainsFunc(a, func(p netip.Prefix) bool { return slices.ContainsFunc(b, p.Overlaps) })
}

func (t *transition) cluster() *schema.Cluster {
	old, c := t.before.Cluster, *t.after.Cluster

	if !slices.Equal(old.PodCIDRs, c.PodCIDRs) {
		isForServices := func(p netip.Prefix) bool { return slices.ContainsFunc(c.ServiceCIDRs, p.Overlaps) }
		c.PodCIDRs = schema.Outermost(slices.DeleteFunc(slices.Concat(old.PodCIDRs, c.PodCIDRs), isForServices))
	}
	c.RuntimePods = old.RuntimePods
	c.DockerBridge = old.DockerBridge

	// Orders count against the limits of the ACME server.
	c.Ingress = old.Ingress
	c.Ingress.Classes = t.after.Cluster.Ingress.Classes

	// The server has to answer what the resolv.conf of pods makes them ask.
	switch {
	case old.DNS.Enabled && c.DNS.Enabled:
		c.DNS.Domain = old.DNS.Domain
	case old.DNS.Enabled:
		c.DNS = old.DNS
	}
	return &c
}

func (t *transition) subnets() []*schema.Subnet {
	next := map[schema.Name]*schema.Subnet{}
	var out []*schema.Subnet
	for _, s := range t.after.Subnets {
		if next[s.Meta.Name] = s; t.added[s.Node] {
			out = append(out, s)
		}
	}

	for _, old := range t.before.Subnets {
		if !t.keeps(old.Node) {
			continue
		}

		kept := *old
		if s := next[old.Meta.Name]; s != nil && s.Node == old.Node {
			kept.Meta, kept.MTU, kept.Masquerade = s.Meta, s.MTU, s.Masquerade
		}
		out = append(out, &kept)
	}

	slices.SortStableFunc(out, func(a, b *schema.Subnet) int { return a.Meta.Name.Compare(b.Meta.Name) })
	return out
}

func (t *transition) pods() []*schema.Pod {
	next := make(map[schema.Name]*schema.Pod, len(t.after.Pods))
	for _, p := range t.after.Pods {
		next[p.Meta.Name] = p
	}

	var out []*schema.Pod
	for _, old := range t.before.Pods {
		if t.keeps(old.NodeName) {
			out = append(out, keepNetwork(old, next[old.Meta.Name]))
			delete(next, old.Meta.Name)
		}
	}
	for _, p := range next {
		if t.added[p.NodeName] {
			out = append(out, p)
		}
	}

	slices.SortFunc(out, func(a, b *schema.Pod) int { return a.Meta.Name.Compare(b.Meta.Name) })
	return out
}

// keepNetwork returns the next version of a pod, which may be nil, with the place, addresses and resolv.conf of the old one.
func keepNetwork(old, next *schema.Pod) *schema.Pod {
	if next == nil || next == old || next.NodeName != old.NodeName || next.HostNetwork != old.HostNetwork {
		return old
	}
	if next.IsClient() != old.IsClient() {
		return old
	}

	p := *next
	p.StaticIPs, p.Subnet = old.StaticIPs, old.Subnet
	p.DNSPolicy, p.DNSConfig = old.DNSPolicy, old.DNSConfig
	if reflect.DeepEqual(&p, next) {
		return next
	}
	return &p
}

package access

import (
	"fmt"
	"slices"

	"github.com/poplin-net/poplin/reconciler/policy"
	"github.com/poplin-net/poplin/schema"
)

// FindUnmatched returns a sentence for the selectors that match nothing in the policies of some names.
// Such a selector is valid, but often has a typo.
func FindUnmatched(c *schema.Config, names []string) []Change {
	if len(names) == 0 {
		return nil
	}

	m := newMatcher(c)
	names = slices.Sorted(slices.Values(names))

	var out []Change
	add := func(format string, args ...any) {
		out = append(out, Change{Kind: Unmatched, What: fmt.Sprintf(format, args...)})
	}
	for _, p := range c.Policies {
		if _, found := slices.BinarySearch(names, p.Meta.Name.String()); !found {
			continue
		}

		if !m.matchesAny(p, schema.PolicyPeer{Pods: &p.Pods}, m.pods[p.Namespace]) {
			add("NetworkPolicy %s isolates nothing: its podSelector matches no known pod of the namespace %s", p.Meta.Name, p.Namespace)
		}

		isUnmatched := func(peer schema.PolicyPeer) bool {
			return peer.Namespaces != nil && !m.matchesAny(p, schema.PolicyPeer{Namespaces: peer.Namespaces}, m.namespaces)
		}
		for _, rule := range slices.Concat(p.Ingress.Rules, p.Egress.Rules) {
			if slices.ContainsFunc(rule.Peers, isUnmatched) {
				add("NetworkPolicy %s (%s) has a namespaceSelector that matches no namespace; to select one by name, use the label %s",
					p.Meta.Name, schema.Place{File: rule.Place.File, Line: rule.Place.Line}, schema.NamespaceNameLabel)
			}
		}
	}
	return out
}

// matcher has what the selectors of a revision can match.
type matcher struct {
	rules      *policy.Rules
	pods       map[string][]*schema.Pod // by namespace
	namespaces []*schema.Pod            // a pod without labels stands for each
}

func newMatcher(c *schema.Config) matcher {
	m := matcher{rules: policy.NewRules(c), pods: map[string][]*schema.Pod{"kube-system": nil}} // it has the DNS server
	for _, n := range c.Namespaces {
		m.pods[n.Meta.Name.Name] = nil
	}
	for _, p := range c.Pods {
		m.pods[p.Namespace] = append(m.pods[p.Namespace], Revision{Config: c}.stateOf(p).pod)
	}

	for name := range m.pods {
		m.namespaces = append(m.namespaces, &schema.Pod{Meta: schema.Meta{Name: schema.Name{Namespace: name}}})
	}
	return m
}

// matchesAny reports whether a peer in a policy would match one of some pods.
func (m matcher) matchesAny(p *schema.NetworkPolicy, peer schema.PolicyPeer, pods []*schema.Pod) bool {
	rule := &schema.PolicyRule{Peers: []schema.PolicyPeer{peer}}
	return slices.ContainsFunc(pods, func(pod *schema.Pod) bool { return m.rules.Admits(p, rule, policy.End{Pod: pod}) })
}

// correctsPort reports whether a loss is the repair of a mistyped port: no document says that the destinations listen on the lost
// ports, and each source gets a port that they declare instead.
func (c *comparison) correctsPort(d *difference) bool {
	lost := c.ports.sets[d.ports]
	if lost.Contains(policy.OtherProtocols, 0) || len(c.declared(d)) > 0 {
		return false
	}

	for _, to := range d.to {
		mayListen := func(p *schema.Pod) bool { return p.Engine != "" || c.isTarget(p, lost) }
		end := c.list[to]
		if !end.isPod() || len(declaredPorts(end.before.pod).Intersect(lost)) > 0 || slices.ContainsFunc(end.pods, mayListen) {
			return false
		}

		for _, from := range d.from {
			gained := c.ports.sets[c.ports.without(c.after.allowed(from, to), c.before.allowed(from, to))]
			if len(gained.Intersect(end.declared)) == 0 {
				return false
			}
		}
	}
	return true
}

// isTarget reports whether a Service of the first revision sends to one of some ports of a pod.
func (c *comparison) isTarget(p *schema.Pod, ports policy.Ports) bool {
	hasTarget := func(port schema.ServicePort) bool { return ports.Contains(port.Protocol, port.Target.Number) }
	return slices.ContainsFunc(c.services, func(s *schema.Service) bool {
		return s.Namespace == p.Namespace && len(s.Selector) > 0 && p.HasLabels(s.Selector) && slices.ContainsFunc(s.Ports, hasTarget)
	})
}

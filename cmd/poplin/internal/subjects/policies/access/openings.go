package access

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/changes"
	"github.com/poplin-net/poplin/reconciler/policy"
	"github.com/poplin-net/poplin/schema"
)

// audience is a set of peers that no rule has to name, such as all pods. A rule admits it if it admits each of the ends.
type audience struct {
	name string
	ends []policy.End
}

// opening is an audience for which a rule opens some ports.
type opening struct {
	direction policy.Direction
	audience  string
	ports     portsID
	policy    *schema.NetworkPolicy
}

// anyPodOf returns a pod without labels. Only a selector that names no pod matches it.
func anyPodOf(namespace string) *schema.Pod {
	return &schema.Pod{Meta: schema.Meta{Name: schema.Name{Namespace: namespace}}}
}

// compareDefaults finds the namespaces whose new pods are no longer isolated.
func (c *comparison) compareDefaults() []Change {
	var out []Change
	for _, namespace := range c.policyNamespaces {
		pod := anyPodOf(namespace)

		var lost []string
		for _, d := range policy.Directions() {
			if restricts(d, c.before.rules.Isolating(d, pod)) && !restricts(d, c.after.rules.Isolating(d, pod)) {
				lost = append(lost, d.String())
			}
		}

		if len(lost) > 0 {
			out = append(out, c.harmful(Opened, "the namespace %s loses its default: a pod without a policy of its own is open for %s",
				namespace, strings.Join(lost, " and ")))
		}
	}
	return out
}

// restricts reports whether the policies that isolate a pod deny anything.
func restricts(d policy.Direction, isolating []*schema.NetworkPolicy) bool {
	allowsAll := func(p *schema.NetworkPolicy) bool {
		return slices.ContainsFunc(d.Of(p).Rules, func(r schema.PolicyRule) bool { return len(r.Peers)+len(r.Ports) == 0 })
	}
	return len(isolating) > 0 && !slices.ContainsFunc(isolating, allowsAll)
}

// compareOpenings finds the pods that stay isolated, but open ports to all pods or to the outside.
func (c *comparison) compareOpenings() []Change {
	var found []opening
	groups := map[opening][]int{}

	for _, i := range c.existing {
		for _, d := range policy.Directions() {
			was, now := c.before.isolating[d][i], c.after.isolating[d][i]
			if len(was) == 0 || len(now) == 0 || c.list[i].isGuessed || c.sameNamespaces && c.keepsPolicies(d, i) {
				continue
			}

			for _, o := range c.openingsOf(d, i) {
				if groups[o] == nil {
					found = append(found, o)
				}
				groups[o] = append(groups[o], i)
			}
		}
	}

	var out []Change
	for _, o := range found[:min(len(found), maxSentences)] {
		out = append(out, c.describeOpening(o, groups[o]))
	}
	if n := len(found) - maxSentences; n > 0 {
		what := fmt.Sprintf("pods open to all pods or to the outside in %d more cases", n)
		out = append(out, Change{Kind: Opened, What: what, Omitted: n, IsHarmful: !c.audit})
	}
	return out
}

// keepsPolicies reports whether the same policies isolate a group in both revisions.
func (c *comparison) keepsPolicies(d policy.Direction, group int) bool {
	return !c.after.isChanged(d, group) || slices.Equal(c.before.isolating[d][group], c.after.isolating[d][group])
}

// openingsOf returns the audiences for which the policies of a group open ports.
func (c *comparison) openingsOf(d policy.Direction, group int) []opening {
	var out []opening
	add := func(name string, ports policy.Ports, p *schema.NetworkPolicy) {
		o := opening{d, name, c.ports.id(ports), p}

		switch i := slices.IndexFunc(out, func(other opening) bool { return other.ports == o.ports && other.policy == p }); {
		case len(ports) == 0:
		case i < 0:
			out = append(out, o)
		case !strings.Contains(out[i].audience, name):
			out[i].audience += " and " + name
		}
	}

	var ofAllPods policy.Ports
	for _, a := range c.allPods {
		ports, p := c.opened(d, group, a)
		add(a.name, ports, p)
		ofAllPods = ofAllPods.Union(ports)
	}

	pod := c.list[group].after.pod
	for _, a := range c.wholeNamespaces {
		namespace := a.ends[0].Pod.Namespace
		ports, p := c.opened(d, group, a)

		// Another namespace is a named client, unless only some of its pods had the ports. A stray dash has that effect.
		if ports = ports.Without(ofAllPods); len(ports) > 0 && namespace != pod.Namespace {
			ports = ports.Intersect(c.formerPorts(d, group, namespace))
		}
		add(a.name, ports, p)
	}

	if d == policy.Ingress || !pod.IsClient() {
		for _, a := range c.outside {
			ports, p := c.opened(d, group, a)
			add(a.name, ports, p)
		}
	}
	return out
}

// opened returns the ports that the policies of a group newly allow with an audience, and the first policy that allows one.
// Egress to port 53 does not count, because that is the usual rule for DNS.
func (c *comparison) opened(d policy.Direction, group int, a audience) (policy.Ports, *schema.NetworkPolicy) {
	ports := c.after.permitsEach(d, group, c.after.isolating[d][group], a.ends)
	if len(ports) > 0 {
		ports = ports.Without(c.before.permitsEach(d, group, c.before.isolating[d][group], a.ends))
	}
	if d == policy.Egress {
		ports = ports.Without(policy.DNSPorts())
	}
	if len(ports) == 0 {
		return nil, nil
	}

	isolating := c.after.isolating[d][group]
	i := slices.IndexFunc(isolating, func(p *schema.NetworkPolicy) bool {
		return len(c.after.permitsEach(d, group, []*schema.NetworkPolicy{p}, a.ends).Intersect(ports)) > 0
	})
	return ports, isolating[max(i, 0)]
}

// formerPorts returns the ports that the policies of a group allowed with any pod of a namespace.
func (c *comparison) formerPorts(d policy.Direction, group int, namespace string) (out policy.Ports) {
	for _, i := range c.existing {
		if peer := c.list[i].before.pod; peer.Namespace == namespace {
			out = out.Union(c.before.permitsEach(d, group, c.before.isolating[d][group], []policy.End{{Pod: peer}}))
		}
	}
	return out
}

// permitsEach returns the ports that some policies of a group allow with each of some peers.
func (t *table) permitsEach(d policy.Direction, group int, policies []*schema.NetworkPolicy, peers []policy.End) policy.Ports {
	common := allPorts
	for _, peer := range peers {
		destination := t.states[group].pod
		if d == policy.Egress {
			destination = peer.Pod
		}

		own := noPorts
		for _, p := range policies {
			for i := range d.Of(p).Rules {
				if rule := &d.Of(p).Rules[i]; t.rules.Admits(p, rule, peer) {
					own = t.ports.union(own, t.ports.id(policy.RulePorts(rule, destination)))
				}
			}
		}

		if common = t.ports.intersect(common, own); common == noPorts {
			break
		}
	}
	return t.ports.sets[common]
}

// findAudiences sets the audiences that are the same for all pods.
func (c *comparison) findAudiences(cluster *schema.Cluster) {
	pod := anyPodOf(policy.OtherValue)
	for _, p := range cluster.PodCIDRs {
		r := schema.RangeOf(p)
		c.allPods = append(c.allPods, audience{allPods, []policy.End{{Pod: pod, Address: r.First}, {Pod: pod, Address: r.Last}}})
	}

	for _, namespace := range slices.Sorted(maps.Keys(c.namespaces)) {
		c.wholeNamespaces = append(c.wholeNamespaces, audience{allPods + " of " + namespace, []policy.End{{Pod: anyPodOf(namespace)}}})
	}

	// The outside opens if a wide range does, or if the last exception of a family goes.
	const outside = "addresses outside the pod network"
	byFamily := map[bool][]policy.End{}
	for _, r := range c.list[len(c.groups):] {
		end := policy.End{Address: r.after.addresses[0]}
		byFamily[end.Address.Is4()] = append(byFamily[end.Address.Is4()], end)

		if changes.IsWide(r.prefix) {
			c.outside = append(c.outside, audience{outside, []policy.End{end}})
		}
	}

	for _, family := range []netip.Addr{netip.IPv4Unspecified(), netip.IPv6Unspecified()} {
		if ends := byFamily[family.Is4()]; len(ends) > 1 {
			c.outside = append(c.outside, audience{outside, ends})
		}
	}
}

// describeOpening returns a sentence such as "NetworkPolicy shop/db opens shop/db to all pods on port 5432".
func (c *comparison) describeOpening(o opening, groups []int) Change {
	on := "all ports"
	switch ports := c.ports.sets[o.ports]; {
	case !ports.Contains(policy.OtherProtocols, 0):
		on = "port " + portsText(ports)
	case !ports.IsAll():
		on = "all other ports"
	}

	format := "NetworkPolicy %s opens %s to %s, on %s"
	if o.direction == policy.Egress {
		format = "NetworkPolicy %s lets %s connect to %s, on %s"
	}
	return c.harmful(Opened, format, o.policy.Meta.Name, c.podNames(groups), o.audience, on)
}

// compareHostNetwork finds the isolated pods that move into the host's network, where no policy applies.
func (c *comparison) compareHostNetwork(before, after *schema.Config) []Change {
	var names []string
	joined := map[schema.Name]bool{}
	for _, p := range after.Pods {
		if p.HostNetwork {
			joined[p.Meta.Name] = true
		}
	}

	for _, was := range before.Pods {
		isRestricted := func(d policy.Direction) bool { return restricts(d, c.before.rules.Isolating(d, was)) }
		if joined[was.Meta.Name] && slices.ContainsFunc(policy.Directions(), isRestricted) {
			names = append(names, was.Meta.Name.String())
		}
	}

	if len(names) == 0 {
		return nil
	}
	return []Change{c.harmful(Isolation, "%s will no longer be isolated: no policy applies with hostNetwork", join(names))}
}

package planner

import (
	"cmp"
	"net"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/reconciler/policy"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// Isolates reports whether a revision has a policy that isolates pods. Only then can anything bypass one.
func Isolates(c *schema.Config) bool {
	return slices.ContainsFunc(c.Policies, func(p *schema.NetworkPolicy) bool { return p.Ingress.Isolates || p.Egress.Isolates })
}

// PublishedPods returns those of this node's pods that other nodes may know. With policies, these would take
// a container whose labels are pending for one without labels.
func PublishedPods(in Inputs, own []record.Pod) []record.Pod {
	if !Isolates(in.Revision.Config) {
		return own
	}

	pending := map[schema.Name]bool{}
	for _, p := range in.Revision.Config.PodsOn(in.Node) {
		if p.LabelsPending {
			pending[p.Meta.Name] = true
		}
	}
	if len(pending) == 0 {
		return own
	}

	isPending := func(p record.Pod) bool { return pending[schema.Name{Namespace: p.Namespace, Name: p.Name}] }
	return slices.DeleteFunc(slices.Clone(own), isPending)
}

// bypasses collects the objects that close the ways around policies; package ruleset explains them.
type bypasses struct {
	in      Inputs
	result  *Result
	rules   *policy.Rules
	objects []reconciler.Object
	added   map[reconciler.Key]bool
	// families are those of the cluster.
	families []schema.Family
}

// closeBypasses adds to a result what keeps packets from avoiding the checks of policies.
func closeBypasses(result *Result, in Inputs) {
	c := in.Revision.Config
	if !Isolates(c) || len(result.Subnets) == 0 {
		return
	}

	b := &bypasses{in: in, result: result, rules: policy.NewRules(c), added: map[reconciler.Key]bool{}}
	for _, p := range c.Cluster.PodCIDRs {
		b.families = append(b.families, schema.FamilyOf(p.Addr()))
	}

	if b.enforced() {
		b.guardPodSources()
	}
	if b.enforced() && !in.NoBridgeRules {
		b.isolatePods()
	}
	if b.enforced() && in.NoBridgeRules {
		result.Problems = append(result.Problems, view.Problem{
			Code: "policy-bypass", Subject: "host",
			What: "pods and containers of this node can bypass NetworkPolicy by forged addresses, link-local addresses and " +
				"multicast, because the kernel has no nftables rules for bridges",
			Remedy: "use a kernel with CONFIG_NF_TABLES_BRIDGE",
		})
	}
	b.guardDocker()
	b.keepBroadcasts()

	if len(b.objects) > 0 {
		origin := reconciler.Origin{File: c.Cluster.Place.File, Line: c.Cluster.Place.Line, Revision: in.Revision.ID}
		result.State = result.State.Replace(nil, []*reconciler.Group{{Name: "policies at ports", Origin: origin, Objects: b.objects}})
	}
}

func (b *bypasses) enforced() bool {
	return b.in.Revision.Config.Cluster.NetworkPolicy == schema.PolicyEnforce
}

// add adds objects. Of those with the same key, the first counts.
func (b *bypasses) add(objects ...reconciler.Object) {
	for _, o := range objects {
		if !b.added[o.Key()] {
			b.added[o.Key()] = true
			b.objects = append(b.objects, o)
		}
	}
}

// guardPodSources keeps containers of other networks from using the addresses of pods.
func (b *bypasses) guardPodSources() {
	for _, f := range b.families {
		b.add(object.Chain{Family: f, Method: object.MethodPodSources, Link: cmp.Or(b.in.Underlay.Link, "lo")})
	}
}

// keepBroadcasts exempts the broadcast addresses of subnets, which policies would take for unknown pods. The ports
// of isolated pods get no broadcasts.
func (b *bypasses) keepBroadcasts() {
	if b.in.NoBridgeRules || !b.rules.Closes(policy.Ingress) {
		return
	}

	for _, s := range b.result.Subnets {
		for _, p := range s.Prefixes {
			if !p.Addr().Is4() || p.Bits() > 30 {
				continue
			}

			b.add(object.Element{Family: schema.IPv4, Set: object.IngressSets.Open, Address: schema.RangeOf(p).Last})
		}
	}
}

// isolatePods isolates the ports that Poplin has created.
func (b *bypasses) isolatePods() {
	if b.rules.Closes(policy.Ingress) {
		b.add(object.Chain{Family: schema.Bridge, Method: object.MethodIsolatedIngress})
	}

	for _, p := range b.in.Revision.Config.PodsOn(b.in.Node) {
		if addresses := b.result.PodAddresses[p.Meta.Name]; len(addresses) > 0 && !p.HostNetwork && !p.OnDockerBridge() {
			b.isolatePort(compile.HostLink(p.Meta.Name), addresses, p)
		}
	}
}

// isolatePort adds the elements for the directions in which the pod at a port is isolated. pod is nil for a
// container that is none.
func (b *bypasses) isolatePort(link string, addresses []netip.Addr, pod *schema.Pod) {
	if b.isolated(policy.Egress, pod) {
		b.add(object.Element{Family: schema.Bridge, Set: object.SetIsolatedEgress, Link: link})
	}
	if !b.isolated(policy.Ingress, pod) {
		return
	}

	b.add(object.Element{Family: schema.Bridge, Set: object.SetIsolatedIngress, Link: link})
	for _, a := range addresses {
		if view.Owns(b.result.View.Self.Subnets, a) || view.Owns(b.result.View.Self.Lost, a) { // policies check no others
			set := setFor(a, object.SetIsolatedIPv4, object.SetIsolatedIPv6)
			b.add(object.Element{Family: schema.Bridge, Set: set, Link: link, Address: a})
		}
	}
}

func (b *bypasses) isolated(d policy.Direction, pod *schema.Pod) bool {
	if pod == nil || pod.LabelsPending {
		return b.rules.Closes(d)
	}
	return len(b.rules.Isolating(d, pod)) > 0
}

// setFor returns the set for the family of an address.
func setFor(a netip.Addr, ipv4, ipv6 object.SetName) object.SetName {
	if a.Is4() {
		return ipv4
	}
	return ipv6
}

// maskOf returns the mask of a prefix as an address.
func maskOf(p netip.Prefix) netip.Addr {
	mask, _ := netip.AddrFromSlice(net.CIDRMask(p.Bits(), p.Addr().BitLen()))
	return mask
}

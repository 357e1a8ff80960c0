package compile

import (
	"cmp"
	"net/netip"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/reconciler/policy"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// bypasses collects the objects that close the ways around policies; package ruleset explains them.
type bypasses struct {
	*builder
	rules   *policy.Rules
	tables  *reconciler.Group // the tables that the node has anyway
	objects []reconciler.Object
	added   map[reconciler.Key]bool
	// guarded has the families of the pod ranges, and IPv6 if containers could use that to avoid policies.
	guarded []schema.Family
}

// closeBypasses returns what keeps packets from avoiding the checks of policies. tables is the group TablesGroup.
func closeBypasses(base *builder, tables *reconciler.Group) (_ *reconciler.Group, problems []record.Problem) {
	if !Isolates(base.Config) || len(base.subnets) == 0 {
		return nil, nil
	}

	b := &bypasses{builder: base, rules: policy.NewRules(base.Config), tables: tables, added: map[reconciler.Key]bool{}}
	for _, p := range b.cluster.PodCIDRs {
		b.guarded = append(b.guarded, schema.FamilyOf(p.Addr()))
	}

	if b.enforced() {
		b.guardPodSources()
	}
	if b.enforced() && !b.Host.NoBridgeRules {
		b.isolatePods()
	}
	if b.enforced() && b.Host.NoBridgeRules {
		problems = append(problems, record.Problem{
			Code: "policy-bypass", Subject: "host",
			What: "pods and containers of this node can bypass NetworkPolicy by forged addresses, link-local addresses and " +
				"multicast, because the kernel has no nftables rules for bridges",
			Remedy: "use a kernel with CONFIG_NF_TABLES_BRIDGE",
		}.WithSeverity())
	}
	b.guardDocker()
	b.keepBroadcasts()

	return &reconciler.Group{Name: "policies at ports", Origin: b.origin(b.cluster.Place), Objects: b.objects}, problems
}

func (b *bypasses) enforced() bool {
	return b.Config.PolicyMode() == schema.PolicyEnforce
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
	for _, f := range b.guarded {
		b.add(object.Chain{Family: f, Method: object.MethodPodSources, Link: cmp.Or(b.Host.Underlay.Link, "lo")})
	}
}

// keepBroadcasts exempts the broadcast addresses of subnets, which policies would take for unknown pods. The ports
// of isolated pods get no broadcasts.
func (b *bypasses) keepBroadcasts() {
	if b.Host.NoBridgeRules || !b.rules.Closes(policy.Ingress) {
		return
	}

	for _, s := range b.subnets {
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

	for _, p := range b.localPods {
		if addresses := b.Host.PodAddresses[p.Meta.Name]; len(addresses) > 0 && hasVeth(p) {
			b.isolatePort(HostLink(p.Meta.Name), addresses, p)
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
		if view.Owns(b.View.Self.Subnets, a) || view.Owns(b.View.Self.Lost, a) { // policies check no others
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
	allOnes := schema.RangeOf(netip.PrefixFrom(schema.FamilyOf(p.Addr()).Wildcard(), 0)).Last
	return netip.PrefixFrom(allOnes, p.Bits()).Masked().Addr()
}

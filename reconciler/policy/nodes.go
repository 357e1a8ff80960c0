package policy

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// nodePods has the identities of one node's pods.
type nodePods struct {
	inputs     nodeInputs
	known      []addressedPod
	identities []*identity // distinct
	group      *reconciler.Group
}

type addressedPod struct {
	pod       *schema.Pod
	addresses []netip.Addr
}

// nodeInputs has the inputs of nodePods.
type nodeInputs struct {
	pods      []*schema.Pod
	peer      record.Peer                  // of this node, only the name and the subnets
	addresses map[schema.Name][]netip.Addr // only of this node
	contested []netip.Prefix
	families  []schema.Family
}

func (a nodeInputs) equal(b nodeInputs) bool {
	return slices.Equal(a.pods, b.pods) && lists.Same(a.peer.Pods, b.peer.Pods) && slices.Equal(a.peer.Subnets, b.peer.Subnets) &&
		maps.EqualFunc(a.addresses, b.addresses, slices.Equal[[]netip.Addr]) &&
		slices.Equal(a.contested, b.contested) && slices.Equal(a.families, b.families)
}

// updateNodes updates the identities of the nodes whose pods have changed, and reports whether there are any.
func (c *Compiler) updateNodes(in Input) (changed bool) {
	last := c.nodes
	c.nodes = make(map[string]*nodePods, len(in.View.Peers)+1)

	update := func(now nodeInputs) {
		now.pods = in.Config.PodsOn(now.peer.Name)
		now.families = in.Families

		n := last[now.peer.Name]
		if n == nil || !n.inputs.equal(now) {
			n = c.identities.ofNode(now)
			changed = true
		}
		c.nodes[now.peer.Name] = n
	}

	update(nodeInputs{peer: record.Peer{Name: in.View.Self.Name, Subnets: in.Subnets}, addresses: in.Addresses})
	contested := contestedSubnets(in)
	for _, p := range in.View.Peers {
		update(nodeInputs{peer: p, contested: contested})
	}
	return changed || len(last) != len(c.nodes)
}

// contestedSubnets returns the addresses that identify no pod of a peer, because two nodes use them.
func contestedSubnets(in Input) []netip.Prefix {
	all := schema.Outermost(in.Subnets)
	for _, p := range in.View.Peers {
		all = append(all, schema.Outermost(p.Subnets)...)
	}
	slices.SortFunc(all, netip.Prefix.Compare)

	var outer netip.Prefix
	var contested []netip.Prefix
	for _, p := range all {
		if outer.Overlaps(p) {
			contested = append(contested, p)
		} else {
			outer = p
		}
	}
	return contested
}

// ofNode returns the identities of a node's pods. An address that two pods have gets none.
func (x *identities) ofNode(in nodeInputs) *nodePods {
	n := &nodePods{inputs: in, group: &reconciler.Group{Name: "identities of node " + in.peer.Name}}

	pods := in.addressedPods()
	users := make(map[netip.Addr]int, len(pods))
	for _, p := range pods {
		for _, a := range p.addresses {
			users[a]++
		}
	}

	for _, p := range pods {
		p.addresses = slices.DeleteFunc(slices.Clone(p.addresses), func(a netip.Addr) bool {
			return users[a] > 1 || !view.Owns(in.peer.Subnets, a) || view.Owns(in.contested, a) ||
				!slices.Contains(in.families, schema.FamilyOf(a))
		})
		if p.pod.LabelsPending || p.pod.HostNetwork || len(p.addresses) == 0 {
			continue
		}

		n.known = append(n.known, p)
		for _, a := range p.addresses {
			id := x.of(p.pod, a)
			n.identities = append(n.identities, id)
			n.group.Objects = append(n.group.Objects,
				object.Element{Family: schema.FamilyOf(a), Set: object.SetIdentities, Address: a, Number: id.number})
		}
	}

	slices.SortFunc(n.identities, func(a, b *identity) int { return cmp.Compare(a.number, b.number) })
	n.identities = slices.Compact(n.identities)
	return n
}

// addressedPods returns the pods that both the documents and the node have. It does not matter
// whether they are ready, or whether the node answers: its pods may still run.
func (in nodeInputs) addressedPods() []addressedPod {
	var out []addressedPod
	for _, p := range in.pods {
		if addresses := in.addresses[p.Meta.Name]; len(addresses) > 0 {
			out = append(out, addressedPod{p, addresses})
		}
	}

	for _, published := range in.peer.Pods {
		name := schema.Name{Namespace: published.Namespace, Name: published.Name}
		i, found := slices.BinarySearchFunc(in.pods, name, func(p *schema.Pod, name schema.Name) int { return p.Meta.Name.Compare(name) })
		if found && in.pods[i].Engine == published.Engine {
			out = append(out, addressedPod{in.pods[i], published.Addresses})
		}
	}
	return out
}

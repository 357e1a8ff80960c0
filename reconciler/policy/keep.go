package policy

import (
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/reconciler/view"
)

const keptGroup = "policies in the kernel"

// policyElements returns the elements of policies in a state.
func policyElements(s reconciler.State) []object.Element {
	var out []object.Element
	for _, o := range s.Objects() {
		if e, ok := o.(object.Element); ok && e.Set.IsPolicy() {
			out = append(out, e)
		}
	}
	return out
}

// keepAll returns all objects of policies that the kernel has.
func keepAll(observed reconciler.State) *reconciler.Group {
	g := &reconciler.Group{Name: keptGroup}
	for _, o := range observed.Objects() {
		chain, _ := o.(object.Chain)
		if element, _ := o.(object.Element); chain.Grants() || element.Grants() {
			g.Objects = append(g.Objects, o)
		}
	}
	return g
}

// keepPeers returns the identities that the kernel has for pods of peers. For those that are not among
// the live ones, it also returns the grants and their ports. groups are the other groups of the result.
func keepPeers(in Input, groups []*reconciler.Group, live map[*identity]bool) *reconciler.Group {
	g := &reconciler.Group{Name: keptGroup}
	observed := policyElements(in.Observed)

	unknown := map[uint32]bool{}
	for _, e := range observed {
		if e.Set == object.SetIdentities && !view.Owns(in.Subnets, e.Address) {
			g.Objects = append(g.Objects, e)
			unknown[e.Number] = true
		}
	}
	for id := range live {
		delete(unknown, id.number)
	}

	missing := map[listKey]bool{}
	for _, e := range observed {
		if (e.Set == object.IngressSets.Pods || e.Set == object.EgressSets.Pods) && unknown[e.Slot] {
			g.Objects = append(g.Objects, e)
			missing[listKey{e.Family, e.Number}] = true
		}
	}
	for _, e := range policyElements(reconciler.NewState(groups...)) {
		if e.Set == object.SetPolicyPorts {
			delete(missing, listKey{e.Family, e.Slot})
		}
	}

	for _, e := range observed {
		if e.Set == object.SetPolicyPorts && missing[listKey{e.Family, e.Slot}] {
			g.Objects = append(g.Objects, e)
		}
	}
	return g
}

package policy

import (
	"slices"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/reconciler/view"
)

const keptGroup = "policies in the kernel"

// Keeps reports whether a state has an element only because the kernel does.
func Keeps(s reconciler.State, e object.Element) bool {
	g := s.Group(keptGroup)
	return g != nil && slices.Contains(g.Objects, reconciler.Object(e))
}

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

// keepAll returns all chains and elements of policies that the kernel has.
func keepAll(observed reconciler.State) *reconciler.Group {
	g := &reconciler.Group{Name: keptGroup}
	for _, o := range observed.Objects() {
		chain, _ := o.(object.Chain)
		if element, _ := o.(object.Element); chain.Method.IsPolicy() || element.Set.IsPolicy() {
			g.Objects = append(g.Objects, o)
		}
	}
	return g
}

// keepOrClose returns the state of a node that cannot apply its policies: what the kernel has. If the
// tables are missing or must be recreated, it returns the checks without any grant.
func (c *Compiler) keepOrClose(in Input) *reconciler.Group {
	intact := 0
	for _, o := range in.Observed.Objects() {
		if t, ok := o.(object.Table); ok && t == object.NewTable(t.Family) && slices.Contains(in.Families, t.Family) {
			intact++
		}
	}

	if intact < len(in.Families) {
		return c.checks(in)
	}
	return keepAll(in.Observed)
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

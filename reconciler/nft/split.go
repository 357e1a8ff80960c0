package nft

import (
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// transactionSize is the number of elements from which a plan is divided: about
// 1,000 services.
const transactionSize = 16384

// split returns the transactions of a plan: new chains, elements, the last
// elements, and deleted chains. seen is the current content of the tables.
//
// Chains are created before the elements that refer to them. A packet that is
// being evaluated during a commit uses the old rules but the new elements
// (nft_do_chain, Linux 6.18). For that packet a chain of the same commit would
// be empty, and it would leave the table untranslated.
//
// A commit may also happen between a packet's lookups in two maps. So elements
// of picks are deleted after those that refer to them, and a frontend stays in
// special-services until it is in services.
//
// Service ranges and load-balancer addresses, where packets without a frontend
// are rejected, are added after the frontends. A client whose SYN passes
// untranslated retransmits it (see frontendChanges), but a rejected client
// gives up.
//
// The elements of policies change in one transaction, except for those that no packet
// looks up; see policyOrder.
//
// A replaced table is created with all its objects in one transaction, so that
// no packet sees an incomplete table.
//
// A plan that only adds is divided further if it is large, between groups: the
// kernel holds one lock during a commit, and 4 KB for each element until other
// programs have read what changed.
func split(plan reconciler.Plan, seen reconciler.State) []*transaction {
	var chains, elements, last, deletedChains transaction
	parts, size, group := []*transaction{&elements}, 0, ""
	onlyAdds := !slices.ContainsFunc(plan, func(op reconciler.Op) bool { return op.Verb != reconciler.Add })
	elements.addTables(plan)
	policies := newPolicyOrder(plan, seen)
	transactionOf := func(e object.Element, v reconciler.Verb) *transaction {
		if e.Set.IsPolicy() && !slices.Contains(elements.create, e.Family) && !slices.Contains(elements.drop, e.Family) {
			return [...]*transaction{&chains, &elements, &last}[policies.stage(e, v)]
		}
		if !slices.Contains(elements.drop, e.Family) && comesLast(e, v) {
			return &last
		}
		return &elements
	}
	for _, e := range overlappedRanges(plan, seen) {
		transactionOf(e, reconciler.Add).addChange(e, nil)
	}
	for _, op := range plan {
		before, after := op.Before, op.After
		if slices.Contains(elements.drop, object.TableFamily(op.Object())) {
			before = nil // deleted with its table
		}
		switch o := op.Object().(type) {
		case object.Chain:
			switch {
			case after == nil && before != nil:
				deletedChains.remove = append(deletedChains.remove, o)
			case after == nil:
			case slices.Contains(elements.create, o.Family):
				elements.chains = append(elements.chains, o)
			default:
				chains.chains = append(chains.chains, o)
			}
		case object.Element:
			x := transactionOf(o, op.Verb)
			if x == &elements && onlyAdds && o.Set != object.SetPicks && !o.Set.IsPolicy() {
				if size >= transactionSize && op.Group != group {
					parts, size = append(parts, &transaction{}), 0
				}
				x, size, group = parts[len(parts)-1], size+1, op.Group
			}
			x.addChange(before, after)
		}
	}
	return slices.DeleteFunc(slices.Concat([]*transaction{&chains}, parts, []*transaction{&last, &deletedChains}), (*transaction).empty)
}

// comesLast reports whether an operation on an element must follow those on
// frontends.
func comesLast(e object.Element, v reconciler.Verb) bool {
	switch e.Set {
	case object.SetServiceRanges:
		return true
	case object.SetLoadBalancerAddresses:
		return v == reconciler.Add
	case object.SetPicks, object.SetSpecialServices:
		return v == reconciler.Delete
	}
	return false
}

func (x *transaction) empty() bool {
	return len(x.drop)+len(x.create)+len(x.chains)+len(x.remove)+len(x.sets) == 0
}

// addTables adds the plan's operations on tables.
func (x *transaction) addTables(plan reconciler.Plan) {
	for _, op := range plan {
		if t, ok := op.Before.(object.Table); ok {
			x.drop = append(x.drop, t.Family)
		}
		if t, ok := op.After.(object.Table); ok {
			x.create = append(x.create, t.Family)
		}
	}
}

// overlappedRanges returns the ranges in seen that overlap one that the plan
// adds to the same set, except those that it deletes. The kernel rejects ranges
// that overlap. There are some if the engine withholds their deletion.
func overlappedRanges(plan reconciler.Plan, seen reconciler.State) []object.Element {
	added := map[tableSet][]netip.Prefix{}
	deleted := map[object.Element]bool{}
	for _, op := range plan {
		if e, ok := op.After.(object.Element); ok && ruleset.IsRange(e) {
			added[tableSetOf(e)] = append(added[tableSetOf(e)], e.Prefix)
		}
		if e, ok := op.Before.(object.Element); ok && ruleset.IsRange(e) {
			deleted[e] = true
		}
	}
	if len(added) == 0 {
		return nil
	}

	for _, list := range added {
		slices.SortFunc(list, netip.Prefix.Compare)
	}

	var out []object.Element
	for _, o := range seen.Objects() {
		if e, ok := o.(object.Element); ok && ruleset.IsRange(e) && !deleted[e] && overlapsSorted(added[tableSetOf(e)], e.Prefix) {
			out = append(out, e)
		}
	}
	return out
}

// overlapsSorted reports whether p overlaps a prefix of a sorted list, whose prefixes do not overlap each other.
func overlapsSorted(list []netip.Prefix, p netip.Prefix) bool {
	i, _ := slices.BinarySearchFunc(list, p, netip.Prefix.Compare)
	return slices.ContainsFunc(list[max(i-1, 0):min(i+1, len(list))], p.Overlaps)
}

// tableSet identifies a set by family and name.
type tableSet struct {
	family schema.Family
	set    object.SetName
}

func tableSetOf(e object.Element) tableSet { return tableSet{e.Family, e.Set} }

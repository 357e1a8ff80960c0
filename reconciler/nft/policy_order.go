package nft

import (
	"slices"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// stage is one of the three commits that change the elements of policies.
type stage int

const (
	stagePrepare stage = iota // adds elements to which no other leads yet
	stageSwitch               // changes all that packets look up
	stageClean                // deletes elements to which no other leads any more
)

// policyOrder assigns the operations on the elements of policies to stages. A packet looks up several
// maps, each with the number from the one before, and a commit may happen in between. So the elements
// for a number exist before and after those that lead to it. All others change at once, because a
// mix of old and new ones could allow what neither state allows.
type policyOrder struct {
	before, after map[policyNumber]int // how many elements have each number as their value
}

type policyNumber struct {
	family schema.Family
	number uint32
}

// newPolicyOrder returns the order for a plan. seen is the current content of the tables.
func newPolicyOrder(plan reconciler.Plan, seen reconciler.State) policyOrder {
	numbered := func(op reconciler.Op) bool {
		e, ok := op.Object().(object.Element)
		return ok && e.Slot != 0 && e.Set.IsPolicy()
	}
	if !slices.ContainsFunc(plan, numbered) {
		return policyOrder{}
	}

	order := policyOrder{before: map[policyNumber]int{}, after: map[policyNumber]int{}}
	count := func(uses map[policyNumber]int, o reconciler.Object, n int) {
		if e, ok := o.(object.Element); ok && e.Number != 0 {
			uses[policyNumber{e.Family, e.Number}] += n
		}
	}

	for _, o := range seen.Objects() {
		count(order.before, o, 1)
		count(order.after, o, 1)
	}
	for _, op := range plan {
		count(order.after, op.Before, -1)
		count(order.after, op.After, 1)
	}
	return order
}

// stage returns the stage of an operation on an element.
func (o policyOrder) stage(e object.Element, v reconciler.Verb) stage {
	number := policyNumber{e.Family, e.Slot}
	switch {
	case e.Slot == 0:
		return stageSwitch
	case v == reconciler.Add && o.before[number] == 0:
		return stagePrepare
	case v == reconciler.Delete && o.after[number] == 0:
		return stageClean
	}
	return stageSwitch
}

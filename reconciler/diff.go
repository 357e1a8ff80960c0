package reconciler

import (
	"cmp"
	"maps"
	"slices"
)

// ranker is implemented by objects that depend on others of the same kind.
// Objects of lower rank are added first.
type ranker interface{ Rank() int }

// Diff returns the plan that turns observed into desired. The order of the plan
// depends only on the two states. Attribute adds causes, and the origin of deletions.
//
// Diff skips groups that are the same pointer in both states, so its cost follows
// the change if a target remembers its groups. Comparing all objects of 1,000 services
// with ten endpoints each takes 10 to 15 ms, of 10,000 services 160 to 190 ms.
func Diff(observed, desired State) Plan {
	have, want := unshared(observed, desired), unshared(desired, observed)
	if len(have) == 0 && len(want) == 0 {
		return nil
	}

	before, kinds := index(have)
	stages := map[stage][]difference{}
	count := 0
	for _, g := range want {
		for _, o := range g.Objects {
			var old Object
			if kinds[o.Kind()] { // a key costs an allocation
				key := o.Key()
				old = before[key]
				delete(before, key)
			}

			if old != o {
				s := stageOf(o)
				stages[s] = append(stages[s], difference{g, old, o})
				count++
			}
		}
	}
	if count+len(before) == 0 {
		return nil
	}

	plan := make(Plan, 0, count+len(before))
	for _, s := range slices.SortedFunc(maps.Keys(stages), stage.compare) {
		for _, d := range stages[s] {
			plan = d.appendTo(plan)
		}
	}

	additions := len(plan)
	for _, o := range before {
		plan = append(plan, Op{Verb: Delete, Before: o})
	}
	sortDeletions(plan[additions:])

	if slices.ContainsFunc(plan, func(op Op) bool { return precedence(op) != 0 }) {
		slices.SortStableFunc(plan, func(a, b Op) int { return cmp.Compare(precedence(a), precedence(b)) })
	}
	return plan
}

// precedence returns -1 for an operation that comes before all others, 1 for one that comes after them, and otherwise 0.
// A WireGuard client goes first and comes last, so that none of its packets meets the host without its rules.
func precedence(op Op) int {
	if op.Verb == Change || op.Object().Kind() != KindWireGuardPeer {
		return 0
	}

	switch g, ok := op.Object().(grant); {
	case !ok || !g.Grants():
		return 0
	case op.Verb == Delete:
		return -1
	}
	return 1
}

// difference is an object that is missing or has another value.
type difference struct {
	group  *Group
	before Object // nil if the object does not exist
	after  Object
}

// appendTo appends the one or two operations that turn before into after.
func (d difference) appendTo(plan Plan) Plan {
	op := Op{Verb: Add, After: d.after, Group: d.group.Name, Origin: d.group.Origin}
	if d.before == nil {
		return append(plan, op)
	}

	if r, ok := d.after.(Replacer); ok && r.Replaces(d.before) {
		return append(plan, Op{Verb: Delete, Before: d.before, Group: op.Group, Origin: op.Origin}, op)
	}
	op.Verb, op.Before = Change, d.before
	return append(plan, op)
}

// unshared returns the groups of s that are not the same pointer in other. It
// compares pointers before names, because reading ten thousand groups costs more
// than committing a change.
func unshared(s, other State) []*Group {
	var out []*Group
	i := 0
	for _, g := range s.groups {
		if i < len(other.groups) && other.groups[i] == g {
			i++
			continue
		}
		for i < len(other.groups) && other.groups[i] != g && other.groups[i].Name < g.Name {
			i++
		}
		if i < len(other.groups) && other.groups[i] == g {
			i++
			continue
		}
		out = append(out, g)
	}
	return out
}

// index returns the objects of groups by key, and their kinds.
func index(groups []*Group) (map[Key]Object, map[Kind]bool) {
	n := 0
	for _, g := range groups {
		n += len(g.Objects)
	}
	m, kinds := make(map[Key]Object, n), map[Kind]bool{}
	for _, g := range groups {
		for _, o := range g.Objects {
			m[o.Key()] = o
			kinds[o.Kind()] = true
		}
	}
	return m, kinds
}

// stage is the place of an object in dependency order.
type stage struct{ position, rank int }

func stageOf(o Object) stage { return stage{o.Kind().position(), rank(o)} }

func (s stage) compare(o stage) int {
	return cmp.Or(cmp.Compare(s.position, o.position), cmp.Compare(s.rank, o.rank))
}

func rank(o Object) int {
	if r, ok := o.(ranker); ok {
		return r.Rank()
	}
	return 0
}

// sortDeletions sorts deletions in reverse dependency order, then by their text.
func sortDeletions(plan Plan) {
	type line struct {
		op   Op
		text string
	}
	lines := make([]line, len(plan))
	for i, op := range plan {
		lines[i] = line{op, op.Before.String()}
	}
	slices.SortFunc(lines, func(a, b line) int {
		return cmp.Or(stageOf(b.op.Before).compare(stageOf(a.op.Before)), cmp.Compare(a.text, b.text))
	})
	for i, l := range lines {
		plan[i] = l.op
	}
}

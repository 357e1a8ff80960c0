package nft

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/google/nftables"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// transaction is one commit. It handles tables, then chains, then for each set
// the elements to delete and those to add. Changing an element's value does
// both. Chains are created in an earlier transaction than the elements that
// refer to them (see split), and deleted in a later one, since kernels before
// Linux 6.2 cannot delete both at once.
type transaction struct {
	drop   []schema.Family // tables to delete
	create []schema.Family // tables to create
	chains []object.Chain  // chains to create, or to rewrite in place
	remove []object.Chain  // chains to delete
	sets   map[tableSet]*elements

	flags    nftables.TableFlags   // of the tables to create
	affinity []nftables.SetElement // entries that those tables start with
}

// elements are the changes to one set.
type elements struct{ remove, add elementList }

// elementList shares its elements with the plan. Copies would take ten times the memory, for all transactions at once.
type elementList []reconciler.Object

func (l elementList) values() []object.Element {
	out := make([]object.Element, len(l))
	for i, o := range l {
		out[i] = o.(object.Element)
	}
	return out
}

func (x *transaction) elementsOf(s tableSet) *elements {
	if x.sets == nil {
		x.sets = map[tableSet]*elements{}
	}
	if x.sets[s] == nil {
		x.sets[s] = &elements{}
	}
	return x.sets[s]
}

// addChange adds the operation from before to after. Either may be nil.
func (x *transaction) addChange(before, after reconciler.Object) {
	if e, ok := before.(object.Element); ok {
		s := x.elementsOf(tableSetOf(e))
		s.remove = append(s.remove, before)
	}
	if e, ok := after.(object.Element); ok {
		s := x.elementsOf(tableSetOf(e))
		s.add = append(s.add, after)
	}
}

// addObject adds a chain or an element of a table that the transaction creates.
func (x *transaction) addObject(o reconciler.Object) {
	if c, ok := o.(object.Chain); ok {
		x.chains = append(x.chains, c)
	}
	x.addChange(nil, o)
}

// send queues the transaction's messages.
func (x *transaction) send(c *nftables.Conn) error {
	for _, f := range x.drop {
		c.DelTable(ruleset.KernelTable(f))
	}
	for _, f := range x.create {
		if err := x.sendSkeleton(c, f); err != nil {
			return err
		}
	}
	// Create a chain after those that it jumps to, and delete it before them.
	slices.SortStableFunc(x.chains, func(a, b object.Chain) int { return cmp.Compare(ruleset.Jumps(a), ruleset.Jumps(b)) })
	slices.SortStableFunc(x.remove, func(a, b object.Chain) int { return cmp.Compare(ruleset.Jumps(b), ruleset.Jumps(a)) })
	for _, chain := range x.chains {
		if err := sendChain(c, chain); err != nil {
			return err
		}
	}
	for _, f := range ruleset.Families() {
		for _, l := range x.layouts(f) {
			if s := x.sets[tableSet{f, l.Name}]; s != nil {
				if err := s.send(c, f, l); err != nil {
					return fmt.Errorf("set %s: %w", l.Name, err)
				}
			}
		}
	}
	for _, chain := range x.remove {
		c.DelChain(&nftables.Chain{Table: ruleset.KernelTable(chain.Family), Name: chain.Name()})
		for _, l := range ruleset.ChainLayouts(chain) {
			c.DelSet(&nftables.Set{Table: ruleset.KernelTable(chain.Family), Name: string(l.Name)})
		}
	}
	return nil
}

// layouts returns the sets of a family that the transaction may change.
func (x *transaction) layouts(f schema.Family) []ruleset.Layout {
	out := ruleset.AllLayouts(f)
	for s := range x.sets {
		if l, ok := ruleset.ChainLayout(f, s.set); ok && s.family == f {
			out = append(out, l)
		}
	}
	return out
}

// sendSets creates the sets that a family's table lacks.
func sendSets(c *nftables.Conn, f schema.Family, layouts []ruleset.Layout) error {
	for _, l := range layouts {
		s, err := l.Set(ruleset.KernelTable(f), f)
		if err == nil {
			err = c.AddSet(s, nil)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// sendSkeleton creates a table. It fails if the table exists.
func (x *transaction) sendSkeleton(c *nftables.Conn, f schema.Family) error {
	t := ruleset.KernelTable(f)
	t.Flags = x.flags
	c.CreateTable(t)

	if err := sendSets(c, f, ruleset.AllLayouts(f)); err != nil {
		return err
	}
	for _, chain := range ruleset.Skeleton(f) {
		k := c.AddChain(kernelChain(t, chain.Name, chain.Hook))
		for _, r := range chain.Rules {
			c.AddRule(&nftables.Rule{Table: t, Chain: k, Exprs: r})
		}
	}
	return c.SetAddElements(&nftables.Set{Table: t, Name: string(object.SetAffinity), HasTimeout: true}, x.affinity)
}

// kernelChain returns the definition of a chain. hook is nil unless it is a base chain.
func kernelChain(t *nftables.Table, name string, hook *ruleset.Hook) *nftables.Chain {
	k := &nftables.Chain{Table: t, Name: name}
	if hook != nil {
		k.Type, k.Hooknum, k.Priority = hook.Kind, hook.Number, hook.Priority
	}
	return k
}

// sendChain creates a chain with its sets, or replaces the rules of an existing one.
func sendChain(c *nftables.Conn, chain object.Chain) error {
	if err := sendSets(c, chain.Family, ruleset.ChainLayouts(chain)); err != nil {
		return err
	}

	t := ruleset.KernelTable(chain.Family)
	k := c.AddChain(kernelChain(t, chain.Name(), ruleset.ChainHook(chain)))
	c.FlushChain(k)
	for _, r := range ruleset.ChainRules(chain) {
		c.AddRule(&nftables.Rule{Table: t, Chain: k, Exprs: r})
	}
	return nil
}

func (s *elements) send(c *nftables.Conn, f schema.Family, l ruleset.Layout) error {
	set := &nftables.Set{Table: ruleset.KernelTable(f), Name: string(l.Name), IsMap: len(l.Value) > 0, Interval: l.Interval() || l.EndsWithRange()}
	if err := c.SetDeleteElements(set, l.Encode(s.remove.values(), false)); err != nil {
		return err
	}
	return c.SetAddElements(set, l.Encode(s.add.values(), true))
}

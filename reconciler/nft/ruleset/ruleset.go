package ruleset

import (
	"bytes"
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"github.com/google/nftables"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// Table is the table of one family as a value: its rules, and its elements by
// key.
type Table struct {
	family schema.Family
	hooks  []Chain // the base chains, in the order in which a hook runs them
	chains map[string][]Rule
	sets   map[object.SetName]*setIndex
	// foreign is the translation of another program that Trace follows.
	foreign Translation
	// Missing says why the table is missing or unusable; then no rule matches.
	// It is empty if the table is intact.
	Missing string
}

// New returns the table of a family from an observed or a desired state. The
// rules of an observed table are those in the kernel, since it was compared
// with the skeleton rule by rule. A damaged table is reported as missing.
func New(s reconciler.State, f schema.Family) *Table {
	r := &Table{family: f, chains: map[string][]Rule{}, sets: map[object.SetName]*setIndex{},
		Missing: fmt.Sprintf("there is no table %s %s", f.NFT(), object.TableName)}
	r.addSets(AllLayouts(f)...)
	for g, o := range s.Objects() {
		if object.TableFamily(o) != f {
			continue
		}
		switch o := o.(type) {
		case object.Table:
			r.addTable(o)
		case object.Chain:
			r.chains[o.Name()] = ChainRules(o)
			r.addSets(ChainLayouts(o)...)
			// The other chains cancel each other out, or ignore the first packet of a connection.
			switch o.Method {
			case object.MethodHostSource, object.MethodClientSource, object.MethodSameBridge, object.MethodPolicyForward, object.MethodPolicyInput,
				object.MethodPublishedPorts, object.MethodGuardClients, object.MethodGuardMesh, object.MethodGuardBridge:
				r.hooks = append(r.hooks, Chain{Name: o.Name(), Hook: ChainHook(o)})
			}
		case object.Element:
			if l, ok := ChainLayout(f, o.Set); ok { // its chain may come later
				r.addSets(l)
			}
			if set, ok := r.sets[o.Set]; ok {
				set.add(Found{o, g})
			}
		}
	}
	slices.SortStableFunc(r.hooks, func(a, b Chain) int { return cmp.Compare(*a.Hook.Priority, *b.Hook.Priority) })
	return r
}

// addSets adds empty sets, unless they exist.
func (r *Table) addSets(layouts ...Layout) {
	for _, l := range layouts {
		if r.sets[l.Name] == nil {
			r.sets[l.Name] = &setIndex{layout: l, exact: map[string]Found{}}
		}
	}
}

func (r *Table) addTable(t object.Table) {
	if t != object.NewTable(r.family) {
		r.Missing = fmt.Sprintf("%s, not skeleton %d", t, object.SkeletonVersion)
		return
	}
	r.Missing = ""
	for _, c := range Skeleton(r.family) {
		r.chains[c.Name] = c.Rules
		if c.Hook != nil {
			r.hooks = append(r.hooks, c)
		}
	}
}

// AffinityKeys are the affinity entries of a client, as raw keys from the
// kernel.
type AffinityKeys [][]byte

// IsAffinityKeyOf reports whether a key of the set affinity belongs to client.
func IsAffinityKeyOf(f schema.Family, key []byte, client netip.Addr) bool {
	set := setIndex{layout: Layouts(f)[object.SetAffinity]}
	n := len(key) - FieldSlot.width(f) // the id follows the client
	return len(key) == set.width(f) && bytes.HasSuffix(key[:n], client.AsSlice())
}

// AddAffinityKeys adds affinity entries. Without them every client counts as
// new.
func (r *Table) AddAffinityKeys(c AffinityKeys) {
	set := r.sets[object.SetAffinity]
	for _, key := range c {
		f := Found{Element: object.Element{Family: r.family, Set: object.SetAffinity}, Group: clientGroup}
		if decode(set.layout.Key, key, &f.Element) == nil {
			set.exact[string(key)] = f
		}
	}
}

// clientGroup is the group of elements that packets create.
var clientGroup = &reconciler.Group{Name: "client"}

// baseChains returns the base chains of a hook in the order in which they run.
func (r *Table) baseChains(number nftables.ChainHook) []Chain {
	var out []Chain
	for _, c := range r.hooks {
		if *c.Hook.Number == number {
			out = append(out, c)
		}
	}
	return out
}

// setIndex looks up the elements of a set.
type setIndex struct {
	layout Layout
	exact  map[string]Found
	ranges []Found // elements of sets with ranges
}

func (s *setIndex) add(f Found) {
	if s.layout.Interval() || s.layout.EndsWithRange() {
		s.ranges = append(s.ranges, f)
		return
	}
	s.exact[string(encode(s.layout.Key, f.Element))] = f
}

// width returns the length of the set's keys in registers, in bytes.
func (s *setIndex) width(f schema.Family) int {
	n := 0
	for _, p := range s.layout.Key {
		n += p.width(f)
	}
	return n
}

// find returns the element that matches an encoded key.
func (s *setIndex) find(key []byte) (Found, bool) {
	if f, ok := s.exact[string(key)]; ok {
		return f, true
	}
	for _, f := range s.ranges {
		if s.covers(f.Element, key) {
			return f, true
		}
	}
	return Found{}, false
}

// covers reports whether a key is in the element's range. In a concatenation, that must
// hold for each part.
func (s *setIndex) covers(e object.Element, key []byte) bool {
	if s.layout.Interval() {
		a, ok := netip.AddrFromSlice(key)
		return ok && e.Prefix.Contains(a)
	}

	first, end := encode(s.layout.Key, e), encodeEnd(s.layout.Key, e)
	from := 0
	for _, p := range s.layout.Key {
		to := from + p.width(e.Family)
		if bytes.Compare(first[from:to], key[from:to]) > 0 || bytes.Compare(key[from:to], end[from:to]) > 0 {
			return false
		}
		from = to
	}
	return true
}

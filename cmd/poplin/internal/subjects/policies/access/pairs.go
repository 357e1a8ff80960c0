package access

import (
	"cmp"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/changes"
	"github.com/poplin-net/poplin/reconciler/policy"
	"github.com/poplin-net/poplin/schema"
)

// findChanged finds the groups that are altered, or whose policies differ. Two other ends keep their connections.
func (c *comparison) findChanged() {
	known := map[[2]*schema.NetworkPolicy]bool{}
	isSame := func(was, is *schema.NetworkPolicy) bool {
		pair := [2]*schema.NetworkPolicy{was, is}
		if _, found := known[pair]; !found {
			known[pair] = changes.Same(was, is)
		}
		return known[pair]
	}

	for _, d := range policy.Directions() {
		for _, i := range c.existing {
			hasSamePolicies := slices.EqualFunc(c.before.isolating[d][i], c.after.isolating[d][i], isSame)
			if c.list[i].isAltered || !hasSamePolicies || c.before.isolates(d, i) != c.after.isolates(d, i) {
				c.changed[d] = append(c.changed[d], i)
			}
		}
	}

	c.before.setChanged(c.ends, c.changed)
	c.after.setChanged(c.ends, c.changed)
}

// difference is a set of ports that all of some ends lose or gain on all of some others.
type difference struct {
	from, to []int
	ports    portsID
}

// comparePairs compares the pairs of ends of which one has changed. Pods and other addresses are never in one list.
func (c *comparison) comparePairs() (lost, gained []*difference) {
	var losses, gains differences
	for to, destination := range c.list {
		if destination.isNew {
			continue
		}

		peers := c.changed[policy.Egress]
		if c.after.isChanged(policy.Ingress, to) {
			peers = c.after.all
		}

		var loses, gets sources
		for _, from := range peers {
			source := c.list[from]
			if source.isNew || !source.isPod() && !destination.isPod() || from == to && len(source.pods) == 1 {
				continue
			}

			if was, is := c.before.allowed(from, to), c.after.allowed(from, to); was != is {
				loses.add(sourceKey{c.ports.without(was, is), source.isPod()}, from)
				gets.add(sourceKey{c.ports.without(is, was), source.isPod()}, from)
			}
		}
		losses.add(to, loses)
		gains.add(to, gets)
	}
	return losses.merge(c.ends), gains.merge(c.ends)
}

type sourceKey struct {
	ports portsID
	pods  bool
}

// sources collects the ends that lose or gain the same ports of one destination.
type sources struct {
	keys []sourceKey
	ends map[sourceKey][]int
}

func (s *sources) add(key sourceKey, from int) {
	if key.ports == noPorts {
		return
	}

	if s.ends == nil {
		s.ends = map[sourceKey][]int{}
	}
	list := s.ends[key]
	if list == nil {
		s.keys = append(s.keys, key)
	}
	s.ends[key] = append(list, from)
}

// differences has a difference for each destination and set of ports.
type differences []*difference

func (d *differences) add(to int, s sources) {
	for _, key := range s.keys {
		*d = append(*d, &difference{s.ends[key], []int{to}, key.ports})
	}
}

type differenceKey struct {
	from   string // a bit for each end
	ports  portsID
	toPods bool
}

// keys returns the key of a difference with one destination. If that is a single pod, it may count as
// its own source or not, which the second key stands for.
func (d *difference) keys(e *ends) []differenceKey {
	bits := make([]byte, len(e.list)/8+1)
	for _, i := range d.from {
		bits[i/8] |= 1 << (i % 8)
	}

	to := d.to[0]
	out := []differenceKey{{string(bits), d.ports, e.list[to].isPod()}}
	if len(e.list[to].pods) == 1 && e.list[d.from[0]].isPod() {
		bits[to/8] |= 1 << (to % 8)
		out = append(out, differenceKey{string(bits), d.ports, true})
	}
	return out
}

// merge joins the destinations whose sources and ports are the same.
func (d differences) merge(e *ends) []*difference {
	keys := make([][]differenceKey, len(d))
	counts := map[differenceKey]int{}
	for i, one := range d {
		keys[i] = one.keys(e)
		for _, key := range keys[i] {
			counts[key]++
		}
	}

	var out []*difference
	byKey := map[differenceKey]*difference{}
	for i, one := range d {
		key := slices.MaxFunc(keys[i], func(a, b differenceKey) int { return cmp.Compare(counts[a], counts[b]) })
		if first := byKey[key]; first != nil {
			first.to = append(first.to, one.to[0])
			continue
		}

		if key != keys[i][0] {
			at, _ := slices.BinarySearch(one.from, one.to[0])
			one.from = slices.Insert(one.from, at, one.to[0])
		}
		byKey[key] = one
		out = append(out, one)
	}
	return out
}

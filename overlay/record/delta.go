package record

import (
	"slices"

	"github.com/poplin-net/poplin/overlay/ledger"
)

// Delta is one change of a record: State is the one after it.
type Delta struct {
	ledger.State
	// Jump says that the change is too large for one message. Every receiver must
	// request the whole record.
	Jump    bool     `json:"x,omitempty"`
	Head    *Head    `json:"h,omitempty"` // nil if Jump
	Set     []Pod    `json:"s,omitempty"` // added or changed
	Removed []string `json:"d,omitempty"` // NAMESPACE/NAME

	// SameHealth and NewHealth say that Head omits its Health, which can take most of a packet.
	// With SameHealth it has not changed. With NewHealth it did not fit: receivers apply the
	// rest at once, and request the whole record.
	SameHealth bool `json:"k,omitempty"`
	NewHealth  bool `json:"m,omitempty"`

	// Whole says that the record has nothing but Head, so a receiver needs none of the earlier deltas.
	// Diff does not set it.
	Whole bool `json:"w,omitempty"`
}

// Diff returns the change from one state of a record to the next, and the next
// record with its new version.
func Diff(before, next Record) (Delta, Record) {
	next.Version = before.Version + 1
	d := Delta{State: next.State, Head: &next.Head}
	d.Set, d.Removed = diffPods(before.Pods, next.Pods)

	isSame := next.Health == before.Health
	if next.Health != (Health{}) && (isSame || len(Encode(d)) > MaxGossip) {
		d.Head = new(next.Head)
		d.Head.Health = Health{}
		d.SameHealth, d.NewHealth = isSame, !isSame
	}

	if len(Encode(d)) > MaxGossip {
		d = Delta{State: next.State, Jump: true}
	}
	return d, next
}

func diffPods(before, next []Pod) (set []Pod, removed []string) {
	old := make(map[string]Pod, len(before))
	for _, p := range before {
		old[p.key()] = p
	}
	for _, p := range next {
		if o, found := old[p.key()]; !found || !o.Equal(p) {
			set = append(set, p)
		}
		delete(old, p.key())
	}
	for _, p := range before {
		if _, left := old[p.key()]; left {
			removed = append(removed, p.key())
		}
	}
	return set, removed
}

// apply returns the record after the delta, which must be the next change.
func (r Record) apply(d Delta) Record {
	health := r.Health
	r.Head = *d.Head
	if d.SameHealth || d.NewHealth {
		r.Health = health
	}
	r.Partial = r.Partial || d.NewHealth

	if len(d.Set) == 0 && len(d.Removed) == 0 {
		return r
	}
	changed := func(p Pod) bool {
		return slices.Contains(d.Removed, p.key()) || slices.ContainsFunc(d.Set, func(o Pod) bool { return o.key() == p.key() })
	}
	r.Pods = sortPods(append(slices.DeleteFunc(slices.Clone(r.Pods), changed), d.Set...))
	return r
}

package record

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/poplin-net/poplin/overlay/ledger"
)

// Set holds the latest record of each installation. A node has one, or two for
// a while after it was reinstalled.
type Set struct {
	byNode map[string][]Record
	// pending holds deltas, by version, that arrived before their predecessors:
	// memberlist sends large messages first, and UDP reorders.
	pending map[ledger.Key]map[uint64]Delta
	// incomplete holds when to request a record that is partial, or of which deltas are missing.
	incomplete map[ledger.Key]time.Time
}

// NewSet returns an empty set.
func NewSet() *Set {
	return &Set{map[string][]Record{}, map[ledger.Key]map[uint64]Delta{}, map[ledger.Key]time.Time{}}
}

const (
	// maxPending is the largest number of pending deltas of one record.
	maxPending = 32
	// reorderWait is how long a missing delta may be late.
	reorderWait = 300 * time.Millisecond
	// requestEvery is how often a record is requested until it arrives.
	requestEvery = time.Second
)

// Get returns the record of an installation.
func (s *Set) Get(key ledger.Key) (Record, bool) {
	for _, r := range s.byNode[key.Node] {
		if r.ID == key.ID {
			return r, true
		}
	}
	return Record{}, false
}

// OfNode lists the records of all installations of a node.
func (s *Set) OfNode(name string) []Record { return s.byNode[name] }

// All returns all records in no particular order.
func (s *Set) All() iter.Seq[Record] {
	return func(yield func(Record) bool) {
		for _, records := range s.byNode {
			for _, r := range records {
				if !yield(r) {
					return
				}
			}
		}
	}
}

// Sorted lists all records by node and ID.
func (s *Set) Sorted() []Record {
	return slices.SortedFunc(s.All(), func(a, b Record) int {
		return cmp.Or(cmp.Compare(a.Node, b.Node), cmp.Compare(a.ID, b.ID))
	})
}

// Lacks reports whether the state is later than the record in the set.
func (s *Set) Lacks(state ledger.State) bool {
	r, found := s.Get(state.Key())
	return !found || r.Before(state)
}

// Put stores a whole record, with the pending deltas that follow it, and
// returns the result.
func (s *Set) Put(r Record) Record {
	r = s.advance(r)
	if len(s.pending[r.Key()]) == 0 {
		delete(s.incomplete, r.Key())
	}
	records := s.byNode[r.Node]
	if i := slices.IndexFunc(records, func(o Record) bool { return o.ID == r.ID }); i >= 0 {
		records[i] = r
		return r
	}
	s.byNode[r.Node] = append(records, r)
	return r
}

// Remove deletes the record of an installation, and its pending deltas.
func (s *Set) Remove(key ledger.Key) {
	delete(s.pending, key)
	delete(s.incomplete, key)

	s.byNode[key.Node] = slices.DeleteFunc(s.byNode[key.Node], func(r Record) bool { return r.ID == key.ID })
	if len(s.byNode[key.Node]) == 0 {
		delete(s.byNode, key.Node)
	}
}

// IsNew reports whether the delta is neither applied nor pending.
func (s *Set) IsNew(d Delta) bool {
	_, pending := s.pending[d.Key()][d.Version]
	return !pending && s.Lacks(d.State)
}

// Apply takes in a new delta. It returns the record and whether it changed; a
// delta whose predecessors are missing changes nothing yet.
func (s *Set) Apply(d Delta, now time.Time) (r Record, changed bool) {
	key := d.Key()
	before, found := s.Get(key)
	if !found || before.Generation < d.Generation {
		before = Record{}
		before.State = d.State
		before.Version = 0
	}
	if d.Whole && !d.Jump && d.Version > before.Version {
		before = Record{}
		before.State = d.State
		before.Version = d.Version - 1
		s.advance(before) // drops the earlier deltas
	}

	s.addPending(d)
	r = s.advance(before)
	if r.Version > before.Version {
		r, changed = s.Put(r), true
	}
	if d.Jump {
		s.request(key, now)
	} else if len(s.pending[key]) > 0 {
		s.request(key, now.Add(reorderWait))
	}
	return r, changed
}

func (s *Set) addPending(d Delta) {
	key := d.Key()
	if s.pending[key] == nil {
		s.pending[key] = map[uint64]Delta{}
	}
	if len(s.pending[key]) < maxPending {
		s.pending[key][d.Version] = d
	}
}

// advance applies the pending deltas that follow the record, up to a jump, and
// drops those that it already includes.
func (s *Set) advance(r Record) Record {
	pending := s.pending[r.Key()]
	for {
		d, found := pending[r.Version+1]
		if !found || d.Jump || d.Generation != r.Generation {
			break
		}
		r = r.apply(d)
	}
	maps.DeleteFunc(pending, func(_ uint64, d Delta) bool { return !r.Before(d.State) })
	if len(pending) == 0 {
		delete(s.pending, r.Key())
	}
	return r
}

// Expect says that the node has published this state. The record is requested
// unless the missing deltas arrive soon.
func (s *Set) Expect(state ledger.State, now time.Time) {
	if s.Lacks(state) {
		s.request(state.Key(), now.Add(reorderWait))
	}
}

// request schedules a request unless there is one already.
func (s *Set) request(key ledger.Key, at time.Time) {
	if s.incomplete[key].IsZero() {
		s.incomplete[key] = at
	}
}

// DueRequests lists the nodes whose records are to be requested now. Those of
// installations that are not alive are given up; other peers may have them.
func (s *Set) DueRequests(now time.Time, alive func(ledger.Key) bool) []string {
	for r := range s.All() {
		if r.Partial && alive(r.Key()) {
			s.request(r.Key(), now)
		}
	}

	var out []string
	for key, at := range s.incomplete {
		if !alive(key) {
			delete(s.incomplete, key)
			delete(s.pending, key)
		} else if !now.Before(at) {
			s.incomplete[key] = now.Add(requestEvery)
			out = append(out, key.Node)
		}
	}
	return out
}

// Complete reports whether no record has to be requested.
func (s *Set) Complete() bool { return len(s.incomplete) == 0 }

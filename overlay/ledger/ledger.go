// Package ledger decides which node owns which pod subnet. It is pure: it
// reads no files, sends no messages, and gets the time as a parameter.
//
// Each node claims subnets for itself and publishes its claims in an Entry. A
// Ledger merges the entries of all nodes. Merging is commutative, associative
// and idempotent, so nodes that have received the same entries compute the
// same owners, in any order of arrival. Of two claims that
// overlap, the one with the earlier epoch wins; but a proposed claim yields to a
// confirmed one.
//
// A Claimer decides about the claims of one node:
//
//	          not contested, and
//	          every peer agrees
//	Proposed ───────────────────▶ Confirmed
//	    │                             │
//	    │   another node wins, or     │
//	    └──── the claim is void ──────┘
//	                  ▼
//	                Lost ──▶ dropped once no pod uses the subnet
//	                  └────▶ Proposed, if the subnet is free and no operator released it
//
// A Tombstone voids claims: an operator releases them, or their node has left
// the cluster.
package ledger

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/gaissmai/bart"
)

// Owner says which node owns a claimed subnet.
type Owner struct {
	Prefix netip.Prefix `json:"prefix"`
	Node   string       `json:"node"`
}

// NodeClaim is a claim with the installation that made it.
type NodeClaim struct {
	Claim
	Key
}

// comparePriority sorts claims; the first of two that overlap wins. It is the
// same total order at every node: the earlier epoch, then the lower node ID.
// Name and subnet matter only where an ID was cloned.
func comparePriority(a, b NodeClaim) int {
	return cmp.Or(
		cmp.Compare(a.Epoch, b.Epoch),
		cmp.Compare(a.ID, b.ID),
		cmp.Compare(a.Node, b.Node),
		a.Prefix.Compare(b.Prefix),
	)
}

// Ledger is the set of all claims that a node knows. It keeps the latest entry
// of each installation, and the latest tombstone of each node and subnet. It
// knows neither who is alive nor what the documents say.
//
// A reinstalled node has two entries. The later installation takes over the
// claims of the earlier one by repeating them and naming it in Entry.Replaces,
// which voids the earlier entry.
type Ledger struct {
	entries    map[Key]Entry
	order      []Key // of entries, as they arrived
	tombstones map[string]Stamp
	clocks     map[string]Stamp // latest stamp in an entry of each node
	// claims caches the result of Claims; nil: outdated. Each round of a node needs
	// it several times, and with 1,000 nodes it takes 1 ms.
	claims []NodeClaim
	// ranked caches claims in the order of their priority; nil: outdated. Sorting them took a tenth of a round.
	ranked  []NodeClaim
	compare func(a, b NodeClaim) int
}

// New returns an empty ledger.
func New() *Ledger {
	return &Ledger{entries: map[Key]Entry{}, tombstones: map[string]Stamp{}, clocks: map[string]Stamp{}, compare: comparePriority}
}

// Put stores the entry if it is later than the one of the same installation,
// and reports whether it was.
func (l *Ledger) Put(e Entry) bool {
	old, found := l.entries[e.Key()]
	if found && e.compare(old) <= 0 {
		return false
	}
	if !found {
		l.order = append(l.order, e.Key())
	}
	if !slices.Equal(old.Claims, e.Claims) || !slices.Equal(old.Replaces, e.Replaces) || old.Birth != e.Birth {
		l.claims = nil
	}
	l.entries[e.Key()] = e
	l.clocks[e.Node] = max(l.clocks[e.Node], e.Stamp)
	return true
}

// Backdated returns the latest epoch of the new claims in an entry that have a false
// epoch and would take a confirmed subnet from another node, or zero if there are
// none. The epoch of a new claim is false unless it is later than all stamps that the
// node published before, because the clock of a node never goes back.
func (l *Ledger) Backdated(e Entry) Stamp {
	if e.compare(l.entries[e.Key()]) <= 0 {
		return 0
	}
	var latest Stamp
	for _, c := range e.Claims {
		isKnown := slices.ContainsFunc(l.order, func(k Key) bool {
			return k.Node == e.Node && slices.ContainsFunc(l.entries[k].Claims, func(o Claim) bool { return o.Prefix == c.Prefix && o.Epoch == c.Epoch })
		})
		if isKnown || c.Epoch > l.clocks[e.Node] {
			continue
		}
		wins := slices.ContainsFunc(l.Claims(), func(o NodeClaim) bool {
			return o.Node != e.Node && o.Confirmed && o.Epoch >= c.Epoch && o.Prefix.Overlaps(c.Prefix)
		})
		if wins {
			latest = max(latest, c.Epoch)
		}
	}
	return latest
}

// Bury stores the tombstone if it is later than the one of the same node or
// subnet, and reports whether it was.
func (l *Ledger) Bury(t Tombstone) bool {
	if t.Clock <= l.tombstones[t.What] {
		return false
	}
	l.tombstones[t.What] = t.Clock
	l.claims = nil
	return true
}

// Remove deletes the entry of an installation.
func (l *Ledger) Remove(key Key) {
	delete(l.entries, key)
	delete(l.clocks, key.Node)
	l.claims = nil
	l.order = slices.DeleteFunc(l.order, func(k Key) bool { return k == key })
}

// Entry returns the entry of an installation, or the zero value if there is none.
func (l *Ledger) Entry(key Key) Entry { return l.entries[key] }

// Entries lists the entries in the order in which they arrived.
func (l *Ledger) Entries() []Entry {
	out := make([]Entry, len(l.order))
	for i, key := range l.order {
		out[i] = l.entries[key]
	}
	return out
}

// Tombstone returns the clock of the tombstone of a node or a subnet, or zero
// if there is none.
func (l *Ledger) Tombstone(what string) Stamp { return l.tombstones[what] }

// Tombstones lists all tombstones, sorted by what they void.
func (l *Ledger) Tombstones() []Tombstone {
	out := make([]Tombstone, 0, len(l.tombstones))
	for _, what := range slices.Sorted(maps.Keys(l.tombstones)) {
		out = append(out, Tombstone{what, l.tombstones[what]})
	}
	return out
}

// Len returns the number of entries and of tombstones.
func (l *Ledger) Len() (entries, tombstones int) { return len(l.entries), len(l.tombstones) }

// isVoid reports whether a tombstone voids the claim of a node.
func (l *Ledger) isVoid(node string, c Claim) bool {
	return c.Epoch <= l.tombstones[node] || len(l.tombstones) > 0 && c.Epoch <= l.tombstones[c.Prefix.String()]
}

// Needed reports whether the entry has claims that no tombstone voids, or
// voids an entry of an earlier installation that the ledger still has.
func (l *Ledger) Needed(e Entry) bool {
	return slices.ContainsFunc(e.Claims, func(c Claim) bool { return !l.isVoid(e.Node, c) }) ||
		slices.ContainsFunc(l.Entries(), e.supersedes)
}

// Claims lists the claims that neither a tombstone nor a later installation
// voids, in the order in which their entries arrived. They may overlap. The
// caller must not change the slice.
func (l *Ledger) Claims() []NodeClaim {
	if l.claims != nil {
		return l.claims
	}
	successors := map[string][]Entry{}
	for _, e := range l.entries {
		if len(e.Replaces) > 0 {
			successors[e.Node] = append(successors[e.Node], e)
		}
	}
	l.claims = []NodeClaim{}
	l.ranked = nil
	for _, key := range l.order {
		e := l.entries[key]
		if slices.ContainsFunc(successors[e.Node], func(s Entry) bool { return s.supersedes(e) }) {
			continue
		}
		for _, c := range e.Claims {
			if !l.isVoid(e.Node, c) {
				l.claims = append(l.claims, NodeClaim{c, key})
			}
		}
	}
	return l.claims
}

// winners resolves the claims in the pod ranges by priority. Each wins that
// overlaps neither a pinned subnet nor an earlier winner. Nodes that the documents
// do not name win nothing.
func (l *Ledger) winners(p Policy) []NodeClaim {
	all := l.Claims()
	if l.ranked == nil {
		l.ranked = slices.SortedStableFunc(slices.Values(all), l.compare)
	}

	var taken bart.Lite
	for _, pinned := range p.Pinned {
		taken.Insert(pinned)
	}

	won := make([]NodeClaim, 0, len(all))
	for _, c := range l.ranked {
		if p.counts(c) && (len(p.Nodes) == 0 || p.Nodes[c.Node]) && !taken.OverlapsPrefix(c.Prefix) {
			taken.Insert(c.Prefix)
			won = append(won, c)
		}
	}
	return won
}

// Owners lists who owns which subnet, sorted by subnet. Claims that overlap a
// pinned subnet, or are outside the pod ranges, are ignored.
func (l *Ledger) Owners(p Policy) []Owner {
	won := l.winners(p)
	out := make([]Owner, len(won))
	for i, c := range won {
		out[i] = Owner{c.Prefix, c.Node}
	}
	slices.SortFunc(out, func(a, b Owner) int { return a.Prefix.Compare(b.Prefix) })
	return out
}

// Digest returns 16 hexadecimal digits that are equal at two nodes if they
// know the same valid claims and the same tombstones. Versions and stages do
// not count, so the digest changes only when a subnet changes hands.
func (l *Ledger) Digest() string {
	all := slices.Clone(l.Claims())
	slices.SortFunc(all, comparePriority)
	h := sha256.New()
	for _, c := range all {
		fmt.Fprintf(h, "%s %s %s %d\n", c.Node, c.ID, c.Prefix, c.Epoch)
	}
	for _, t := range l.Tombstones() {
		fmt.Fprintf(h, "%s %d\n", t.What, t.Clock)
	}
	return hex.EncodeToString(h.Sum(nil)[:8])
}

// Latest returns the latest stamp in the ledger. A clock observes it after a
// restart.
func (l *Ledger) Latest() Stamp {
	var s Stamp
	for _, e := range l.entries {
		s = max(s, e.Latest())
	}
	for _, at := range l.tombstones {
		s = max(s, at)
	}
	return s
}

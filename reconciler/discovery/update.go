package discovery

import (
	"maps"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/reconciler/services"
)

// changedServices returns the services that may have other records than before, as they were and as they are.
// Both lists are sorted by name.
func changedServices(before, after []*services.Service) (removed, added []*services.Service) {
	for len(before) > 0 && len(after) > 0 {
		a, b := before[0], after[0]
		switch {
		case a == b || a.Document == b.Document && slices.EqualFunc(a.Headless, b.Headless, services.HeadlessEndpoint.Equal):
			before, after = before[1:], after[1:]
		case a.Document.Name.Compare(b.Document.Name) <= 0:
			removed, before = append(removed, a), before[1:]
		default:
			added, after = append(added, b), after[1:]
		}
	}
	return append(removed, before...), append(added, after...)
}

// replaceServices replaces the records of some services, and reports whether the new ones differ. t may share its
// maps and lists with a table that is in use, so they are copied before a change. Among 10,000 services, that
// takes a tenth of the time of a new table; see BenchmarkUpdate.
func (t *Table) replaceServices(removed, added []*services.Service) (changed bool) {
	before, after := t.recordsOf(removed), t.recordsOf(added)
	if maps.EqualFunc(before, after, slices.Equal) {
		return false
	}

	t.names, t.children = maps.Clone(t.names), maps.Clone(t.children)
	for name, list := range before {
		t.remove(name, list)
	}
	for name, list := range after {
		if own, exists := t.names[name]; exists {
			t.names[name] = slices.Clone(own)
		}
		for _, e := range list {
			t.add(name, e)
		}
		t.names[name] = sortEntries(t.names[name])
	}
	return true
}

// recordsOf returns the sorted records of services by name. No two services have the same record.
func (t *Table) recordsOf(list []*services.Service) map[string][]entry {
	part := &Table{domain: t.domain, names: map[string][]entry{}}
	for _, s := range list {
		part.addService(s)
	}

	part.sortRecords()
	return part.names
}

// remove removes sorted records from a name, and then the names that have neither records nor a name below them.
func (t *Table) remove(name string, records []entry) {
	rest := slices.DeleteFunc(slices.Clone(t.names[name]), func(e entry) bool {
		_, found := slices.BinarySearchFunc(records, e, entry.compare)
		return found
	})
	if t.names[name] = rest; len(rest) == 0 {
		t.count--
	}

	for len(t.names[name]) == 0 && t.children[name] == 0 {
		delete(t.names, name)
		delete(t.children, name)
		if t.zoneOf(name) == "" {
			return
		}

		_, name, _ = strings.Cut(name, ".")
		t.children[name]--
	}
}

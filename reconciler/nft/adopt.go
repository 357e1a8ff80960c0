package nft

import (
	"fmt"
	"slices"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// groupName is the group of observed objects that belong to no known group.
const groupName = "nft"

// updateSeen updates seen with the tables that were read. It keeps the objects
// of families that were not.
func (t *Target) updateSeen(tables map[schema.Family]tableContent) {
	var objects []reconciler.Object
	for _, f := range ruleset.Families() {
		table, wasRead := tables[f]
		if !wasRead {
			objects = append(objects, objectsOfFamily(t.seen, f)...)
			continue
		}
		delete(t.foreign, f)
		delete(t.tables, f)
		delete(t.handles, f)
		if table.exists && table.version == 0 {
			t.foreign[f] = true
		}
		if list := table.objects(f); len(list) > 0 {
			objects = append(objects, list...)
			t.tables[f] = list[0].(object.Table)
			t.handles[f] = table.handle
		}
	}
	t.seen = regroup(objects, t.desired)
	t.protection.noteRead(tables, t.seen)
}

// Adopt makes Observe return the groups of desired, if the tables have exactly their objects.
func (t *Target) Adopt(desired reconciler.State) {
	t.mu.Lock()
	defer t.mu.Unlock()

	if len(reconciler.Diff(t.seen, desired)) == 0 {
		t.seen, t.desired = desired, desired
	}
}

// conflict describes a family's table that belongs to another program.
func conflict(f schema.Family) reconciler.Conflict {
	return reconciler.Conflict{
		Key:    object.Table{Family: f},
		What:   fmt.Sprintf("table %s %s already exists and was not created by poplin", f.NFT(), object.TableName),
		Remedy: fmt.Sprintf("nft delete table %s %s", f.NFT(), object.TableName),
	}
}

// regroup returns a state of objects. It reuses the groups of known that are
// complete and puts all other objects into one group.
func regroup(objects []reconciler.Object, known reconciler.State) reconciler.State {
	present := make(map[reconciler.Object]bool, len(objects))
	for _, o := range objects {
		present[o] = true
	}
	var groups []*reconciler.Group
	for g := range known.Groups() {
		if slices.ContainsFunc(g.Objects, func(o reconciler.Object) bool { return !present[o] }) {
			continue
		}
		groups = append(groups, g)
		for _, o := range g.Objects {
			delete(present, o)
		}
	}
	rest := &reconciler.Group{Name: groupName}
	for _, o := range objects {
		if present[o] {
			rest.Objects = append(rest.Objects, o)
		}
	}
	return reconciler.NewState(append(groups, rest)...)
}

func objectsOfFamily(s reconciler.State, f schema.Family) []reconciler.Object {
	var out []reconciler.Object
	for _, o := range s.Objects() {
		if object.TableFamily(o) == f {
			out = append(out, o)
		}
	}
	return out
}

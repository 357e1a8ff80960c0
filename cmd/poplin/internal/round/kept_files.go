package round

import (
	"maps"
	"slices"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
)

// withKeptFiles adds those of some files to a desired state that exist, and that it lacks. They stay as they are.
func withKeptFiles(desired, observed reconciler.State, paths []string) reconciler.State {
	if len(paths) == 0 {
		return desired
	}

	kept := map[string]reconciler.Object{}
	for _, o := range observed.Objects() {
		if f, isFile := o.(object.File); isFile && slices.Contains(paths, f.Path) {
			kept[f.Path] = f
		}
	}
	for _, o := range desired.Objects() {
		if f, isFile := o.(object.File); isFile {
			delete(kept, f.Path)
		}
	}

	var groups []*reconciler.Group
	for _, path := range slices.Sorted(maps.Keys(kept)) {
		groups = append(groups, &reconciler.Group{Name: "kept file " + path, Objects: []reconciler.Object{kept[path]}})
	}
	return desired.Replace(nil, groups)
}

//gate:norace The package has no goroutines.

package places

import (
	"slices"
	"testing"

	"github.com/poplin-net/poplin/schema"
)

func TestPlace(t *testing.T) {
	for place, isValid := range map[Place]bool{
		"volume:shop_db": true, "path:/srv/a:b": true, AnonymousAt("shop", "db", "/data"): true, "node:alpha": true,
		"": false, "shop_db": false, "volume:": false, "Volume:db": false, ":db": false,
	} {
		if place.IsValid() != isValid || (isValid && place.Kind().Named(place.Name()) != place) {
			t.Errorf("%q has the kind %q and the name %q; valid: %v", place, place.Kind(), place.Name(), place.IsValid())
		}
	}
}

func TestList(t *testing.T) {
	read := func(value string) List {
		return ListOf(&schema.Project{Meta: schema.Meta{Annotations: map[string]string{LeaveBehind: value}}}, LeaveBehind)
	}

	for value, want := range map[string]List{
		"":                          nil,
		" ,\n":                      nil,
		"node:a, volume:b\nnode:c,": {"node:a", "volume:b", "node:c"},
		"path:/a%2Cb, path:/c d":    {"path:/a,b", "path:/c d"},
	} {
		if got := read(value); !slices.Equal(got, want) || !slices.Equal(read(got.String()), want) {
			t.Errorf("%q: got %q, which prints as %q", value, []Place(got), got.String())
		}
	}

	if list := read("path:/a/b"); !list.Has("path:/a/b") || list.Has("path:/a") || list.Has("path:/a/b/c") {
		t.Error("an entry must count for its own place, and for no other")
	}
}

func TestAnnotateWritesYAML(t *testing.T) {
	const want = "give the Project the annotation `data.poplin/leave-behind: \"node:a, path:/\\\"b\\\\%2C\"`"
	if got := (List{"node:a", `path:/"b\,`}).Annotate(LeaveBehind); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

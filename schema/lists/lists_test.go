//gate:norace The package has no goroutines.

package lists

import (
	"net/netip"
	"slices"
	"strconv"
	"testing"
)

func TestSearch(t *testing.T) {
	sorted := Map([]string{"10.0.0.1", "10.0.0.3", "10.0.0.5"}, netip.MustParseAddr)
	for _, a := range sorted {
		if got := Search(sorted, a); got != a {
			t.Errorf("Search(%s) = %s", a, got)
		}
		if got := Search(sorted, a.Next()); got.IsValid() {
			t.Errorf("Search(%s) = %s, want none", a.Next(), got)
		}
	}
}

func TestSelections(t *testing.T) {
	list := []int{1, 2, 3, 4}
	isEven := func(n int) bool { return n%2 == 0 }

	if First(list, isEven) != 2 || First(list[:1], isEven) != 0 {
		t.Error("First returns neither the first match nor zero")
	}
	if got := Filter(list, isEven); !slices.Equal(got, []int{2, 4}) || Count(list, isEven) != 2 {
		t.Errorf("Filter = %v, Count = %d", got, Count(list, isEven))
	}
	if got := Without(list, []int{1, 4, 5}); !slices.Equal(got, []int{2, 3}) {
		t.Errorf("Without = %v", got)
	}
	if !slices.Equal(list, []int{1, 2, 3, 4}) {
		t.Errorf("the list has changed to %v", list)
	}
}

// JSON and reflect.DeepEqual tell nil from an empty list.
func TestEmptyResultsAreNil(t *testing.T) {
	if Map([]int{}, strconv.Itoa) != nil || Filter([]int{1}, func(int) bool { return false }) != nil {
		t.Error("an empty result is not nil")
	}
}

func TestAppendNew(t *testing.T) {
	if got := AppendNew([]int{2, 1}, 3, 1, 3, 4); !slices.Equal(got, []int{2, 1, 3, 4}) {
		t.Errorf("AppendNew = %v", got)
	}
}

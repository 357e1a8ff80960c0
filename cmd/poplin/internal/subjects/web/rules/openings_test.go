//gate:norace The package has no goroutines.

package rules

import (
	"testing"

	"github.com/poplin-net/poplin/schema"
)

func TestUnexaminedOverlapCountsAsAnOpening(t *testing.T) {
	restricted := &schema.Route{Match: schema.MatchPattern, Path: "/[^/]+/admin", Guarded: true, Refusal: "a snippet"}
	open := &schema.Route{Match: schema.MatchPrefix, Path: "/shop"}
	before, after := &schema.Config{Routes: []*schema.Route{restricted, open}}, &schema.Config{Routes: []*schema.Route{open}}

	for _, budget := range []int{0, 1} {
		if got := openings(before, after, budget); len(got) != 1 || got[0].Now != open {
			t.Errorf("budget %d: got %+v", budget, got)
		}
	}
}

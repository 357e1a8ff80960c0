package outage

import (
	"testing"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
)

func TestCompatibleSections(t *testing.T) {
	var set sectionSet
	set.add((&Route{Route: new(ingress.Route)}).sectionOf("GET", "/orders/7"))

	if want := (sectionSet{4: 512, 13: 1, 14: 32768}); set != want {
		t.Errorf("the saved set: got %v, want %v", set, want)
	}
}

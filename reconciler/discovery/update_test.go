package discovery_test

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/poplin-net/poplin/reconciler/discovery"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/schema"
)

// withService returns the input with a copy of its second service, which edit may change.
func withService(in discovery.Input, edit func(*schema.Service)) discovery.Input {
	document := *in.Services[1].Document
	edit(&document)

	in.Services = slices.Clone(in.Services)
	in.Services[1] = &services.Service{Document: &document}
	return in
}

func TestDocumentWithTheSameRecordsIsNoChange(t *testing.T) {
	in, zone := many(20), discovery.NewZone()
	zone.Update(in)

	if zone.Update(withService(in, func(s *schema.Service) { s.Place.Line++ })) {
		t.Error("the table has changed")
	}
}

// TestChangeBuildsOnlyItsRecords counts allocations. The copy of the names takes a few for each thousand.
func TestChangeBuildsOnlyItsRecords(t *testing.T) {
	for _, count := range []int{100, 1000} {
		one, zone := many(count), discovery.NewZone()
		two := withService(one, func(s *schema.Service) { s.ClusterIPs = []netip.Addr{netip.MustParseAddr("10.97.0.1")} })

		allocations := testing.AllocsPerRun(2, func() {
			if !zone.Update(one) || !zone.Update(two) {
				t.Error("the table has not changed")
			}
		})
		if allocations > 600 {
			t.Errorf("two changes among %d services take %.0f allocations", count, allocations)
		}
	}
}

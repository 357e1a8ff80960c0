package daemon

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/poplin-net/poplin/reconciler/goldentest"
)

// TestDNSHistory checks which addresses stay although the server has a current one.
func TestDNSHistory(t *testing.T) {
	a, b, both := goldentest.Addresses("10.96.0.10"), goldentest.Addresses("10.97.0.10"), goldentest.Addresses("10.96.0.10", "10.97.0.10")
	one, two := map[string]uint64{"old": 1}, map[string]uint64{"old": 1, "new": 2}
	released := dnsHistory{Pods: map[uint64][]netip.Addr{1: both}}

	for name, h := range map[string]dnsHistory{
		"a change":                         dnsHistory{}.update(one, b).update(one, a),
		"one of two addresses goes":        dnsHistory{}.update(one, both).update(one, a),
		"a pod started before the revert":  dnsHistory{}.update(one, a).update(two, b).update(two, a),
		"the order of 0.1.0 means nothing": released.update(one, a).update(one, a),
	} {
		if got := h.addresses(); !slices.Equal(got, both) {
			t.Errorf("%s: got %v, want %v", name, got, both)
		}
	}
}

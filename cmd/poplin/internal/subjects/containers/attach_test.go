package containers

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
)

func TestEachAddressOfAContainerHasItsGateway(t *testing.T) {
	want := []netip.Addr{netip.MustParseAddr("10.244.1.1"), netip.MustParseAddr("fd00::1")}
	pod := &reconciler.Group{Objects: []reconciler.Object{
		object.Route{Destination: netip.MustParsePrefix("0.0.0.0/0"), Gateway: want[0]},
		object.Route{Destination: netip.MustParsePrefix("10.244.1.0/24"), Gateway: want[0]},
		object.Route{Destination: netip.MustParsePrefix("::/0"), Gateway: want[1]},
	}}

	if got := networkIn(pod, "resolv.conf").Gateways; !slices.Equal(got, want) {
		t.Errorf("gateways are %v, want %v", got, want)
	}
}

package nft

import (
	"net/netip"
	"testing"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

func TestEstablishedConnectionsAreReset(t *testing.T) {
	service := netip.MustParseAddrPort("10.96.0.54:5432")
	old, next := netip.MustParseAddrPort("192.0.2.1:5432"), netip.MustParseAddrPort("192.0.2.2:5432")
	element := func(set object.SetName, slot uint32, target netip.AddrPort) object.Element {
		return object.Element{
			Family: schema.IPv4, Set: set, Address: service.Addr(), Protocol: schema.TCP, Port: service.Port(), Slot: slot, Target: target,
		}
	}

	for name, test := range map[string]struct {
		removed, remaining object.Element
		want               bool
	}{
		"no longer selected":    {element(object.SetStandby, 0, old), element(object.SetStandby, 0, next), true},
		"not ready":             {element(object.SetEndpoints, 0, old), element(object.SetStandby, 0, old), false},
		"in another slot":       {element(object.SetStandby, 1, old), element(object.SetStandby, 0, old), false},
		"annotation removed":    {element(object.SetStandby, 0, old), element(object.SetEndpoints, 0, old), false},
		"without an annotation": {element(object.SetEndpoints, 0, old), element(object.SetEndpoints, 0, next), false},
		"paused with affinity":  {element(object.SetStandby, object.FirstID, old), element(object.SetEndpoints, 0, next), false},
	} {
		changes := newFrontendChanges()
		desired := reconciler.NewState(&reconciler.Group{Name: "db", Objects: []reconciler.Object{test.remaining}})
		changes.add(reconciler.Plan{{Verb: reconciler.Delete, Before: test.removed, Group: "db"}}, desired)

		c := connection{protocol: schema.TCP, to: service, endpoint: old, translated: true, replied: true}
		if got := changes.stale(c, nil); got != test.want {
			t.Errorf("%s: the connection is stale: %t, want %t", name, got, test.want)
		}

		c.endpoint = next
		if changes.stale(c, nil) {
			t.Errorf("%s: a connection to another endpoint is stale", name)
		}
	}
}

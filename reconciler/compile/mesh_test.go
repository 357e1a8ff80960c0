package compile

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/poplin-net/poplin/reconciler/object"
)

func meshInput(t *testing.T) Input {
	all := loadScenarios(t)
	return all[slices.IndexFunc(all, func(s scenario) bool { return s.name == "mesh" })].input(t, false)
}

func TestRelayIsCalledInSharedFamily(t *testing.T) {
	in := meshInput(t)
	in.Host.Underlay.Addresses = []netip.Addr{netip.MustParseAddr("192.168.1.10"), netip.MustParseAddr("2001:db8:1::10")}

	want := netip.MustParseAddrPort("[2001:db8::10]:51820")
	relay := in.View.Peer(in.Config.Relays()[0])
	relay.Underlay = []netip.Addr{want.Addr()}
	relay.Endpoints = []netip.AddrPort{want}

	var got netip.AddrPort
	for _, o := range New().Compile(in).State.Group("peer " + relay.Name).Objects {
		if p, isPeer := o.(object.WireGuardPeer); isPeer && p.Device == WireGuardDevice {
			got = p.Endpoint
		}
	}
	if got != want {
		t.Errorf("calls %s", got)
	}
}

func TestRoutesFollowMeasuredMTU(t *testing.T) {
	in, compiler := meshInput(t), New()
	in.View.Self.Relayed = []string{"office"}
	relay := in.Config.Relays()[0]
	full := compiler.Compile(in).FullMTUs

	for _, c := range []struct {
		measured        map[string]int
		direct, relayed int
	}{
		{map[string]int{relay: 1344}, 1344, 1280},
		{map[string]int{"office": 1200}, full[relay], 1200},
		{map[string]int{relay: 200}, 552, 552},
		{nil, full[relay], full["office"]},
	} {
		in.View.Self.PathMTUs = c.measured
		result := compiler.Compile(in)

		for peer, want := range map[string]int{relay: c.direct, "office": c.relayed} {
			got := result.State.Group("peer " + peer).Objects[0].(object.Route).MTU
			if got != want || result.FullMTUs[peer] != full[peer] {
				t.Errorf("%v: the route to %s has %d of %d, want %d of %d", c.measured, peer, got, result.FullMTUs[peer], want, full[peer])
			}
		}
	}
}

func TestRelayHasShortQueue(t *testing.T) {
	for isRelay, want := range map[bool]int{false: tunnelQueue, true: relayQueue} {
		in := meshInput(t)
		in.Host.KernelWireGuard = false
		in.Config.Node(in.Host.Node).Relay = isRelay

		link := New().Compile(in).State.Group("tunnel " + WireGuardDevice).Objects[0].(object.Link)
		if link.QueueLength != want {
			t.Errorf("relay: %t; a queue of %d packets, want %d", isRelay, link.QueueLength, want)
		}
	}
}

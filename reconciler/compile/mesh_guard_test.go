package compile

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

func TestOnlyMembersReachMeshAddresses(t *testing.T) {
	all := loadScenarios(t)
	mesh := all[slices.IndexFunc(all, func(s scenario) bool { return s.name == "mesh" })]
	rules := ruleset.New(New().Compile(mesh.input(t, false)).State, schema.IPv4)

	own := schema.MeshAddress("home", "")
	member := schema.MeshAddress("office", "").String()
	for _, c := range []struct {
		name, link, from, to string
		want                 ruleset.Outcome
	}{
		{"a member", WireGuardDevice, member, own.String(), ruleset.Delivered},
		{"a member through a relay", object.RelayDevice, member, own.String(), ruleset.Delivered},
		{"a pod", "poplin-br0", "10.244.1.2", own.String(), ruleset.Dropped},
		{"a pod to a member", "poplin-br0", "10.244.1.2", member, ruleset.Dropped},
		{"a pod of a member", WireGuardDevice, "10.244.2.2", own.String(), ruleset.Dropped},
		{"a host of the LAN", "eth0", "192.168.1.77", own.String(), ruleset.Dropped},
		{"a member's address on the LAN", "eth0", member, own.String(), ruleset.Dropped},
		{"a member's address on the LAN, to the host", "eth0", member, "192.168.1.10", ruleset.Dropped},
	} {
		packet := ruleset.Packet{
			Link: c.link, Protocol: schema.TCP, Source: netip.MustParseAddr(c.from), Destination: netip.MustParseAddrPort(c.to + ":22"),
		}
		trace, err := rules.Trace(packet, func(a netip.Addr) ruleset.Hop { return ruleset.Hop{Local: a.String() != member} })
		if err != nil {
			t.Fatal(err)
		}

		if got := trace.Paths[0].Outcome; got != c.want {
			t.Errorf("%s: %s, want %s", c.name, got, c.want)
		}
	}
}

package explain

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/health/monitor/filters"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round/roundtest"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/goldentest"
	"github.com/poplin-net/poplin/schema"
)

// relayExplainer returns the explainer of node-1, which is the relay of a mesh.
func relayExplainer(t *testing.T) Tracer {
	p := newTracer(t, record.Alive)
	p.Snapshot = roundtest.RelaySnapshot(t)
	return p
}

func TestRelayAcceptsBothFamilies(t *testing.T) {
	snap := relayExplainer(t).Snapshot
	both := goldentest.Addresses("192.0.2.1", "2001:db8::1")
	snap.Result.Host.Underlay.Addresses = both
	snap.Inputs.Revision.Config.Node("node-1").Addresses = both

	got := slices.DeleteFunc(filters.RequiredPackets(snap), func(p filters.RequiredPacket) bool { return p.Destination.Port() != 51820 })
	if len(got) != 2 || filters.IsOptional(got[0]) || !got[1].Source.Is6() ||
		(filters.DroppingChain{Packets: got[1:]}).Problem(nil).Critical {
		t.Errorf("%+v", got)
	}
}

func TestAddressesOfANodeInAMesh(t *testing.T) {
	p := relayExplainer(t)
	if got := p.addressOwner(schema.MeshAddress("node-2", "node-1")); got.Node != "node-2" {
		t.Errorf("the owner of a path: %+v", got)
	}

	private := netip.MustParseAddr("192.168.1.10")
	peer := p.Result.View.Peer("node-2")
	peer.Underlay = []netip.Addr{private}
	peer.Inner = goldentest.Addresses("10.244.2.1")
	if got := p.siteNotes(api.PacketEnd{Address: private, Node: peer.Name}); len(got) != 1 || !strings.Contains(got[0], "10.244.2.1") {
		t.Errorf("notes: %q", got)
	}
}

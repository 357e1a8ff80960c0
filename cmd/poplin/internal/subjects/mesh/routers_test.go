package mesh

import (
	"net"
	"net/netip"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
)

func TestRoutersOfTheLAN(t *testing.T) {
	const beside = "192.168.1.11"

	lan := netip.MustParsePrefix("192.168.1.0/24")
	cluster := &schema.Cluster{LoadBalancerCIDRs: []schema.AddrRange{schema.RangeOf(lan)}}
	in := &round.Inputs{Revision: &revision.Revision{Config: &schema.Config{Cluster: cluster}}}
	in.Underlay.OnLink = []netip.Prefix{lan}
	m := &Mesh{peers: map[string]*peer{"peer": {}}}

	for _, step := range []struct{ name, found, at, ofPeer, want string }{
		{"start", "", "", "b", ""},
		{"no default route", noRouter, "", "b", noRouter},
		{"this host is the router", noRouter, beside, "b", "b"},
		{"other site", "a", "198.51.100.2", "b", "a"},
		{"masqueraded", "a", "192.168.1.1", "b", "a"},
		{"second router", "a", beside, "b", "a b"},
		{"peer and router down", "", "", "b", "a b"},
		{"route lost", noRouter, "", "b", "a b"},
		{"peer moved", "a", "", "c", "a"},
		{"router replaced", "d", beside, "a", "d a"},
		{"this host moved", "e", "", "a", "e"},
	} {
		info := record.Info{Underlay: []netip.Addr{netip.MustParseAddr(beside)}, Routers: []string{step.ofPeer}}
		in.Members.Peers = []peerlist.Peer{{Peer: record.Peer{Name: "peer", State: record.Alive, Info: info}}}
		m.peers["peer"].neighbour.at, _ = netip.ParseAddr(step.at)

		if got := strings.Join(m.listRouters(in, step.found), " "); got != step.want {
			t.Errorf("%s: %q, want %q", step.name, got, step.want)
		}
	}

	if vrrp := (net.HardwareAddr{0, 0, 0x5e, 0, 1, 1}); routerDigest("a", vrrp) == routerDigest("b", vrrp) {
		t.Error("a virtual router identifies a LAN")
	}
}

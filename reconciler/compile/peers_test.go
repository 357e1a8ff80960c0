package compile

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/reconciler/view"
)

// manyPeers returns the input of a node with n peers that use the same backend.
func manyPeers(t testing.TB, backend string, n int) Input {
	config := parseDocuments(t, map[string]string{"cluster.yaml": `apiVersion: poplin/v1alpha1
kind: Cluster
metadata: {name: c}
spec: {podCIDRs: [10.0.0.0/8], serviceCIDRs: [172.16.0.0/16], overlay: {backend: ` + backend + `}}
`})
	own := record.Backend{Kind: backend, Port: config.Cluster.Overlay.Port, VNI: config.Cluster.Overlay.VNI}
	in := Input{Config: config, Host: parseHost(t, defaultHost), Revision: "r1"}
	in.View.Self = view.Self{Name: in.Host.Node, Subnets: []netip.Prefix{netip.MustParsePrefix("10.255.0.0/24")}}
	for i := range n {
		in.View.Peers = append(in.View.Peers, record.Peer{
			Name: fmt.Sprintf("node-%04d", i+2), State: record.Alive,
			Info: record.Info{
				Underlay: []netip.Addr{netip.AddrFrom4([4]byte{198, 18, byte(i >> 8), byte(i)})},
				Backend:  own, PublicKey: fmt.Sprintf("key-%d", i), MTU: 1400,
			},
			Subnets: []netip.Prefix{netip.PrefixFrom(netip.AddrFrom4([4]byte{10, byte(i >> 8), byte(i), 0}), 24)},
		})
	}
	return in
}

// TestOneOfManyPeers checks that a change of one peer affects only the objects for that
// peer, and logs the time that it takes.
func TestOneOfManyPeers(t *testing.T) {
	const count = 1000
	for backend, want := range map[string]int{"udp": 3, "vxlan": 3, "wireguard": 3} {
		in := manyPeers(t, backend, count)
		c := New()
		start := time.Now()
		before := c.Compile(in).State
		plan := reconciler.Diff(reconciler.State{}, before)
		t.Logf("%s: %d peers: %d operations, %v", backend, count, len(plan), time.Since(start).Round(time.Millisecond))
		in.View.Peers = append([]record.Peer(nil), in.View.Peers...)
		in.View.Peers[500].Underlay = []netip.Addr{netip.MustParseAddr("198.19.0.1")}
		start = time.Now()
		after := c.Compile(in).State
		plan = reconciler.Diff(before, after)
		t.Logf("%s: one peer moved: %v, %v", backend, plan, time.Since(start).Round(10*time.Microsecond))
		if len(plan) != want || plan[0].Verb != reconciler.Change {
			t.Errorf("%s: %v", backend, plan)
		}
	}
}

func TestRoutesOfEachBackendFollowMeasuredMTU(t *testing.T) {
	for _, backend := range []string{"udp", "vxlan", "wireguard", "host-gw"} {
		in, compiler := manyPeers(t, backend, 2), New()
		in.Host.Underlay.OnLink = []netip.Prefix{netip.MustParsePrefix("198.18.0.0/16")}
		full := compiler.Compile(in).FullMTUs["node-0002"]

		for measured, want := range map[int]int{1300: 1300, 200: 552, 9000: full} {
			in.View.Self.PathMTUs = map[string]int{"node-0002": measured}
			result := compiler.Compile(in)

			for peer, want := range map[string]int{"node-0002": want, "node-0003": full} {
				objects := result.State.Group("peer " + peer).Objects
				if got := objects[len(objects)-1].(object.Route).MTU; got != want || result.FullMTUs[peer] != full {
					t.Errorf("%s: the route to %s has %d of %d, want %d of %d", backend, peer, got, result.FullMTUs[peer], want, full)
				}
			}
		}
	}
}

func TestDuplicateKeyMayBeThatOfARenamedHost(t *testing.T) {
	in := manyPeers(t, "wireguard", 2)
	in.Config.Nodes = nil
	in.View.Peers[1].PublicKey = in.View.Peers[0].PublicKey

	if got := New().Compile(in).Problems; len(got) != 1 || !strings.Contains(got[0].Remedy, "`poplin release`") {
		t.Errorf("got %v", got)
	}
}

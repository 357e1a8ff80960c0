package round

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/goldentest"
	"github.com/poplin-net/poplin/reconciler/object"
)

const twoHomes = `apiVersion: poplin/v1alpha1
kind: Cluster
metadata: {name: homes}
spec: {podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16], overlay: {backend: wireguard, mesh: true}}
---
apiVersion: poplin/v1alpha1
kind: Node
metadata: {name: a}
spec: {%s, publicKey: 1B3Jz8tFXxUn/G2UnUPRIiiZiNFsA4Iwuw62SidyCBE=}
--- {apiVersion: poplin/v1alpha1, kind: Subnet, metadata: {name: a}, spec: {node: a, cidrs: [10.244.1.0/24]}}
---
apiVersion: poplin/v1alpha1
kind: Node
metadata: {name: b}
spec: {%s, publicKey: 2B3Jz8tFXxUn/G2UnUPRIiiZiNFsA4Iwuw62SidyCBE=}
--- {apiVersion: poplin/v1alpha1, kind: Subnet, metadata: {name: b}, spec: {node: b, cidrs: [10.244.2.0/24]}}
`

// inTwoHomes returns the result of the node a, which has the address 10.0.0.1. b publishes some addresses.
func inTwoHomes(t *testing.T, a, b string, published ...string) Result {
	peer := record.Peer{Name: "b", Info: record.Info{Underlay: goldentest.Addresses(published...)}}
	underlay := compile.Underlay{Link: "eth0", MTU: 1500, Addresses: goldentest.Addresses("10.0.0.1")}

	return Compute(Inputs{
		Host:      compile.Host{Node: "a", Underlay: underlay},
		Revision:  &revision.Revision{Config: goldentest.Config(t, fmt.Sprintf(twoHomes, a, b))},
		Members:   peerlist.Snapshot{Peers: []peerlist.Peer{{Peer: peer}}},
		NodeNames: map[string][]netip.Addr{"home.test": goldentest.Addresses("192.0.2.1")},
	}, compile.New())
}

func TestEndpoints(t *testing.T) {
	for _, c := range []struct{ spec, published, want string }{
		{`addresses: [10.0.0.2]`, "", "10.0.0.2:51820"},
		{`addresses: [10.0.0.2]`, "10.0.0.3 2001:db8::3", "10.0.0.3:51820 [2001:db8::3]:51820 10.0.0.2:51820"},
		{`addresses: [192.0.2.1], relay: true`, "192.0.2.9", "192.0.2.1:51820 192.0.2.9:51820"},
		{`advertise: "192.0.2.1:4500"`, "10.0.0.3", "192.0.2.1:4500 192.0.2.1:51820 10.0.0.3:51820"},
		{`advertise: "192.0.2.1:8286"`, "", "192.0.2.1:51820"},
		{`advertise: home.test, relay: true`, "10.0.0.3", "192.0.2.1:51820 10.0.0.3:51820"},
		{`advertise: "home.test:4500", addresses: [10.0.0.2]`, "", "192.0.2.1:4500 10.0.0.2:51820 192.0.2.1:51820"},
		{`advertise: unknown.test, addresses: [10.0.0.2]`, "", "10.0.0.2:51820"},
		{`advertise: "home.test:4500", addresses: [10.0.0.2], external: true`, "", "192.0.2.1:4500 10.0.0.2:51820"},
		{`advertise: "192.0.2.1:4500", addresses: [10.0.0.2], external: true`, "", "192.0.2.1:51820"},
	} {
		result := inTwoHomes(t, "relay: false", c.spec, strings.Fields(c.published)...)
		got := result.View.Peer("b").Endpoints
		if fmt.Sprint(got) != "["+c.want+"]" {
			t.Fatalf("%+v: got %v", c, got)
		}

		calls := result.State.Only(func(o reconciler.Object) bool {
			session, ok := o.(object.WireGuardPeer)
			return ok && session.Endpoint == got[0]
		})
		if calls.Len() == 0 {
			t.Errorf("%+v: no session has the first endpoint", c)
		}
	}
}

func TestOnlyARelayMissesItsAddress(t *testing.T) {
	for spec, want := range map[string]bool{
		`addresses: [10.0.0.1, "2001:db8::1"]`:                     false,
		`addresses: [10.0.0.9], relay: true, advertise: home.test`: false,
		`addresses: [192.0.2.9], relay: true`:                      true,
	} {
		problems := inTwoHomes(t, spec, "relay: false").Problems
		if slices.ContainsFunc(problems, func(p record.Problem) bool { return p.Code == "node-address-unused" }) != want {
			t.Errorf("%s: %v", spec, problems)
		}
	}
}

package round

import (
	"net/netip"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/goldentest"
)

func prefixes(list ...string) []netip.Prefix {
	var out []netip.Prefix
	for _, p := range list {
		out = append(out, netip.MustParsePrefix(p))
	}
	return out
}

func TestMergePeers(t *testing.T) {
	udp := record.Backend{Kind: "udp", Port: 8285}
	pod := record.Pod{Namespace: "default", Name: "web", Addresses: goldentest.Addresses("10.244.2.2"), Ready: true}
	node2 := peerlist.Peer{Peer: record.Peer{
		Name: "node-2", State: record.Alive, Pods: []record.Pod{pod},
		Info: record.Info{Underlay: goldentest.Addresses("198.51.100.2"), Backend: record.Backend{Kind: "host-gw"}, MTU: 1500},
	}}
	failed := node2
	failed.State = record.Failed
	publishedPods := []record.Pod{{Namespace: "default", Name: "web", Addresses: goldentest.Addresses("10.244.2.2"), Ready: true}}
	published := record.Peer{
		Name: "node-2", State: record.Alive, Info: node2.Info,
		Subnets: prefixes("10.244.2.0/24"), Pods: publishedPods,
	}
	publishedFailed := published
	publishedFailed.State = record.Failed
	unpublished := record.Peer{Name: "node-2", State: record.Failed, Info: record.Info{Underlay: goldentest.Addresses("192.0.2.2"), Backend: udp}, Subnets: prefixes("10.244.2.0/24")}
	documentsOnly := unpublished
	documentsOnly.State = record.Alive
	withoutBackend := node2
	withoutBackend.Backend = record.Backend{}
	publishedWithoutBackend := published
	publishedWithoutBackend.Backend = udp
	router := record.Peer{Name: "router", State: record.Alive, Info: record.Info{Underlay: goldentest.Addresses("192.0.2.9"), Backend: udp}, Subnets: prefixes("10.244.9.0/24")}
	for _, c := range []struct {
		name      string
		documents string
		members   peerlist.Snapshot
		want      []record.Peer
	}{
		{"without gossip all peers are alive", goldentest.RosterText, peerlist.Snapshot{}, []record.Peer{documentsOnly, router}},
		{"with gossip, peers without a record have failed, except external nodes", goldentest.RosterText, peerlist.Snapshot{Joined: true}, []record.Peer{unpublished, router}},
		{"what gossip knows about a node is used", goldentest.RosterText, peerlist.Snapshot{Joined: true, Peers: []peerlist.Peer{node2}}, []record.Peer{published, router}},
		{"a failed peer keeps its record", goldentest.RosterText, peerlist.Snapshot{Joined: true, Peers: []peerlist.Peer{failed}}, []record.Peer{publishedFailed, router}},
		{"without a published backend, the Cluster's is used", goldentest.RosterText, peerlist.Snapshot{Joined: true, Peers: []peerlist.Peer{withoutBackend}}, []record.Peer{publishedWithoutBackend, router}},
		{"before gossip has joined, no peer has failed", goldentest.RosterText, peerlist.Snapshot{Peers: []peerlist.Peer{failed}}, []record.Peer{published, router}},
		{"alive, without a record yet", goldentest.RosterText, peerlist.Snapshot{Joined: true, Peers: []peerlist.Peer{{Peer: record.Peer{Name: "node-2", State: record.Alive}}}}, []record.Peer{documentsOnly, router}},
		{
			"claims without a roster, except this node's", goldentest.ClusterText,
			peerlist.Snapshot{Joined: true, Peers: []peerlist.Peer{node2}, Owners: []ledger.Owner{
				{Prefix: netip.MustParsePrefix("10.244.7.0/24"), Node: "node-2"},
				{Prefix: netip.MustParsePrefix("10.244.5.0/24"), Node: "node-1"},
				{Prefix: netip.MustParsePrefix("10.244.3.0/24"), Node: "node-2"},
				{Prefix: netip.MustParsePrefix("10.244.8.0/24"), Node: "node-7"},
			}},
			[]record.Peer{
				func() record.Peer { p := published; p.Subnets = prefixes("10.244.3.0/24", "10.244.7.0/24"); return p }(),
				{Name: "node-7", State: record.Failed, Info: record.Info{Backend: udp}, Subnets: prefixes("10.244.8.0/24")},
			},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			got := MergePeers(goldentest.Config(t, c.documents), "node-1", c.members)
			opts := cmp.Options{cmpopts.EquateEmpty(), cmp.Comparer(func(a, b netip.Addr) bool { return a == b }), cmp.Comparer(func(a, b netip.Prefix) bool { return a == b })}
			if diff := cmp.Diff(c.want, got, opts); diff != "" {
				t.Errorf("-want +got:\n%s", diff)
			}
		})
	}
}

func TestAddStaticPods(t *testing.T) {
	c := goldentest.Config(t, goldentest.RosterText+`---
apiVersion: v1
kind: Pod
metadata: {name: fixed, annotations: {poplin/ip: 10.244.2.77}}
spec: {nodeName: node-2}
---
apiVersion: v1
kind: Pod
metadata: {name: free}
spec: {nodeName: node-2}
`)
	peers := MergePeers(c, "node-1", peerlist.Snapshot{})
	addStaticPods(c, peers)
	if len(peers[0].Pods) != 1 || peers[0].Pods[0].Name != "fixed" || !peers[0].Pods[0].Ready {
		t.Errorf("%+v", peers[0].Pods)
	}
}

func TestOwnClaims(t *testing.T) {
	status := func(stage ledger.Stage) ledger.ClaimStatus {
		return ledger.ClaimStatus{Prefix: netip.MustParsePrefix("10.244.1.0/24"), Stage: stage}
	}
	for stage, used := range map[ledger.Stage]bool{ledger.Proposed: false, ledger.Confirmed: true, ledger.Lost: true} {
		owned, lost, unsettled := classifySubnets(testInputs(t, goldentest.ClusterText, peerlist.Snapshot{Claims: []ledger.ClaimStatus{status(stage)}}))
		if (len(owned)+len(lost) == 1) != used || unsettled == used || (len(owned) == 1) != (stage == ledger.Confirmed) {
			t.Errorf("%s: owned %v, lost %v, unsettled %v", stage, owned, lost, unsettled)
		}
	}
}

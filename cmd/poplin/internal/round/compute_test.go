//gate:norace The package has no goroutines.

package round

import (
	"net/netip"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/goldentest"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// testInputs returns the inputs of node-1 for some documents.
func testInputs(t *testing.T, documents string, members peerlist.Snapshot) Inputs {
	return Inputs{
		Host: compile.Host{Node: "node-1", Underlay: compile.Underlay{Link: "eth0", MTU: 1500, Addresses: goldentest.Addresses("192.0.2.1")}}, Revision: &revision.Revision{Config: goldentest.Config(t, documents), ID: "r1"},
		Members: members, Gossip: true,
	}
}

// TestResultComplete checks when deletions are allowed.
func TestResultComplete(t *testing.T) {
	claim := func(stage ledger.Stage) []ledger.ClaimStatus {
		return []ledger.ClaimStatus{{Prefix: netip.MustParsePrefix("10.244.7.0/24"), Stage: stage}}
	}
	pinned := goldentest.RosterText + goldentest.PodText
	for _, c := range []struct {
		name      string
		documents string
		members   peerlist.Snapshot
		once      bool
		complete  bool
		waiting   string
		pods      int
	}{
		{"pinned, gossip joined", pinned, peerlist.Snapshot{Joined: true}, false, true, "", 1},
		{"pinned, gossip not joined yet", pinned, peerlist.Snapshot{}, false, false, "", 1},
		{"pinned, gossip waits for its key", pinned, peerlist.Snapshot{Waiting: "a key"}, false, false, "a key", 1},
		{"pinned, without gossip", pinned, peerlist.Snapshot{}, true, true, "", 1},
		{"no claim yet", goldentest.ClusterText + goldentest.PodText, peerlist.Snapshot{Joined: true}, false, false, "a subnet: none is pinned to this node and none is claimed yet", 0},
		{"a proposed claim", goldentest.ClusterText + goldentest.PodText, peerlist.Snapshot{Joined: true, Claims: claim(ledger.Proposed)}, false, false, "a subnet: none is pinned to this node and none is claimed yet", 0},
		{"a confirmed claim", goldentest.ClusterText + goldentest.PodText, peerlist.Snapshot{Joined: true, Claims: claim(ledger.Confirmed)}, false, true, "", 1},
		{"a lost claim with running pods", goldentest.ClusterText + goldentest.PodText, peerlist.Snapshot{Joined: true, Claims: claim(ledger.Lost)}, false, true, "", 1},
		{"no subnet, without gossip", goldentest.ClusterText + goldentest.PodText, peerlist.Snapshot{}, true, false, "a subnet: none is pinned to this node", 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			in := testInputs(t, c.documents, c.members)
			in.Gossip = !c.once
			result := Compute(in, compile.New())
			if result.Complete != c.complete || result.Waiting != c.waiting || len(result.View.Self.Pods) != c.pods {
				t.Errorf("complete %v, waiting %q, %d pods", result.Complete, result.Waiting, len(result.View.Self.Pods))
			}
			if err := result.State.Check(); err != nil {
				t.Error(err)
			}
		})
	}
}

// TestPodReadyWithInterface covers a new pod, one whose interface is up, and
// one that is being repaired.
func TestPodReadyWithInterface(t *testing.T) {
	in := testInputs(t, goldentest.RosterText+goldentest.PodText, peerlist.Snapshot{Joined: true})
	ready := func(in Inputs) bool { return Compute(in, compile.New()).View.Self.Pods[0].Ready }
	link := object.Link{Netns: "default_web", Name: "eth0", Type: object.LinkVeth}
	down := link
	down.Down = true
	observe := func(l object.Link) reconciler.State {
		return reconciler.NewState(&reconciler.Group{Name: "observed", Objects: []reconciler.Object{l}})
	}
	if ready(in) {
		t.Error("ready without an interface")
	}
	in.Observed = observe(link)
	if !ready(in) {
		t.Error("not ready with an interface")
	}
	in.Observed = observe(down)
	if ready(in) {
		t.Error("ready although its interface is down")
	}
	in.PodsUp = map[string]bool{"default_web": true}
	if !ready(in) {
		t.Error("not ready while it is repaired")
	}
}

func TestPodsKeepAddresses(t *testing.T) {
	in := testInputs(t, goldentest.RosterText+goldentest.PodText, peerlist.Snapshot{Joined: true})
	in.PodAddresses = map[schema.Name][]netip.Addr{{Namespace: "default", Name: "web"}: goldentest.Addresses("10.244.1.99")}
	if result := Compute(in, compile.New()); !SameAddresses(result.PodAddresses, in.PodAddresses) {
		t.Errorf("%v", result.PodAddresses)
	}
}

// TestNoNewAddresses checks that without new addresses, pods keep the old ones.
func TestNoNewAddresses(t *testing.T) {
	const second = `---
apiVersion: v1
kind: Pod
metadata: {name: api}
spec: {nodeName: node-1}
`
	in := testInputs(t, goldentest.RosterText+goldentest.PodText+second, peerlist.Snapshot{Joined: true})
	in.PodAddresses = map[schema.Name][]netip.Addr{{Namespace: "default", Name: "web"}: goldentest.Addresses("10.244.1.99")}
	in.NoNewAddresses = true
	if result := Compute(in, compile.New()); !SameAddresses(result.PodAddresses, in.PodAddresses) || len(result.View.Self.Pods) != 1 {
		t.Errorf("%v", result.PodAddresses)
	}
	in.Revision.Config.Pods[1].StaticIPs = goldentest.Addresses("10.244.1.7")
	if result := Compute(in, compile.New()); !SameAddresses(result.PodAddresses, in.PodAddresses) {
		t.Errorf("a running pod must keep its address if another one is configured: %v", result.PodAddresses)
	}
}

func TestCause(t *testing.T) {
	round := func(digest string, u compile.Underlay, peers ...record.Peer) (Inputs, Result) {
		return Inputs{Revision: &revision.Revision{Digest: digest}, Host: compile.Host{Underlay: u}}, Result{View: view.View{Peers: peers}}
	}
	last, before := round("a", compile.Underlay{})
	moved, peer := compile.Underlay{Link: "v"}, record.Peer{Name: "n"}
	if got := Cause(Inputs{}, last, Result{}, before); got != reconciler.CauseStart {
		t.Errorf("first round: %s", got)
	}
	for want, c := range map[reconciler.Cause]struct {
		digest   string
		underlay compile.Underlay
		peers    []record.Peer
	}{
		reconciler.CauseConfig:     {"b", moved, []record.Peer{peer}},
		reconciler.CauseHost:       {"a", moved, []record.Peer{peer}},
		reconciler.CauseMembership: {"a", compile.Underlay{}, []record.Peer{peer}},
		reconciler.CauseHealth:     {"a", compile.Underlay{}, nil},
	} {
		now, after := round(c.digest, c.underlay, c.peers...)
		if got := Cause(last, now, before, after); got != want {
			t.Errorf("%+v: %s, want %s", c, got, want)
		}
	}
}

// TestReclaimedSubnet checks that pods keep their addresses while the claim is
// proposed again.
func TestReclaimedSubnet(t *testing.T) {
	in := testInputs(t, goldentest.ClusterText+goldentest.PodText, peerlist.Snapshot{Joined: true, Claims: []ledger.ClaimStatus{{Prefix: netip.MustParsePrefix("10.244.7.0/24"), Stage: ledger.Proposed}}})
	in.PodAddresses = map[schema.Name][]netip.Addr{{Namespace: "default", Name: "web"}: goldentest.Addresses("10.244.7.99")}
	if result := Compute(in, compile.New()); result.Complete || !SameAddresses(result.PodAddresses, in.PodAddresses) || len(result.View.Self.Pods) != 1 {
		t.Errorf("complete %v, addresses %v", result.Complete, result.PodAddresses)
	}
}

func TestSameAddresses(t *testing.T) {
	name := schema.Name{Namespace: "default", Name: "web"}
	of := func(list ...string) map[schema.Name][]netip.Addr {
		return map[schema.Name][]netip.Addr{name: goldentest.Addresses(list...)}
	}
	if !SameAddresses(of("10.0.0.1"), of("10.0.0.1")) || SameAddresses(of("10.0.0.1"), of("10.0.0.2")) ||
		SameAddresses(of("10.0.0.1"), of("10.0.0.1", "fd00::1")) || SameAddresses(of("10.0.0.1"), nil) {
		t.Error("wrong")
	}
}

// TestRemovedNodeDeletesItsPods covers a node whose peers remove it just before it reads that commit.
// It has then proposed its subnet again, and nobody will answer.
func TestRemovedNodeDeletesItsPods(t *testing.T) {
	claims := []ledger.ClaimStatus{{Prefix: netip.MustParsePrefix("10.244.7.0/24"), Stage: ledger.Proposed}}
	in := testInputs(t, goldentest.RosterText, peerlist.Snapshot{Joined: true, Claims: claims})
	in.PodAddresses = map[schema.Name][]netip.Addr{{Namespace: "default", Name: "web"}: goldentest.Addresses("10.244.7.2")}

	if Compute(in, compile.New()).Complete {
		t.Error("a member deletes while its claim is proposed")
	}

	in.Node = "removed"
	if !Compute(in, compile.New()).Complete {
		t.Error("the removed node keeps its pods")
	}
}

// TestKeepSavedAddresses checks that containers get addresses although none can be saved, and that no address is used twice.
func TestKeepSavedAddresses(t *testing.T) {
	var pods []*schema.Pod
	assigned, saved, want := map[schema.Name][]netip.Addr{}, map[schema.Name][]netip.Addr{}, map[schema.Name][]netip.Addr{}
	for _, c := range []struct{ name, engine, assigned, saved, want string }{
		{"old", "", "10.244.1.2", "10.244.1.2", "10.244.1.2"},
		{"new", "", "10.244.1.3", "", ""},
		{"displaced", "", "10.244.1.4", "10.244.1.5", ""},
		{"attached", "podman", "10.244.1.5", "", "10.244.1.5"},
		{"moved", schema.Docker, "10.244.1.131", "10.244.1.130", "10.244.1.131"},
	} {
		p := &schema.Pod{Engine: c.engine}
		p.Meta.Name = schema.Name{Namespace: "default", Name: c.name}
		pods = append(pods, p)

		assigned[p.Meta.Name] = goldentest.Addresses(c.assigned)
		if c.saved != "" {
			saved[p.Meta.Name] = goldentest.Addresses(c.saved)
		}
		if c.want != "" {
			want[p.Meta.Name] = goldentest.Addresses(c.want)
		}
	}

	if keepSavedAddresses(assigned, pods, saved); !SameAddresses(assigned, want) {
		t.Errorf("got %v, want %v", assigned, want)
	}
}

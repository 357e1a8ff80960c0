package planner

import (
	"fmt"
	"net/netip"
	"reflect"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/revision"
	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/goldentest"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/schema"
)

// liveCluster returns the inputs of node-1 while node-2 and node-3 follow the same
// documents. node-3 has claimed a subnet.
func liveCluster(t *testing.T, documents string) Inputs {
	in := testInputs(t, documents, peerlist.Snapshot{Joined: true, Owners: []ledger.Owner{{Prefix: netip.MustParsePrefix("10.244.7.0/24"), Node: "node-3"}}})
	in.Revision.Digest = "now"
	for i, name := range []string{"node-2", "node-3"} {
		in.Members.Peers = append(in.Members.Peers, peerlist.Peer{Peer: record.Peer{Name: name, State: record.Alive, Info: record.Info{
			Digest: "earlier", Backend: record.Backend{Kind: "udp"}, MTU: 1472, Underlay: goldentest.Addresses(fmt.Sprintf("192.0.2.%d", i+2)),
		}}})
	}
	in = Forecast(in.Revision.Config, in)
	for i := range in.Members.Peers {
		in.Members.Peers[i].Digest = "now"
	}
	return in
}

// TestConsequences compares the consequences of edits with testdata.
func TestConsequences(t *testing.T) {
	goldentest.Run(t, "testdata/consequences.txtar", func(t *testing.T, c goldentest.Case) map[string]string {
		documents, _ := c.Section("all.yaml")
		edits, _ := c.Section("edits")
		in := liveCluster(t, documents)
		before := computeNext(in)
		var out strings.Builder
		for line := range strings.Lines(edits) {
			name, edited := applyEdits(t, documents, line)
			next := in
			next.Revision = &revision.Revision{Config: goldentest.Config(t, edited), Digest: "next"}
			after := computeNext(Forecast(in.Revision.Config, next))
			fmt.Fprintf(&out, "%s\n", name)
			for _, c := range Consequences(in.Revision.Config, next.Revision.Config, before, after) {
				fmt.Fprintf(&out, "  %s %v\n", c.What, c.Names)
			}
		}
		return map[string]string{"consequences": out.String()}
	})
}

// applyEdits returns the name in a line of the section "edits", and the documents after its edits.
func applyEdits(t *testing.T, documents, line string) (string, string) {
	name, edits, _ := strings.Cut(strings.TrimSpace(line), ": ")
	edited := documents
	for edit := range strings.SplitSeq(edits, " && ") {
		was, will, found := strings.Cut(edit, " =>")
		if !found || !strings.Contains(edited, was) {
			t.Fatalf("%s: %q is not in the documents", name, was)
		}
		edited = strings.Replace(edited, was, strings.ReplaceAll(strings.TrimSpace(will), `\n`, "\n"), 1)
	}
	return name, edited
}

// TestForecastOfFollowedRevision checks that nothing is forecast for nodes that
// follow the revision already.
func TestForecastOfFollowedRevision(t *testing.T) {
	in := liveCluster(t, goldentest.RosterText+goldentest.PodText)
	in.Backends = []record.Backend{{Kind: "vxlan"}}
	if got := Forecast(in.Revision.Config, in); !reflect.DeepEqual(got, in) {
		t.Errorf("%+v\nwant %+v", got, in)
	}
}

// TestForecastMTU checks the MTU of a peer whose underlay has a smaller one than
// this node's.
func TestForecastMTU(t *testing.T) {
	for _, c := range []struct {
		before, after string
		now, want     int
	}{
		{"{backend: udp}", "{backend: udp}", 1372, 1372},
		{"{backend: udp}", "{backend: vxlan}", 1372, 1350},
		{"{backend: udp}", "{backend: udp, mtu: 1300}", 1372, 1300},
		{"{backend: udp, mtu: 1300}", "{backend: udp}", 1300, 1472}, // the peer's underlay is unknown
	} {
		config := func(overlay string) *revision.Revision {
			text := strings.Replace(goldentest.ClusterText, "{backend: udp}", overlay, 1)
			return &revision.Revision{Config: goldentest.Config(t, text), Digest: overlay}
		}
		in := Inputs{Host: compile.Host{Node: "node-1", Underlay: compile.Underlay{MTU: 1500}}, Revision: config(c.after)}
		peer := record.Peer{Info: record.Info{Backend: record.Backend{Kind: "udp"}, MTU: c.now, Underlay: goldentest.Addresses("192.0.2.2")}}
		if got := in.forecastMTU(config(c.before).Config, peer); got != c.want {
			t.Errorf("%s → %s: %d, want %d", c.before, c.after, got, c.want)
		}
	}
}

func TestFrontendText(t *testing.T) {
	if got := frontendText(services.Frontend{Kind: services.NodePort, Protocol: schema.UDP, Port: 30053}); got != "node port 30053/UDP" {
		t.Errorf("got %q", got)
	}
}

// TestFirstRevisionLosesNoNode covers a plan on a machine without a current revision.
func TestFirstRevisionLosesNoNode(t *testing.T) {
	in := liveCluster(t, goldentest.RosterText)
	next := in.Revision.Config

	for _, c := range Consequences(&schema.Config{Cluster: next.Cluster}, next, Result{}, computeNext(in)) {
		if strings.Contains(c.What, "leaves") {
			t.Errorf("got %q", c.What)
		}
	}
}

package plan

import (
	"fmt"
	"net/netip"
	"reflect"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round/roundtest"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects"
	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/goldentest"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// liveCluster returns the inputs of node-1 while node-2 and node-3 follow the same
// documents. node-3 has claimed a subnet.
func liveCluster(t *testing.T, documents string) round.Inputs {
	in := roundtest.Inputs(t, documents, peerlist.Snapshot{Joined: true,
		Owners: []ledger.Owner{{Prefix: netip.MustParsePrefix("10.244.7.0/24"), Node: "node-3"}}})
	in.Revision.Digest = "now"
	for i, name := range []string{"node-2", "node-3"} {
		in.Members.Peers = append(in.Members.Peers, peerlist.Peer{Peer: record.Peer{Name: name, State: record.Alive, Info: record.Info{
			Digest: "earlier", Backend: record.Backend{Kind: "udp"}, MTU: 1472, Underlay: goldentest.Addresses(fmt.Sprintf("192.0.2.%d", i+2)),
		}}})
	}
	in = round.Forecast(in.Revision.Config, in)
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
			name, edited := goldentest.Edit(t, documents, line)
			next := in
			next.Revision = &revision.Revision{Config: goldentest.Config(t, edited), Digest: "next"}
			after := computeNext(round.Forecast(in.Revision.Config, next))
			fmt.Fprintf(&out, "%s\n", name)
			for _, c := range Consequences(subjects.Plans, in.Revision.Config, next.Revision.Config, before, after) {
				fmt.Fprintf(&out, "  %s %v\n", c.What, c.Names)
			}
		}
		return map[string]string{"consequences": out.String()}
	})
}

// TestForecastOfFollowedRevision checks that nothing is forecast for nodes that
// follow the revision already.
func TestForecastOfFollowedRevision(t *testing.T) {
	in := liveCluster(t, goldentest.RosterText+goldentest.PodText)
	in.Backends = []record.Backend{{Kind: "vxlan"}}
	if got := round.Forecast(in.Revision.Config, in); !reflect.DeepEqual(got, in) {
		t.Errorf("%+v\nwant %+v", got, in)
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

	for _, c := range Consequences(subjects.Plans, &schema.Config{Cluster: next.Cluster}, next, round.Result{}, computeNext(in)) {
		if strings.Contains(c.What, "leaves") {
			t.Errorf("got %q", c.What)
		}
	}
}

// computeNext returns the desired state of the second round, in which pods are endpoints.
func computeNext(in round.Inputs) round.Result {
	compiler := compile.New()
	return round.ComputeNext(in, round.Compute(in, compiler), compiler)
}

// TestForecastOfCorrectedProbe checks that the failure of a former probe does not outlast it, on this node and on others.
func TestForecastOfCorrectedProbe(t *testing.T) {
	const pods = `
--- {apiVersion: v1, kind: Pod, metadata: {name: a}, spec: {nodeName: node-1, containers: [{readinessProbe: {tcpSocket: {port: %[1]d}}}]}}
--- {apiVersion: v1, kind: Pod, metadata: {name: b}, spec: {nodeName: node-3, containers: [{readinessProbe: {tcpSocket: {port: %[1]d}}}]}}
--- {apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: node-3}, spec: {addresses: [192.0.2.3]}}`
	own := schema.Name{Namespace: "default", Name: "a"}

	in := liveCluster(t, goldentest.RosterText+fmt.Sprintf(pods, 79))
	in.Health = map[schema.Name]view.Readiness{own: {}}
	in.Members.Peers[1].Pods[0].Ready = false

	for port, want := range map[int]bool{79: false, 80: true} {
		next := in
		next.Revision = &revision.Revision{Config: goldentest.Config(t, "\n"+goldentest.RosterText+fmt.Sprintf(pods, port)), Digest: "next"}

		got := round.Forecast(in.Revision.Config, next)
		if here, there := got.Health[own].Ready, got.Members.Peers[1].Pods[0].Ready; here != want || there != want {
			t.Errorf("port %d: ready here: %t, on node-3: %t, want %t", port, here, there, want)
		}
	}
}

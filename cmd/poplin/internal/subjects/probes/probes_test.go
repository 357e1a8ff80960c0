package probes

import (
	"log/slog"
	"net/netip"
	"os"
	"slices"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/contract"
	"github.com/poplin-net/poplin/reconciler/goldentest"
	"github.com/poplin-net/poplin/reconciler/health"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

const documents = `apiVersion: poplin/v1alpha1
kind: Cluster
metadata: {name: c}
spec: {podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16]}
---
{apiVersion: v1, kind: Service, metadata: {name: used}, spec: {ports: [{port: 80}]}}
---
{apiVersion: v1, kind: Service, metadata: {name: selects}, spec: {selector: {a: b}, ports: [{port: 80}]}}
`

func failed(slice string) view.FailedEndpoint {
	return view.FailedEndpoint{Slice: schema.Name{Namespace: "default", Name: slice}, Address: netip.MustParseAddr("192.0.2.80"), Reason: "timeout"}
}

// TestRestoredResults checks that a daemon and a plan start with the saved results, and that only those of used slices stay.
func TestRestoredResults(t *testing.T) {
	text := documents
	var states []health.EndpointState
	for _, name := range []string{"missing", "selects", "used"} {
		states = append(states, health.EndpointState{FailedEndpoint: failed(name)})
		text += "---\n{apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, addressType: IPv4, endpoints: [{addresses: [192.0.2.80]}], " +
			"readinessProbe: {tcpSocket: {port: 80}}, metadata: {name: " + name + ", labels: {kubernetes.io/service-name: " + name + "}}}\n"
	}

	dir := t.TempDir()
	if err := save(resultsFile(dir), states); err != nil {
		t.Fatal(err)
	}
	part := open(contract.Process{RunDir: dir, Log: slog.New(slog.DiscardHandler)})
	node := part.Connect(contract.Node{})

	in := round.Inputs{Revision: &revision.Revision{Config: goldentest.Config(t, text)}}
	for _, add := range []func(*round.Inputs){part.AddSavedInputs, node.AddInputs} {
		in.FailedEndpoints = nil
		if add(&in); !slices.Equal(in.FailedEndpoints, failedOf(states)) {
			t.Errorf("restored %v", in.FailedEndpoints)
		}
	}
	if got := problems(round.Snapshot{Inputs: in}); len(got) != 1 || got[0].Subject != "endpoint default/used/192.0.2.80" {
		t.Errorf("problems %v", got)
	}

	node.Components[0].Prepare(in, round.Result{})
	if node.AddInputs(&in); !slices.Equal(in.FailedEndpoints, []view.FailedEndpoint{failed("used")}) {
		t.Errorf("kept %v", in.FailedEndpoints)
	}

	if err := os.WriteFile(resultsFile(dir), []byte("[{"), 0o600); err != nil {
		t.Fatal(err)
	}
	if part.AddSavedInputs(&in); in.FailedEndpoints != nil {
		t.Errorf("a damaged file gives %v", in.FailedEndpoints)
	}
}

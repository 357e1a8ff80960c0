package explain

import (
	"errors"
	"net/netip"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round/roundtest"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/goldentest"
	"github.com/poplin-net/poplin/reconciler/nft"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

const explainedText = goldentest.RosterText + goldentest.PodText + `---
apiVersion: v1
kind: Pod
metadata: {name: labelled, labels: {app: web}}
spec: {nodeName: node-1, containers: [{ports: [{containerPort: 8080}]}]}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {type: NodePort, clusterIP: 10.96.0.20, selector: {app: web}, ports: [{name: http, port: 80, targetPort: 8080, nodePort: 30080}]}
---
apiVersion: v1
kind: Service
metadata: {name: outside}
spec: {type: ExternalName, externalName: example.org}
---
apiVersion: v1
kind: Service
metadata: {name: headless, namespace: other}
spec: {clusterIP: None, selector: {app: none}}
`

// explainedSnapshot returns the snapshot after a round over explainedText.
func explainedSnapshot(t *testing.T) round.Snapshot {
	t.Helper()
	in := roundtest.Inputs(t, explainedText, peerlist.Snapshot{Joined: true})
	in.PodsUp = map[string]bool{"default_labelled": true}
	return round.Snapshot{Inputs: in, Result: round.Compute(in, compile.New())}
}

func TestExplainService(t *testing.T) {
	snap := explainedSnapshot(t)
	web := schema.Name{Namespace: "default", Name: "web"}
	// The kernel lacks one element.
	observed := snap.Result.State.Only(func(o reconciler.Object) bool {
		e, ok := o.(object.Element)
		return !ok || e.Set != object.SetSpecialServices
	})
	counts := map[object.Element]nft.Count{
		{Family: schema.IPv4, Set: object.SetTraffic, Address: netip.IPv4Unspecified(), Protocol: schema.TCP, Port: 30080}:     {Packets: 7, Bytes: 700},
		{Family: schema.IPv4, Set: object.SetConnections, Address: netip.IPv4Unspecified(), Protocol: schema.TCP, Port: 30080}: {Packets: 1, Bytes: 60},
	}
	got, err := Service(snap, web, ServiceFacts{Observed: observed, Counts: counts})
	if err != nil {
		t.Fatal(err)
	}
	if got.Origin.File != "all.yaml" || got.Origin.Line == 0 || got.Node != "node-1" || len(got.Ports) != 1 {
		t.Errorf("%+v", got)
	}
	port := got.Ports[0]
	if len(port.Frontends) != 2 || port.Frontends[0].Counters != nil || *port.Frontends[1].Counters != (api.Counters{Connections: 1, Packets: 7, Bytes: 700}) {
		t.Errorf("%+v", port.Frontends)
	}
	if len(port.Endpoints) != 1 || !port.Endpoints[0].In || port.Endpoints[0].Pod != "default/labelled" || port.Endpoints[0].Slots != 1 {
		t.Errorf("%+v", port.Endpoints)
	}
	chains, missing := 0, 0
	for _, e := range got.Elements {
		if strings.HasPrefix(e.Text, "chain ") {
			chains++
		}
		if !e.InKernel {
			missing++
			if e.Text != "element ip poplin special-services { 0.0.0.0 . tcp . 30080 : goto node-port-pick-1 }" {
				t.Error(e.Text)
			}
		}
	}
	if chains != 2 || missing != 1 {
		t.Errorf("%d chains, %d missing: %v", chains, missing, got.Elements)
	}
}

func TestExplainServicesWithoutFrontends(t *testing.T) {
	snap := explainedSnapshot(t)
	for name, note := range map[schema.Name]string{
		{Namespace: "default", Name: "outside"}: "DNS alias for example.org",
		{Namespace: "other", Name: "headless"}:  "headless",
	} {
		got, err := Service(snap, name, ServiceFacts{Observed: snap.Result.State})
		if err != nil || len(got.Notes) != 1 || !strings.HasPrefix(got.Notes[0], note) || len(got.Elements) > 0 {
			t.Errorf("%s: %+v, %v", name, got, err)
		}
	}
}

func TestExplainSuggestsServices(t *testing.T) {
	snap := explainedSnapshot(t)
	for name, want := range map[schema.Name]string{
		{Namespace: "default", Name: "wep"}:      `there is no service default/wep; did you mean "default/web"?`,
		{Namespace: "default", Name: "headless"}: `there is no service default/headless; did you mean "other/headless"?`,
		{Namespace: "default", Name: "zzzzzz"}:   "there is no service default/zzzzzz",
	} {
		_, err := Service(snap, name, ServiceFacts{Observed: snap.Result.State})
		var unknown *api.UnknownError
		if !errors.As(err, &unknown) || err.Error() != want {
			t.Errorf("%v, not %s", err, want)
		}
	}
}

// TestFrontendCounters checks that each frontend has counter elements.
func TestFrontendCounters(t *testing.T) {
	snap := explainedSnapshot(t)
	desired := map[reconciler.Key]bool{}
	for _, o := range snap.Result.State.Objects() {
		desired[o.Key()] = true
	}
	frontends := 0
	for _, s := range snap.Result.Services {
		for _, f := range s.Frontends {
			frontends++
			traffic, connections := round.CounterKey(f, object.SetTraffic), round.CounterKey(f, object.SetConnections)
			if !desired[traffic] || !desired[connections] {
				t.Errorf("%s %+v has no counters", s.Document.Meta.Name, f)
			}
		}
	}
	if frontends == 0 {
		t.Error("no frontends")
	}
}

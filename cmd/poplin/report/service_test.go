package report

import (
	"errors"
	"net/netip"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/rounds"
	"github.com/poplin-net/poplin/cmd/poplin/planner"
	"github.com/poplin-net/poplin/cmd/poplin/revision"
	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/goldentest"
	"github.com/poplin-net/poplin/reconciler/nft"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/reconciler/services"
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

// testInputs returns the inputs of node-1 for some documents.
func testInputs(t *testing.T, documents string, members peerlist.Snapshot) planner.Inputs {
	return planner.Inputs{
		Host: compile.Host{Node: "node-1", Underlay: compile.Underlay{Link: "eth0", MTU: 1500, Addresses: goldentest.Addresses("192.0.2.1")}}, Revision: &revision.Revision{Config: goldentest.Config(t, documents), ID: "r1"},
		Members: members, Gossip: true,
	}
}

// explainedSnapshot returns the snapshot after a round over explainedText.
func explainedSnapshot(t *testing.T) rounds.Snapshot {
	t.Helper()
	in := testInputs(t, explainedText, peerlist.Snapshot{Joined: true})
	in.PodsUp = map[string]bool{"default_labelled": true}
	return rounds.Snapshot{Inputs: in, Result: planner.Compute(in, compile.New())}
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
	got, err := Service(snap, web, observed, counts)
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
		got, err := Service(snap, name, snap.Result.State, nil)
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
		_, err := Service(snap, name, snap.Result.State, nil)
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
			traffic, connections := CounterKey(f, object.SetTraffic), CounterKey(f, object.SetConnections)
			if !desired[traffic] || !desired[connections] {
				t.Errorf("%s %+v has no counters", s.Document.Meta.Name, f)
			}
		}
	}
	if frontends == 0 {
		t.Error("no frontends")
	}
}

// TestPodsOfLostSubnet checks that status explains why pods in a lost subnet
// are not endpoints, on this node and on others.
func TestPodsOfLostSubnet(t *testing.T) {
	subnet := netip.MustParsePrefix("10.244.7.0/24")
	in := testInputs(t, goldentest.ClusterText+goldentest.PodText, peerlist.Snapshot{Joined: true, Claims: []ledger.ClaimStatus{{Prefix: subnet, Stage: ledger.Lost}}})
	snap := rounds.Snapshot{Inputs: in, Result: planner.Compute(in, compile.New())}
	pod := snap.Result.View.Self.Pods[0]
	if got := rounds.PodStatus(pod, snap); got.Ready || got.Reason != "10.244.7.2 is in no subnet of this node" {
		t.Errorf("%+v", got)
	}
	peer := record.Peer{Name: "node-1", State: record.Alive, Pods: []record.Pod{pod, {Name: "host"}}}
	if got := podsOutsideSubnets([]record.Peer{peer}); len(got) != 1 || got[0].What != "pods of node-1 are not endpoints: 10.244.7.2 is in no subnet of that node" {
		t.Errorf("%+v", got)
	}
	if got := podsOutsideSubnets([]record.Peer{peer})[0].Remedy; !strings.Contains(got, "revision") {
		t.Errorf("a peer with older Subnets reports nothing itself, but the remedy is only %q", got)
	}
	peer.Subnets = []netip.Prefix{subnet}
	if got := podsOutsideSubnets([]record.Peer{peer}); len(got) > 0 {
		t.Errorf("%+v", got)
	}
}

// TestUnreadyServices checks that a service whose endpoints are all not ready
// is a problem. A service without endpoints is not.
func TestUnreadyServices(t *testing.T) {
	service := func(name string, frontends ...services.Frontend) *services.Service {
		s := &services.Service{Document: &schema.Service{}, Frontends: frontends}
		s.Document.Meta.Name = schema.Name{Namespace: "default", Name: name}
		return s
	}
	got := unreadyOf([]*services.Service{
		service("good", services.Frontend{Ready: 0, Total: 2}, services.Frontend{Ready: 1, Total: 2}),
		service("bad", services.Frontend{Ready: 0, Total: 2}, services.Frontend{Ready: 0, Total: 1}),
		service("empty", services.Frontend{}),
		service("headless"),
	})
	if len(got) != 1 || !strings.Contains(got[0].What, "service default/bad has no ready endpoint") {
		t.Errorf("%+v", got)
	}
}

// A headless service has no address that could refuse connections.
func TestUnreadyHeadlessService(t *testing.T) {
	s := &services.Service{Document: &schema.Service{Headless: true}, HeadlessTotal: 1}
	s.Document.Meta.Name = schema.Name{Namespace: "default", Name: "db"}

	got := unreadyOf([]*services.Service{s})
	if len(got) != 1 || !strings.HasPrefix(got[0].What, "service default/db has no ready endpoint: DNS gives no address;") {
		t.Errorf("%+v", got)
	}
}

// TestOversizedServices checks the problem of more endpoints than slots.
func TestOversizedServices(t *testing.T) {
	service := func(name string, endpoints int) *services.Service {
		s := &services.Service{Document: &schema.Service{}, Frontends: []services.Frontend{{Endpoints: make([]services.Endpoint, endpoints)}}}
		s.Document.Meta.Name = schema.Name{Namespace: "default", Name: name}
		return s
	}
	got := oversizedServices([]*services.Service{service("large", services.MaxSlots), service("huge", services.MaxSlots+1)})
	if len(got) != 1 || got[0].What != "service default/huge has 65536 endpoints, of which only 65535 get connections" {
		t.Errorf("%+v", got)
	}
}

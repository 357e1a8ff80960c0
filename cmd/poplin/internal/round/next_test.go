package round

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/parser"
)

// TestComputeNext checks that a plan includes a new pod as an endpoint,
// although the pod becomes one only in the second round.
func TestComputeNext(t *testing.T) {
	in := Inputs{
		Host: compile.Host{Node: "node-1", Underlay: compile.Underlay{Link: "eth0", Addresses: []netip.Addr{netip.MustParseAddr("192.0.2.1")}, MTU: 1500}}, Revision: revisionWithService(t), Members: peerlist.Snapshot{Joined: true}, Gossip: true,
	}
	if got := endpointElements(computeNext(in).State); got != 1 {
		t.Errorf("%d endpoints, want 1", got)
	}
	if got := endpointElements(Compute(in, compile.New()).State); got != 0 {
		t.Errorf("the first round has %d endpoints already", got)
	}
}

func computeNext(in Inputs) Result {
	compiler := compile.New()
	return ComputeNext(in, Compute(in, compiler), compiler)
}

// revisionWithService returns a revision with a pod that a service selects.
func revisionWithService(t *testing.T) *revision.Revision {
	t.Helper()
	p := parser.New()
	files := serviceTree(0, 0)
	files = append(files, schema.File{Path: "web.yaml", Content: []byte(strings.TrimSpace(`
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {clusterIP: 10.96.1.20, selector: {app: web}, ports: [{port: 80}]}
---
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec: {nodeName: node-1}
`))})
	config, diagnostics := p.Parse(files)
	if config == nil {
		t.Fatal(diagnostics)
	}
	return &revision.Revision{Config: config}
}

func endpointElements(s reconciler.State) int {
	n := 0
	for g := range s.Groups() {
		for _, o := range g.Objects {
			if e, ok := o.(object.Element); ok && e.Set == object.SetEndpoints {
				n++
			}
		}
	}
	return n
}

// TestComputeNextHealth checks that a plan treats new pods as ready, but not
// those whose probes fail.
func TestComputeNextHealth(t *testing.T) {
	in := Inputs{
		Host: compile.Host{Node: "node-1", Underlay: compile.Underlay{Link: "eth0", Addresses: []netip.Addr{netip.MustParseAddr("192.0.2.1")}, MTU: 1500}}, Revision: revisionWithService(t), Gossip: true,

		Health: map[schema.Name]view.Readiness{},
	}
	if got := endpointElements(computeNext(in).State); got != 1 {
		t.Errorf("%d endpoints of a new pod", got)
	}
	in.Health[schema.Name{Namespace: "default", Name: "web"}] = view.Readiness{Reason: "nothing listens"}
	if got := endpointElements(computeNext(in).State); got != 0 {
		t.Errorf("%d endpoints of a pod that is not ready", got)
	}
	if got := in.Health[schema.Name{Namespace: "default", Name: "web"}].Ready; got {
		t.Error("computeNext changed its inputs")
	}
}

// TestEqualExceptReadiness checks that equalExceptReadiness ignores only
// readiness.
func TestEqualExceptReadiness(t *testing.T) {
	peers := func(address string, ready bool) []record.Peer {
		return []record.Peer{{Name: "node-2", Pods: []record.Pod{{Name: "a", Addresses: []netip.Addr{netip.MustParseAddr(address)}, Ready: ready}}}}
	}
	before := peers("10.244.2.2", true)
	same := func(p []record.Peer) bool { return equalExceptReadiness(p[0], before[0]) }
	if !same(peers("10.244.2.2", false)) {
		t.Error("a difference in readiness is not ignored")
	}
	if same(peers("10.244.2.3", true)) {
		t.Error("a difference in addresses is ignored")
	}
}

package containers

import (
	"log/slog"
	"maps"
	"net/netip"
	"os"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/goldentest"
	"github.com/poplin-net/poplin/reconciler/linux"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// readyTree has a pod with a namespace, a host-network pod and one elsewhere.
func readyTree(t *testing.T) *schema.Config {
	t.Helper()
	return goldentest.Config(t, `
apiVersion: poplin/v1alpha1
kind: Cluster
metadata: {name: test}
spec: {podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16]}
---
apiVersion: poplin/v1alpha1
kind: Subnet
metadata: {name: one}
spec: {cidrs: [10.244.1.0/24], node: node-1}
---
apiVersion: v1
kind: Pod
metadata: {name: web}
spec: {nodeName: node-1, containers: [{ports: [{containerPort: 80}, {containerPort: 53, protocol: UDP}, {containerPort: 79}]}]}
---
apiVersion: v1
kind: Pod
metadata: {name: host}
spec: {nodeName: node-1, hostNetwork: true, containers: [{ports: [{containerPort: 9090}]}]}
---
apiVersion: v1
kind: Pod
metadata: {name: away}
spec: {nodeName: node-2, containers: [{ports: [{containerPort: 80}]}]}
`)
}

var (
	webPod  = schema.Name{Namespace: "default", Name: "web"}
	hostPod = schema.Name{Namespace: "default", Name: "host"}
)

// runRound calls the methods of readiness as computeDesired does.
func (r *Readiness) runRound(c *schema.Config, namespaces map[string]uint64) map[schema.Name]bool {
	in := round.Inputs{
		Host: compile.Host{Node: "node-1", Underlay: compile.Underlay{Addresses: []netip.Addr{netip.MustParseAddr("192.0.2.1")}}}, Revision: &revision.Revision{Config: c}, PodsUp: map[string]bool{},

		Health: r.Health(c.PodsOn("node-1"), namespaces),
	}
	if namespaces["default_web"] != 0 {
		in.PodsUp["default_web"] = true
	}
	result := round.Compute(in, compile.New())
	r.Prepare(in, result, namespaces)
	out := map[schema.Name]bool{}
	for _, p := range result.View.Self.Pods {
		out[schema.Name{Namespace: p.Namespace, Name: p.Name}] = p.Ready
	}
	return out
}

func newTestReadiness(t *testing.T, stateDir string) *Readiness {
	t.Helper()
	return OpenReadiness(ReadinessOptions{Node: "node-1", StateDir: stateDir, Log: slog.New(slog.DiscardHandler)})
}

// readyStateDir returns a state directory with both pods of readyTree as ready.
func readyStateDir(t *testing.T, boot string) string {
	t.Helper()
	dir := t.TempDir()
	last := savedReadiness{boot, map[schema.Name]uint64{webPod: 7, hostPod: 0}}
	if err := durable.Save(dir, durable.Readiness, last); err != nil {
		t.Fatal(err)
	}
	return dir
}

// TestReadinessOverRestarts runs no probes, so a pod is ready only if it was
// ready before.
func TestReadinessOverRestarts(t *testing.T) {
	c := readyTree(t)
	namespaces := map[string]uint64{"default_web": 7}
	none, all := map[schema.Name]bool{webPod: false, hostPod: false}, map[schema.Name]bool{webPod: true, hostPod: true}
	expect := func(t *testing.T, r *Readiness, namespaces map[string]uint64, want map[schema.Name]bool) {
		t.Helper()
		for range 2 {
			if got := r.runRound(c, namespaces); !maps.Equal(got, want) {
				t.Fatalf("got %v, want %v", got, want)
			}
		}
	}
	t.Run("new", func(t *testing.T) {
		dir := t.TempDir()
		expect(t, newTestReadiness(t, dir), namespaces, none)
		expect(t, newTestReadiness(t, dir), namespaces, none)
	})
	t.Run("after a restart", func(t *testing.T) {
		dir := readyStateDir(t, linux.BootID())
		expect(t, newTestReadiness(t, dir), namespaces, all)
		expect(t, newTestReadiness(t, dir), namespaces, all)
	})
	t.Run("another namespace", func(t *testing.T) {
		expect(t, newTestReadiness(t, readyStateDir(t, linux.BootID())), map[string]uint64{"default_web": 8}, map[schema.Name]bool{webPod: false, hostPod: true})
	})
	t.Run("after a boot", func(t *testing.T) {
		expect(t, newTestReadiness(t, readyStateDir(t, "another")), namespaces, none)
	})
	t.Run("a file that cannot be read", func(t *testing.T) {
		dir := t.TempDir()
		if err := os.WriteFile(durable.Readiness.In(dir), []byte("{"), 0o600); err != nil {
			t.Fatal(err)
		}
		expect(t, newTestReadiness(t, dir), namespaces, none)
	})
	t.Run("without the daemon", func(t *testing.T) {
		if got := LastHealth(t.TempDir(), c.PodsOn("node-1"), namespaces); got != nil {
			t.Errorf("without saved state: %v", got)
		}
		got := LastHealth(readyStateDir(t, linux.BootID()), c.PodsOn("node-1"), map[string]uint64{"default_web": 8})
		if want := (map[schema.Name]view.Readiness{webPod: {}, hostPod: {Ready: true}}); !maps.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}

// TestProbedPods checks which pods the prober is given.
func TestProbedPods(t *testing.T) {
	c := readyTree(t)
	r := newTestReadiness(t, t.TempDir())
	r.runRound(c, map[string]uint64{})
	if got := r.prober.Results(); len(got) != 1 {
		t.Errorf("without namespaces: %v", got)
	}
	r.runRound(c, map[string]uint64{"default_web": 7, "default_other": 8})
	if got := r.prober.Results(); len(got) != 2 || got[webPod].Ready || got[hostPod].Ready {
		t.Errorf("with a namespace: %v", got)
	}
	if got := tcpPorts(c.Pods[2]); len(got) != 2 || got[0] != 79 || got[1] != 80 {
		t.Errorf("TCP ports of %s: %v", c.Pods[2].Meta.Name, got)
	}
}

func TestReprobeForgetsOnePod(t *testing.T) {
	c, namespaces := readyTree(t), map[string]uint64{"default_web": 7}
	r := newTestReadiness(t, readyStateDir(t, linux.BootID()))
	if got := r.runRound(c, namespaces); !got[webPod] || !got[hostPod] {
		t.Fatalf("at the start: %v", got)
	}

	r.Reprobe(webPod)
	for range 2 {
		if got := r.runRound(c, namespaces); got[webPod] || !got[hostPod] {
			t.Errorf("after the end of a program: %v", got)
		}
	}
}

// TestReadinessWithoutState checks that a pod with nothing to probe stays an endpoint after
// the state directory was lost.
func TestReadinessWithoutState(t *testing.T) {
	c := readyTree(t)
	for _, p := range c.Pods {
		if p.Meta.Name == webPod {
			p.Ports = nil
		}
	}

	r := newTestReadiness(t, t.TempDir())
	if ready := r.runRound(c, map[string]uint64{"default_web": 7}); !ready[webPod] || ready[hostPod] {
		t.Errorf("ready in the first round: %v", ready)
	}
}

func TestDisabledProbeProblems(t *testing.T) {
	config := &schema.Config{Pods: []*schema.Pod{
		{Meta: schema.Meta{Name: schema.Name{Namespace: "default", Name: "here"}}, NodeName: "node-1", Probes: []schema.Probe{{Exec: []string{"true"}}}},
		{Meta: schema.Meta{Name: schema.Name{Namespace: "default", Name: "there"}}, NodeName: "node-2", Probes: []schema.Probe{{Exec: []string{"true"}}}},
	}}
	var snap round.Snapshot
	snap.Inputs.Revision = &revision.Revision{Config: config}

	got := (&Readiness{o: ReadinessOptions{Node: "node-1"}}).Problems(snap)
	if len(got) != 1 || !strings.Contains(got[0].What, "default/here") || !strings.Contains(got[0].Remedy, "POPLIN_EXEC_PROBES=true") {
		t.Errorf("got %v", got)
	}
	if got := (&Readiness{o: ReadinessOptions{Node: "node-1", ExecProbes: true}}).Problems(snap); len(got) > 0 {
		t.Errorf("with --exec-probes: %v", got)
	}
}

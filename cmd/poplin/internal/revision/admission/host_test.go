package admission_test

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/admission"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/goldentest"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/parser"
)

// newCheck returns the check of a host about which only the containers are known.
func newCheck(node string, in *round.Inputs) *admission.HostCheck {
	return &admission.HostCheck{
		Node:       node,
		Facts:      func(*schema.Config) *hostfit.Facts { return nil },
		Containers: (&round.Lookahead{Inputs: func(*schema.Config) round.Inputs { return *in }}).Containers,
	}
}

// TestHoldBackChangeOfCluster changes only the Cluster. Its pods need 60,000 ranges in each family.
func TestHoldBackChangeOfCluster(t *testing.T) {
	var documents strings.Builder
	documents.WriteString("{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: all},\n")
	documents.WriteString("  spec: {podSelector: {}, ingress: [{ports: [{port: http}")
	for i := range 1000 {
		fmt.Fprintf(&documents, ", {port: %d}", 10000+2*i)
	}
	documents.WriteString("]}]}}\n")
	for i := range 60 {
		fmt.Fprintf(&documents, `--- {apiVersion: v1, kind: Pod, metadata: {name: p%d},
  spec: {nodeName: node-1, containers: [{ports: [{name: http, containerPort: %d}]}]}}
`, i, 1000+i)
	}

	p := parser.New() // one for all revisions, as in the daemon
	parse := func(settings string) *schema.Config {
		cluster := `{apiVersion: poplin/v1alpha1, kind: Cluster, metadata: {name: c},
  spec: {serviceCIDRs: [10.96.0.0/16], ` + settings + "}}"
		c, diagnostics := p.Parse([]schema.File{
			{Path: "cluster.yaml", Content: []byte(cluster)}, {Path: "pods.yaml", Content: []byte(documents.String())},
		})
		if c == nil {
			t.Fatal(diagnostics)
		}
		return c
	}

	const small, large = `podCIDRs: [10.244.0.0/16], networkPolicy: `, `podCIDRs: [10.244.0.0/16, "fd00:244::/56"], networkPolicy: `
	for _, test := range []struct {
		from, to string
		held     bool
	}{
		{small + "enforce", large + "enforce", true},
		{large + "audit", large + "enforce", true},
		{small + "audit", small + "enforce", false},
		{large + "enforce", large + "audit", false},
		{large + "enforce", large + `"off"`, false},
		{large + "enforce", large + "enforce, overlay: {mtu: 1400}", false},
	} {
		if reason := newCheck("node-1", new(round.Inputs)).Check(parse(test.from), parse(test.to)).String(); (reason != "") != test.held {
			t.Errorf("from %s to %s: %q", test.from, test.to, reason)
		}
	}
}

// largePolicy returns a revision without policies, and one in which each container of node-1 needs 20,000 ranges.
func largePolicy(t testing.TB) (current, next *schema.Config) {
	const cluster = `--- {apiVersion: poplin/v1alpha1, kind: Cluster, metadata: {name: test}, spec: {
  podCIDRs: [10.244.0.0/16, "fd00:244::/48"], serviceCIDRs: [10.96.0.0/16], runtimePods: [podman], networkPolicy: enforce}}
`
	var policy strings.Builder
	policy.WriteString("--- {apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: all},\n")
	policy.WriteString("  spec: {podSelector: {}, ingress: [{ports: [{port: http}")
	for i := range 10000 {
		fmt.Fprintf(&policy, ",\n  {port: %d}", 10000+2*i)
	}
	return goldentest.Config(t, cluster), goldentest.Config(t, cluster+policy.String()+"]}]}}\n")
}

// withContainers returns the inputs of node-1 with containers whose port http differs.
func withContainers(count int) (in round.Inputs) {
	in.Node = "node-1"
	for i := range count {
		in.Containers = append(in.Containers, round.Container{Pod: record.Pod{
			Namespace: "default", Name: fmt.Sprintf("c%d-node-1", i), Engine: schema.Podman,
			Labels: map[string]string{"poplin/port.http": fmt.Sprint(i + 1)},
		}})
	}
	return in
}

// TestRecheck checks that the grants are computed again only if the containers have changed. They take
// megabytes, so the allocated memory tells.
func TestRecheck(t *testing.T) {
	current, next := largePolicy(t)
	in := withContainers(6)
	check := newCheck("node-1", &in)

	ask := func() (held bool, allocated uint64) {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		held = check.Check(current, next).String() != ""
		runtime.ReadMemStats(&after)
		return held, after.TotalAlloc - before.TotalAlloc
	}

	_, first := ask()
	if held, second := ask(); !held || second > first/100 {
		t.Errorf("held back: %t; the first check allocates %d bytes, and the second %d", held, first, second)
	}

	in = withContainers(2)
	if held, _ := ask(); held {
		t.Error("still held back after most containers have ended")
	}
}

func BenchmarkRecheck(b *testing.B) {
	current, next := largePolicy(b)
	in := withContainers(6)

	b.Run("first", func(b *testing.B) {
		for b.Loop() {
			newCheck("node-1", &in).Check(current, next)
		}
	})
	b.Run("again", func(b *testing.B) {
		check := newCheck("node-1", &in)
		check.Check(current, next)
		for b.Loop() {
			check.Check(current, next)
		}
	})
}

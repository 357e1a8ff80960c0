package rules

import (
	"strings"
	"testing"

	"github.com/poplin-net/poplin/reconciler/goldentest"
)

// nodePorts returns n nodes, n node ports that lead to one pod, and an Expectation that only one node reaches that pod.
func nodePorts(n int) string {
	return goldentest.RosterText + `---
{apiVersion: v1, kind: Pod, metadata: {name: web, labels: {app: web}}, spec: {nodeName: node-1}}
---
{apiVersion: poplin/v1alpha1, kind: Expectation, metadata: {name: e}, spec: {to: "web:80", allow: [node-1], only: true}}
` + goldentest.Repeat(n, `---
{apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: n#}, spec: {addresses: [192.168.@]}}
---
{apiVersion: v1, kind: Service, metadata: {name: s#}, spec: {type: NodePort, selector: {app: web}, ports: [{port: 80}]}}
`)
}

// TestCounterexampleAmongManyWays checks that a proof does not list each node port of each node before it tries the first.
func TestCounterexampleAmongManyWays(t *testing.T) {
	count := func(n int) float64 {
		c := goldentest.Config(t, nodePorts(n))
		return testing.AllocsPerRun(1, func() {
			if errors := Prove(c, nil); len(errors) != 1 || !strings.Contains(errors[0].Message, "gets through") {
				t.Errorf("%d nodes: %v", n, errors)
			}
		})
	}
	if small, large := count(20), count(200); large > 15*small {
		t.Errorf("%.0f allocations for 20 nodes and node ports, and %.0f for 200", small, large)
	}
}

// TestTooLargeProofFails checks that a statement which holds does not pass without its proof.
func TestTooLargeProofFails(t *testing.T) {
	const closed = "---\n{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: closed}, spec: {podSelector: {}}}\n"

	if errors := Prove(goldentest.Config(t, nodePorts(2)+closed), nil); len(errors) > 0 {
		t.Errorf("2 nodes: %v", errors)
	}
	errors := Prove(goldentest.Config(t, nodePorts(200)+closed), nil)
	if len(errors) != 1 || !strings.Contains(errors[0].Message, tooLarge) {
		t.Errorf("200 nodes: %v", errors)
	}
}

//gate:norace The package has no goroutines.

package rules

import (
	"fmt"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/plan/consequence"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/guard"
	"github.com/poplin-net/poplin/reconciler/goldentest"
	"github.com/poplin-net/poplin/schema"
)

// TestProofs compares what validate, admission and a plan say about edits with testdata.
func TestProofs(t *testing.T) {
	goldentest.Run(t, "testdata/*.txtar", func(t *testing.T, c goldentest.Case) map[string]string {
		documents, _ := c.Section("all.yaml")
		edits, _ := c.Section("edits")
		before := goldentest.Config(t, documents)

		var out strings.Builder
		for line := range strings.Lines(edits) {
			name, edited := goldentest.Edit(t, documents, line)
			after := goldentest.Config(t, edited)

			fmt.Fprintf(&out, "%s\n", name)
			for _, d := range Prove(after, nil) {
				fmt.Fprintf(&out, "  %s: %s\n", d.Object, d.Message)
			}
			if checkBroken(guard.Step{Before: before, After: after}) != "" {
				fmt.Fprintf(&out, "  held back\n")
			}

			plan := consequence.Comparison{Before: consequence.Cluster{Config: before}, After: consequence.Cluster{Config: after}}
			compare(&plan)
			for _, c := range plan.Sorted() {
				fmt.Fprintf(&out, "  %s: %s\n", c.Severity, c.What)
			}
		}
		return map[string]string{"results": out.String()}
	})
}

// TestKnownFailureHoldsNothingBack covers a node that runs with a failing Expectation, after an acknowledgement.
func TestKnownFailureHoldsNothingBack(t *testing.T) {
	const documents = goldentest.RosterText + goldentest.PodText + `---
{apiVersion: poplin/v1alpha1, kind: Expectation, metadata: {name: e}, spec: {to: "web:80", allow: [node-2], deny: [10.244.2.9]}}
`
	const closed = `---
{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: closed}, spec: {podSelector: {}}}
`
	failing := goldentest.Config(t, documents)
	if len(Prove(failing, nil)) != 1 {
		t.Fatalf("want one failure: %v", Prove(failing, nil))
	}

	if reason := checkBroken(guard.Step{Before: failing, After: goldentest.Config(t, "# a comment\n"+documents)}); reason != "" {
		t.Errorf("the same failure: %s", reason)
	}
	if reason := checkBroken(guard.Step{Before: failing, After: goldentest.Config(t, documents+closed)}); !strings.Contains(reason, "allow node-2") {
		t.Errorf("another statement fails: %q", reason)
	}
}

// TestPublishedPort checks that a port in a compose file is a way to its container.
func TestPublishedPort(t *testing.T) {
	c := goldentest.Config(t, strings.Replace(goldentest.RosterText, "spec: {", "spec: {runtimePods: [docker], ", 1)+`---
{apiVersion: poplin/v1alpha1, kind: Project, metadata: {name: shop}, spec: {path: shop, nodeName: node-1, pods: [db]}}
---
{apiVersion: poplin/v1alpha1, kind: Expectation, metadata: {name: e}, spec: {to: "com.docker.compose.service=db:5432", deny: [internet]}}
`)
	if errors := Prove(c, nil); len(errors) > 0 {
		t.Fatalf("without a published port: %v", errors)
	}

	errors := Prove(c, func(*schema.Project) []consequence.PublishedPort {
		ports := schema.Ports{Protocol: schema.TCP, PortRange: schema.PortRange{First: 15432, Last: 15432}}
		return []consequence.PublishedPort{{Service: "db", Targets: schema.PortRange{First: 5432, Last: 5432}, Ports: ports}}
	})
	if len(errors) != 1 || !strings.Contains(errors[0].Message, "by its host port node-1:15432") {
		t.Errorf("with one: %v", errors)
	}
}

package parser_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// TestUnappliedAmongManyWarnings has one file with more warnings than are listed, like the output of kustomize.
func TestUnappliedAmongManyWarnings(t *testing.T) {
	var content strings.Builder
	for i := range 300 {
		service := serviceWith("labels: {service.kubernetes.io/service-proxy-name: a}", port80)
		content.WriteString(strings.Replace(service, "web", fmt.Sprint("web-", i), 1))
	}
	content.WriteString(serviceWith("annotations: {service.beta.kubernetes.io/load-balancer-source-ranges: office}", loadBalancer))

	config, found := newParser(t).Parse(one(content.String()))
	if config == nil {
		t.Fatal(found)
	}
	if len(config.Unapplied) != 1 || !strings.Contains(config.Unapplied[0], "no valid range") {
		t.Errorf("Unapplied is %q, want the annotation", config.Unapplied)
	}
}

// TestListErrorsAreSorted keeps the problem in the status, which shows the first error, the same on all nodes.
func TestListErrorsAreSorted(t *testing.T) {
	content := "apiVersion: v1\nkind: PodList\nitems:\n"
	for i := 5; i > 0; i-- {
		content += fmt.Sprintf("- {metadata: {name: p%d}, spec: {nodeName: node-1, containers: [{name: a}]}}\n", i)
		content += fmt.Sprintf("- {metadata: {name: p%d}, spec: {nodeName: node-1, containers: [{name: a}]}}\n", i)
	}

	config, found := newParser(t).Parse(one(content))
	if config == nil {
		t.Fatal(found)
	}
	if len(config.ListErrors) != 5 || !slices.IsSorted(config.ListErrors) {
		t.Errorf("want 5 sorted errors, got %q", config.ListErrors)
	}
}

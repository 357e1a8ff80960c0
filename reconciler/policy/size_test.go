package policy

import (
	"fmt"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/parser"
)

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
		if reason := HoldBack(parse(test.from), parse(test.to), "node-1"); (reason != "") != test.held {
			t.Errorf("from %s to %s: %q", test.from, test.to, reason)
		}
	}
}

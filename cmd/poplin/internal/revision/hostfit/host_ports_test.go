package hostfit

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/reconciler/goldentest"
)

func TestHostPorts(t *testing.T) {
	base := documents("podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16]", "")
	current := goldentest.Config(t, base)
	facts := plainHost()
	facts.Protected = []Server{{Name: "git:3000", Address: netip.MustParseAddrPort("192.0.2.2:3000")}}

	for _, test := range []struct {
		node, port, want string
		held             bool
	}{
		{"a", "hostPort: 80", "", false},
		{"a", "hostPort: 22", "pod default/p takes 192.0.2.1:22 from the host's SSH server", true},
		{"a", "hostPort: 22, hostIP: 192.0.2.1", "SSH server", true},
		{"a", "hostPort: 22, hostIP: 192.0.2.9", "", false},
		{"a", "hostPort: 22, protocol: UDP", "", false},
		{"b", "hostPort: 22", "", false},
		{"a", "hostPort: 30080", "takes port 30080/TCP from a program of the host", true},
		{"b", "hostPort: 3000", "pod default/p", true},
	} {
		next := goldentest.Config(t, base+fmt.Sprintf(`
--- {apiVersion: v1, kind: Pod, metadata: {name: p}, spec: {nodeName: %s, containers: [{ports: [{containerPort: 80, %s}]}]}}`,
			test.node, test.port))
		next.Cluster, next.Nodes = current.Cluster, current.Nodes // as the parser keeps them

		got := ""
		for _, f := range Check(next, "a", facts) {
			got += f.What
		}
		held := MayTake(current, next) && HoldBack(current, next, "a", facts) != ""

		if !strings.Contains(got, test.want) || test.want == "" && got != "" || held != test.held {
			t.Errorf("%s on %s: got %q, held back: %t", test.port, test.node, got, held)
		}
	}
}

// TestWorkloadsMayNeedModules checks that the host is asked before a Service or a pod is the first to need a module.
func TestWorkloadsMayNeedModules(t *testing.T) {
	const base = `
--- {apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: a}, spec: {addresses: [192.0.2.1]}}
--- {apiVersion: poplin/v1alpha1, kind: Cluster, metadata: {name: c}, spec: {podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16]}}
--- `
	facts := plainHost()
	facts.Missing = []Feature{{Module: ModuleHash, Option: "NFT_HASH"}, {Module: ModuleVeth, Option: "VETH"}}

	for _, document := range []string{
		"{apiVersion: v1, kind: Pod, metadata: {name: p}, spec: {nodeName: a}}",
		"{apiVersion: v1, kind: Service, metadata: {name: s, annotations: {poplin/load-balancing: consistent-hash}}, " +
			"spec: {ports: [{port: 80}]}}",
	} {
		current, next := goldentest.Config(t, strings.TrimSuffix(base, "--- ")), goldentest.Config(t, base+document)
		next.Cluster, next.Nodes = current.Cluster, current.Nodes // as the parser keeps them

		if !MayTake(current, next) || HoldBack(current, next, "a", facts) == "" {
			t.Errorf("not held back: %s", document)
		}
	}
}

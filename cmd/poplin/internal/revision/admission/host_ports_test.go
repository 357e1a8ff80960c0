package admission_test

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/admission"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/reconciler/goldentest"
	"github.com/poplin-net/poplin/schema"
)

func TestPortOfContainerWithoutSocket(t *testing.T) {
	const cluster = `{apiVersion: poplin/v1alpha1, kind: Cluster, metadata: {name: c},
  spec: {podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16], runtimePods: [cni]}}`
	const pod = `
--- {apiVersion: v1, kind: Pod, metadata: {name: p}, spec: {nodeName: a, containers: [{ports: [{containerPort: 80, hostPort: 80}]}]}}`

	link := hostfit.Link{Name: "eth0", Addresses: []netip.Prefix{netip.MustParsePrefix("192.0.2.1/24")}}
	site := round.Container{HostPorts: []schema.HostPort{{Port: 80, ContainerPort: 80, Protocol: schema.TCP}}}
	check := admission.HostCheck{
		Node:  "a",
		Facts: func(*schema.Config) *hostfit.Facts { return &hostfit.Facts{Links: []hostfit.Link{link}} },
		Containers: (&round.Lookahead{
			Inputs: func(*schema.Config) round.Inputs { return round.Inputs{Containers: []round.Container{site}} },
		}).Containers,
	}

	reason := check.Check(goldentest.Config(t, cluster), goldentest.Config(t, cluster+pod)).String()
	if !strings.Contains(reason, "port 80/TCP") {
		t.Errorf("got %q", reason)
	}
}

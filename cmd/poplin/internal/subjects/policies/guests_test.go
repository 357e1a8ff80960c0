package policies

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/goldentest"
)

// guestText has endpoints at the gateway, at a pod, at a virtual machine, in another node's subnet and on the LAN.
const guestText = `{apiVersion: poplin/v1alpha1, kind: Cluster, metadata: {name: c},
  spec: {podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16], networkPolicy: enforce}}
---
{apiVersion: v1, kind: Pod, metadata: {name: web}, spec: {nodeName: node-1}}
---
{apiVersion: v1, kind: Service, metadata: {name: vm}, spec: {ports: [{port: 80}]}}
---
{apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, metadata: {name: vm, labels: {kubernetes.io/service-name: vm}},
  addressType: IPv4, ports: [{port: 80}], endpoints: [{addresses: [10.244.1.1]}, {addresses: [10.244.1.2]},
  {addresses: [10.244.1.50]}, {addresses: [10.244.2.50]}, {addresses: [192.0.2.50]}]}
---
{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: open}, spec: {podSelector: {}, ingress: [{}]}}
`

func TestStatusNamesIsolatedGuests(t *testing.T) {
	problemsOf := func(documents string) []record.Problem {
		var snap round.Snapshot
		snap.Inputs.Revision = &revision.Revision{Config: goldentest.Config(t, documents)}
		snap.Result.View.Self.Subnets = []netip.Prefix{netip.MustParsePrefix("10.244.1.0/24")}
		snap.Result.View.Self.Pods = []record.Pod{{Namespace: "default", Name: "web", Addresses: goldentest.Addresses("10.244.1.2")}}
		return guestProblems(snap)
	}

	if got := problemsOf(guestText); len(got) != 1 || got[0].Subject != "endpoint 10.244.1.50 of service default/vm" {
		t.Errorf("got %v", got)
	}
	if got := problemsOf(strings.Replace(guestText, "enforce", "audit", 1)); len(got) > 0 {
		t.Errorf("in an audit: got %v", got)
	}
}

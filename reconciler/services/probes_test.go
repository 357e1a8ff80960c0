package services

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/goldentest"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// probedBalancer returns a load balancer with a probed server on each of two nodes.
func probedBalancer(t *testing.T, policy string) *schema.Config {
	return goldentest.Config(t, `apiVersion: poplin/v1alpha1
kind: Cluster
metadata: {name: c}
spec: {podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16], loadBalancerCIDRs: [192.0.2.240/29]}
---
apiVersion: v1
kind: Service
metadata: {name: db}
spec: {type: LoadBalancer, loadBalancerIP: 192.0.2.241, externalTrafficPolicy: `+policy+`, ports: [{port: 80}]}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: db, labels: {kubernetes.io/service-name: db}}
addressType: IPv4
ports: [{port: 80}]
readinessProbe: {tcpSocket: {port: 80}}
endpoints: [{addresses: [192.0.2.81], nodeName: node-1}, {addresses: [192.0.2.82], nodeName: node-2}]
`)
}

func failing(addresses ...string) (out []view.FailedEndpoint) {
	for _, a := range goldentest.Addresses(addresses...) {
		out = append(out, view.FailedEndpoint{Slice: schema.Name{Namespace: "default", Name: "db"}, Address: a, Reason: "timeout"})
	}
	return out
}

func TestCutOffAddresses(t *testing.T) {
	for _, test := range []struct {
		policy string
		failed []view.FailedEndpoint
		want   string
	}{
		{"Cluster", nil, "[]"},
		{"Cluster", failing("192.0.2.81"), "[]"},
		{"Cluster", failing("192.0.2.81", "192.0.2.82"), "[192.0.2.241/32]"},
		{"Local", failing("192.0.2.81"), "[192.0.2.241/32]"},
		{"Local", failing("192.0.2.82"), "[]"},
	} {
		if got := fmt.Sprint(CutOffAddresses(probedBalancer(t, test.policy), "node-1", test.failed)); got != test.want {
			t.Errorf("%+v: %s", test, got)
		}
	}
}

// TestAnnouncerIgnoresProbes checks that nodes with different results select the same announcer.
func TestAnnouncerIgnoresProbes(t *testing.T) {
	subnet := func(text string) []netip.Prefix { return []netip.Prefix{netip.MustParsePrefix(text)} }
	v := view.View{
		Self:  view.Self{Name: "node-1", Subnets: subnet("10.244.1.0/24")},
		Peers: []record.Peer{{Name: "node-2", State: record.Alive, Subnets: subnet("10.244.2.0/24")}},
	}
	r := NewResolver(probedBalancer(t, "Local"))
	want := r.Outside(v, selfUnderlay()).LoadBalancerAddresses[0].Node

	for address, ready := range map[string]int{"192.0.2.81": 0, "192.0.2.82": 1} {
		v.Self.FailedEndpoints = failing(address)
		out := r.Outside(v, selfUnderlay())
		if got := out.LoadBalancerAddresses[0].Node; got != want {
			t.Errorf("%s fails: the announcer is %s, not %s", address, got, want)
		}
		if got := out.HealthChecks[0].Ready; got != ready {
			t.Errorf("%s fails: the health check counts %d endpoints", address, got)
		}
	}
}

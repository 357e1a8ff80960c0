package parser_test

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/poplin-net/poplin/schema"
)

// TestProbes checks the fields of probes, and Kubernetes' defaults for missing
// ones.
func TestProbes(t *testing.T) {
	config, diagnostics := newParser(t).Parse([]schema.File{
		{Path: "cluster.yaml", Content: []byte(base)},
		{Path: "pod.yaml", Content: []byte(`apiVersion: v1
kind: Pod
metadata: {name: a}
spec:
  nodeName: node-1
  containers:
  - ports: [{name: http, containerPort: 8080}]
    readinessProbe:
      httpGet: {port: http, path: healthz, scheme: HTTPS, host: 127.0.0.1, httpHeaders: [{name: Host, value: example.com}]}
      initialDelaySeconds: 5
      periodSeconds: 2
      timeoutSeconds: 3
      successThreshold: 4
      failureThreshold: 6
  - {name: no-probe}
  - readinessProbe: {tcpSocket: {port: 81, host: localhost}, periodSeconds: 0}
  - readinessProbe: {exec: {command: [test, -e, /run/ready]}}
  - readinessProbe: {httpGet: {port: 80}}
`)},
	})
	if config == nil {
		t.Fatal(diagnostics)
	}
	defaults := schema.Probe{Period: 10 * time.Second, Timeout: time.Second, SuccessThreshold: 1, FailureThreshold: 3}
	socket, command, get := defaults, defaults, defaults
	socket.TCP = &schema.TCPProbe{Host: netip.MustParseAddr("127.0.0.1"), Port: 81}
	command.Exec = []string{"test", "-e", "/run/ready"}
	get.HTTP = &schema.HTTPProbe{Port: 80, Path: "/"}
	want := []schema.Probe{{
		HTTP: &schema.HTTPProbe{
			Host: netip.MustParseAddr("127.0.0.1"), Port: 8080, Path: "/healthz", TLS: true,
			Headers: []schema.Header{{Name: "Host", Value: "example.com"}},
		},
		InitialDelay: 5 * time.Second, Period: 2 * time.Second, Timeout: 3 * time.Second, SuccessThreshold: 4, FailureThreshold: 6,
	}, socket, command, get}
	if diff := cmp.Diff(want, config.Pods[0].Probes, cmpopts.EquateComparable(netip.Addr{})); diff != "" {
		t.Error(diff)
	}
}

// TestSliceProbeLimits checks the defaults of a slice's probe, and each limit at its value and above it.
func TestSliceProbeLimits(t *testing.T) {
	for _, test := range []struct {
		nodes, endpoints, period int
		want                     string
	}{
		{0, 100, 0, ""},
		{0, 101, 0, "each node send 101.0 probes a second, and the limit is 100"},
		{0, 1000, 10, ""},
		{0, 1001, 60, "probe 1001 endpoints in all, and the limit is 1000"},
		{100, 1, 0, ""},
		{101, 1, 0, "101 nodes would send each endpoint more than 100 probes a second; set periodSeconds to at least 2"},
		{101, 1, 2, ""},
	} {
		var b strings.Builder
		for i := range test.nodes {
			fmt.Fprintf(&b, "{apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: n%d}, spec: {addresses: [192.0.2.%d]}}\n---\n", i, i+1)
		}
		fmt.Fprintf(&b, "apiVersion: discovery.k8s.io/v1\nkind: EndpointSlice\nmetadata: {name: db}\naddressType: IPv4\n"+
			"ports: [{name: sql, port: 5432}]\nreadinessProbe: {tcpSocket: {port: sql}, periodSeconds: %d}\nendpoints:\n", test.period)
		for i := range test.endpoints {
			fmt.Fprintf(&b, "- addresses: [172.16.%d.%d]\n", i/250, i%250+1)
		}

		files := []schema.File{{Path: "cluster.yaml", Content: []byte(base)}, {Path: "db.yaml", Content: []byte(b.String())}}
		config, diagnostics := newParser(t).Parse(files)
		if (config == nil) != (test.want != "") || !strings.Contains(fmt.Sprint(diagnostics), test.want) {
			t.Errorf("%+v: %v", test, diagnostics)
		}
		if config == nil {
			continue
		}

		want := &schema.Probe{
			TCP: &schema.TCPProbe{Port: 5432}, Period: time.Duration(max(1, test.period)) * time.Second, Timeout: time.Second,
			SuccessThreshold: 1, FailureThreshold: 3,
		}
		if diff := cmp.Diff(want, config.Slices[0].Probe, cmpopts.EquateComparable(netip.Addr{})); diff != "" {
			t.Error(diff)
		}
	}
}

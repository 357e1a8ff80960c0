//go:build linux

package main

import (
	"fmt"
	"net/netip"
	"strings"
)

// app is the number of an application. Ten share a namespace.
type app int

func (a app) namespace() string { return fmt.Sprintf("n%03d", a%apps/10) }
func (a app) label() string     { return fmt.Sprintf("a%03d", a%apps) }

// peer returns the entry of a rule that selects the application's pods.
func (a app) peer() string {
	return fmt.Sprintf("{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: %s}}, podSelector: {matchLabels: {app: %s}}}",
		a.namespace(), a.label())
}

// benchPod is a pod of a node.
type benchPod struct{ node, index int }

func (p benchPod) app() app         { return app(p.index) }
func (p benchPod) name() string     { return fmt.Sprintf("p%d-%04d", p.node, p.index) }
func (p benchPod) fullName() string { return p.app().namespace() + "/" + p.name() }

func (p benchPod) address() netip.Addr {
	return netip.AddrFrom4([4]byte{10, 244, byte(16*p.node + p.index/250), byte(2 + p.index%250)})
}

func policyCluster(mode string) string {
	var text strings.Builder
	fmt.Fprintf(&text, `apiVersion: poplin/v1alpha1
kind: Cluster
metadata: {name: bench}
spec: {podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16], overlay: {backend: host-gw}, networkPolicy: %q}
`, mode)

	for node := 1; node <= policyNodes; node++ {
		text.WriteString(nodeDocuments(node, fmt.Sprintf("10.244.%d.0/20", 16*node)))
	}
	return text.String()
}

// nodeDocuments returns a Node, and the Subnet that is pinned to it.
func nodeDocuments(node int, cidr string) string {
	return fmt.Sprintf(`---
apiVersion: poplin/v1alpha1
kind: Node
metadata: {name: %[1]s}
spec: {addresses: [%[2]s]}
---
apiVersion: poplin/v1alpha1
kind: Subnet
metadata: {name: %[1]s}
spec: {cidrs: [%[3]s], node: %[1]s}
`, nodeName(node), nodeAddress(node), cidr)
}

func podDocuments(node, count int) string {
	var text strings.Builder
	for i := range count {
		p := benchPod{node, i}
		fmt.Fprintf(&text, `---
apiVersion: v1
kind: Pod
metadata: {name: %s, namespace: %s, labels: {app: %s}, annotations: {poplin/ip: %s}}
spec: {nodeName: %s}
`, p.name(), p.app().namespace(), p.app().label(), p.address(), nodeName(node))
	}
	return text.String()
}

// policy returns the application's policy of four rules. It may connect to the next application.
func (a app) policy() string {
	return fmt.Sprintf(`---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: %[1]s, namespace: %[2]s}
spec:
  podSelector: {matchLabels: {app: %[1]s}}
  ingress:
  - {from: [%[3]s], ports: [{port: %[5]s}, {port: %[6]d}]}
  - {from: [{podSelector: {}}], ports: [{port: %[6]d, endPort: 30000, protocol: UDP}]}
  egress:
  - {to: [%[4]s], ports: [{port: %[5]s}, {port: %[6]d}]}
  - to: [{ipBlock: {cidr: 172.%[7]d.0.0/16, except: [172.%[7]d.7.0/24]}}, {ipBlock: {cidr: %[8]s/32}}]
    ports: [{port: %[5]s}]
`, a.label(), a.namespace(), (a + apps - 1).peer(), (a + 1).peer(), portSink, 10000+a, a%200, serverAddress)
}

//go:build linux

package main

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// input is a kind of cluster that is large in one dimension.
type input struct {
	name  string
	usual int // number of items
	add   func(d *draft)
}

var inputs = []input{
	{"services", 500, (*draft).addServices},
	{"endpoints", 1000, (*draft).addEndpoints},
	{"nodes", 50, (*draft).addNodes},
	{"firewall-entries", 200, (*draft).addFirewallEntries},
	{"firewall-addresses", 400, (*draft).addFirewallAddresses},
	{"policies", 100, func(d *draft) { d.addPolicies("{matchLabels: {app: a%d}}") }},
	{"policies-notin", 100, func(d *draft) { d.addPolicies("{matchExpressions: [{key: app, operator: NotIn, values: [a%d]}]}") }},
	{"source-ranges", 100, (*draft).addSourceRanges},
	{"routes", 100, (*draft).addRoutes},
	{"expectations", 30, (*draft).addExpectations},
	{"probed-slices", 20, (*draft).addProbedSlices},
	{"local-pods", 10, (*draft).addLocalPods},
}

// podsOfNode is the number of generated pods on each node but the first.
const podsOfNode = 50

// draft collects the documents of one revision. Only node-1 runs a daemon. It has the pod web-1 and the Service web.
type draft struct {
	items     int
	edited    bool     // every tenth item differs
	spec      []string // further fields of the Cluster
	allow     []string // entries of the firewall
	documents []string
}

// files returns a revision of the input, by file name.
func (in input) files(items int, edited bool) map[string]string {
	d := &draft{items: items, edited: edited}
	d.document("poplin/v1alpha1", "Node", "name: node-1", "spec: {addresses: [%s]}", firstNode)
	d.document("poplin/v1alpha1", "Subnet", "name: node-1", "spec: {node: node-1, cidrs: [10.128.1.0/24]}")
	d.pod("web-1", "web", 1, "")
	d.service("web", "selector: {app: web}")
	in.add(d)

	d.document("poplin/v1alpha1", "Cluster", "name: bench", "spec: {podCIDRs: [10.128.0.0/10], serviceCIDRs: [10.96.0.0/12], "+
		"overlay: {backend: vxlan}, networkPolicy: enforce, removalLimit: 100%%, firewall: {mode: enforce, allow: [%s]}, %s}",
		strings.Join(d.allow, ", "), strings.Join(d.spec, ", "))

	out := map[string]string{}
	for chunk := range slices.Chunk(d.documents, 100) {
		out[fmt.Sprintf("part-%d.yaml", len(out))] = strings.Join(chunk, "")
	}
	return out
}

// vary returns a number of an item. In the edited revision, that of every tenth item is one higher.
func (d *draft) vary(item, number int) int {
	if d.edited && item%10 == 0 {
		return number + 1
	}
	return number
}

// address returns an item's address in 172.16.0.0/16. No two are adjacent, so that they form no range.
func (d *draft) address(item int) netip.Addr {
	return netip.AddrFrom4([4]byte{172, 16, byte(item / 60), byte(d.vary(item, 1+item%60*4))})
}

// list formats the addresses of some items, and joins them with commas.
func (d *draft) list(format string, first, end int) string {
	var out []string
	for i := first; i < end; i++ {
		out = append(out, fmt.Sprintf(format, d.address(i)))
	}
	return strings.Join(out, ", ")
}

func (d *draft) document(apiVersion, kind, metadata, format string, args ...any) {
	head := fmt.Sprintf("---\napiVersion: %s\nkind: %s\nmetadata: {%s}\n", apiVersion, kind, metadata)
	d.documents = append(d.documents, head+fmt.Sprintf(format, args...)+"\n")
}

func (d *draft) pod(name, app string, node int, container string) {
	d.document("v1", "Pod", fmt.Sprintf("name: %s, labels: {app: %s}", name, app),
		"spec: {nodeName: %s, containers: [{name: c, ports: [{containerPort: 8080}], %s}]}", nodeName(node), container)
}

func (d *draft) service(name, spec string) {
	d.document("v1", "Service", "name: "+name, "spec: {ports: [{port: 80, targetPort: 8080}], %s}", spec)
}

func (d *draft) slice(name, service, rest string, first, end int) {
	d.document("discovery.k8s.io/v1", "EndpointSlice", fmt.Sprintf("name: %s, labels: {kubernetes.io/service-name: %s}", name, service),
		"addressType: IPv4\nports: [{port: 8080}]\nendpoints: [%s]\n%s", d.list("{addresses: [%s]}", first, end), rest)
}

// peers adds node-2 and the nodes after it.
func (d *draft) peers(count int) {
	for i := 2; i < 2+count; i++ {
		name := nodeName(i)
		d.document("poplin/v1alpha1", "Node", "name: "+name, "spec: {addresses: [198.18.%d.%d]}", i/250, 1+i%250)
		d.document("poplin/v1alpha1", "Subnet", "name: "+name, "spec: {node: %s, cidrs: [10.%d.%d.0/24]}", name, 128+i/256, i%256)
	}
}

func (d *draft) addServices() {
	for i := range d.items {
		name := fmt.Sprint("s", i)
		d.service(name, "")
		d.slice(name, name, "", i, i+1)
	}
}

func (d *draft) addEndpoints() {
	d.service("wide", "")
	for i := 0; i < d.items; i += 100 {
		d.slice(fmt.Sprint("wide-", i), "wide", "", i, min(i+100, d.items))
	}
}

// addNodes adds nodes. Each brings five entries of the firewall, and a node port.
func (d *draft) addNodes() {
	d.peers(d.items)
	for i := range d.items {
		d.service(fmt.Sprint("s", i), "type: NodePort, selector: {app: web}")
	}

	d.items *= 5
	d.addFirewallEntries()
}

func (d *draft) addFirewallEntries() {
	for i := range d.items {
		d.allow = append(d.allow, fmt.Sprintf("{ports: [%d], from: [%s]}", 10000+i, d.address(i)))
	}
}

func (d *draft) addFirewallAddresses() {
	d.allow = []string{"{ports: [443, 5432], from: [" + d.list("%s", 0, d.items) + "]}"}
}

// addPolicies adds applications with a pod, a Service and a policy. selector gets the number of the next application.
func (d *draft) addPolicies(selector string) {
	d.peers(d.items/podsOfNode + 1)
	for i := range d.items {
		app := fmt.Sprint("a", i)
		d.pod(app, app, 2+i/podsOfNode, "")
		d.service(app, "selector: {app: "+app+"}")
		d.document("networking.k8s.io/v1", "NetworkPolicy", "name: "+app,
			"spec: {podSelector: {matchLabels: {app: %s}}, ingress: [{from: [{podSelector: %s}], ports: [{port: 8080, endPort: %d}]}]}",
			app, fmt.Sprintf(selector, (i+1)%d.items), d.vary(i, 8080))
	}
}

func (d *draft) addSourceRanges() {
	d.spec = []string{"loadBalancerCIDRs: [192.0.2.240/29]"}
	d.service("wide", "type: LoadBalancer, selector: {app: web}, loadBalancerSourceRanges: ["+d.list("%s/32", 0, d.items)+"]")
}

func (d *draft) addRoutes() {
	d.spec = []string{"ingress: {classes: [{name: poplin, default: true}]}"}
	d.peers(1)
	d.document("v1", "Pod", "name: proxy, labels: {poplin/ingress-class: poplin}",
		"spec: {nodeName: node-2, containers: [{name: c, ports: [{name: http, containerPort: 80, hostPort: 80}]}]}")

	for i := range d.items {
		d.document("networking.k8s.io/v1", "Ingress", fmt.Sprint("name: i", i), "spec: {rules: [{host: h%d.example.com, http: {paths: "+
			"[{path: /app%d, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]}}]}", i/5, d.vary(i, 2*i))
	}
}

// addExpectations adds applications, and states for each that only the next one reaches it.
func (d *draft) addExpectations() {
	d.addPolicies("{matchLabels: {app: a%d}}")
	for i := range d.items {
		d.document("poplin/v1alpha1", "Expectation", fmt.Sprint("name: a", i),
			`spec: {to: "a%d:80", allow: [app=a%d], only: true}`, i, (i+1)%d.items)
	}
}

// addProbedSlices probes every five seconds, because a node sends at most 100 probes a second.
func (d *draft) addProbedSlices() {
	for i := range d.items {
		name := fmt.Sprint("s", i)
		d.service(name, "")
		d.slice(name, name, "readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 5}", 2*i, 2*i+2)
	}
}

// addLocalPods adds pods of node-1 as units have them: each with a readiness probe and a Service.
func (d *draft) addLocalPods() {
	for i := range d.items {
		app := fmt.Sprint("a", i)
		d.pod(app, app, 1, fmt.Sprintf("readinessProbe: {tcpSocket: {port: %d}}", d.vary(i, 8080)))
		d.service(app, "selector: {app: "+app+"}")
	}
}

package parser_test

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/poplin-net/poplin/schema"
)

// TestUpdate makes random changes to a tree, mostly valid ones, and compares
// the results with those of a new parser. An unchanged list must be the same
// slice.
func TestUpdate(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("-short: takes seconds")
	}
	p, fresh := newParser(t), newParser(t)
	cluster := strings.Replace(base, "serviceCIDRs", "externalIPCIDRs: [198.51.100.0/24], loadBalancerCIDRs: [203.0.113.0/24], serviceCIDRs", 1)
	updates := 0
	for seed := range uint64(30) {
		g := generator{rand.New(rand.NewPCG(seed, 2))}
		tree := map[string]string{"cluster.yaml": cluster, "nodes.yaml": g.nodes(), "subnets.yaml": g.subnets()}
		var before *schema.Config
		for step := range 40 {
			cluster := g.change(tree)
			files := filesOf(tree)
			got, gotDiagnostics := p.Parse(files)
			fresh.Parse(nil) // forgets the last tree
			want, wantDiagnostics := fresh.Parse(files)
			if diff := cmp.Diff(wantDiagnostics, gotDiagnostics); diff != "" {
				t.Fatalf("seed %d, step %d: diagnostics (-fresh +updated):\n%s", seed, step, diff)
			}
			if diff := diffConfigs(want, got); diff != "" {
				t.Fatalf("seed %d, step %d: config (-fresh +updated):\n%s", seed, step, diff)
			}
			if before != nil && got != nil && !cluster {
				updates++
				if !keeps(before.Projects, got.Projects) || !keeps(before.Expectations, got.Expectations) {
					t.Fatalf("seed %d, step %d: the unchanged Projects or Expectations are another slice", seed, step)
				}
				if !keeps(before.Nodes, got.Nodes) || !keeps(before.Subnets, got.Subnets) || !keeps(before.Pods, got.Pods) || !keeps(before.Services, got.Services) || !keeps(before.Slices, got.Slices) {
					t.Fatalf("seed %d, step %d: an unchanged list is another slice", seed, step)
				}
			}
			before = got
		}
	}
	if updates < 300 {
		t.Errorf("only %d updates", updates)
	}
}

// keeps reports whether two lists are the same slice if they are equal.
func keeps[T comparable](before, after []T) bool {
	return len(before) == 0 || !slices.Equal(before, after) || &before[0] == &after[0]
}

func filesOf(tree map[string]string) []schema.File {
	var files []schema.File
	for path, text := range tree {
		files = append(files, schema.File{Path: path, Content: []byte(text)})
	}
	return files
}

// generator creates documents that rarely conflict.
type generator struct{ *rand.Rand }

// change changes one to three files of a tree. It reports whether one of them
// has the Cluster.
func (g generator) change(tree map[string]string) (cluster bool) {
	for range 1 + g.IntN(3) {
		i := g.IntN(10)
		path := fmt.Sprintf("%s-%d.yaml", g.one("service", "pods", "slice"), i)
		switch {
		case g.IntN(20) == 0:
			tree["nodes.yaml"] = g.nodes()
		case g.IntN(20) == 0:
			tree["subnets.yaml"] = g.subnets()
		case g.IntN(40) == 0:
			tree["cluster.yaml"] += "# comment\n"
			cluster = true
		case g.IntN(10) == 0:
			tree["projects.yaml"] = g.projects() + g.expectations()
		case g.IntN(5) == 0:
			delete(tree, path)
		case strings.HasPrefix(path, "service"):
			tree[path] = g.service(i)
		case strings.HasPrefix(path, "pods"):
			tree[path] = g.pods(i)
		default:
			tree[path] = g.slice(i)
		}
	}
	return cluster
}

func (g generator) one(choices ...string) string { return choices[g.IntN(len(choices))] }

func (g generator) projects() string {
	text := ""
	for range g.IntN(3) {
		text += fmt.Sprintf("--- {apiVersion: poplin/v1alpha1, kind: Project, metadata: {name: p%d}, spec: {path: a, %s}}\n",
			g.IntN(10), g.one("nodeName: node-1", "nodeName: gone", "nodeSelector: {}", "nodeSelector: {disk: ssd}"))
	}
	return text
}

func (g generator) expectations() string {
	text := ""
	for range g.IntN(3) {
		text += fmt.Sprintf("--- {apiVersion: poplin/v1alpha1, kind: Expectation, metadata: {name: e%d}, spec: {to: db, deny: [%s]}}\n",
			g.IntN(100), g.one("internet", "app=web"))
	}
	return text
}

func (g generator) nodes() string {
	text := ""
	for i := range 3 {
		text += fmt.Sprintf(`---
apiVersion: poplin/v1alpha1
kind: Node
metadata: {name: node-%d, labels: {disk: %s}}
spec: {addresses: [%s], external: %t}
`, i, g.one("ssd", "none"), g.one(fmt.Sprintf("192.0.2.%d", 1+i), fmt.Sprintf("198.51.100.%d", g.IntN(3))), i == 2)
	}
	return text
}

func (g generator) subnets() string {
	text := ""
	for i := range 3 {
		text += fmt.Sprintf(`---
apiVersion: poplin/v1alpha1
kind: Subnet
metadata: {name: subnet-%d}
spec: {cidrs: [10.244.%d.0/%s], node: node-%d}
`, i, i, g.one("24", "24", "28"), i)
	}
	return text
}

func (g generator) service(i int) string {
	selector := g.one("", "", "selector: {tier: web}, ", "selector: {app: a-1, tier: web}, ", fmt.Sprintf("selector: {app: a-%d}, ", i))
	spec := g.one("", "type: NodePort, ", "clusterIP: None, ", "type: LoadBalancer, ", "externalIPs: [198.51.100.1], ",
		fmt.Sprintf("clusterIP: 10.96.0.%d, ", 20+i+g.IntN(11)/10), "type: ExternalName, externalName: example.com, ")
	text := fmt.Sprintf(`apiVersion: v1
kind: Service
metadata: {name: s-%d, namespace: %s}
spec: {%s%sports: [{name: %s, port: %d, targetPort: %s}]}
`, i-g.IntN(15)/14, g.one("default", "default", "default", "other"), spec, selector, g.one("http", "http", "web"), 80+i-g.IntN(9)/8, g.one("80", "http"))
	return text + g.one("", "---\napiVersion: v1\nkind: Namespace\nmetadata: {name: x}\n")
}

func (g generator) pods(i int) string {
	text := ""
	for k := range 1 + g.IntN(3) {
		node := g.one("node-0", "node-1", "node-0", "node-1", "node-2")
		annotations, spec, place := "", "", "nodeName: "+node
		hostPort := 0
		switch g.IntN(13) {
		case 6:
			hostPort = 80 + g.IntN(8)
		case 0:
			spec = ", hostNetwork: true"
		case 1:
			place, annotations = "nodeName: node-1", fmt.Sprintf("poplin/ip: 10.244.1.%d", 2+g.IntN(12))
		case 2:
			place, annotations = "nodeName: node-0", "poplin/subnet: subnet-0"
		case 3:
			annotations = `poplin/weight: "3"`
		case 4, 5:
			place = "nodeSelector: {disk: " + g.one("ssd", "none") + "}"
		}
		text += fmt.Sprintf(`---
apiVersion: v1
kind: Pod
metadata: {name: p-%d-%d, labels: {app: a-%d, tier: %s}, annotations: {%s}}
spec: {%s%s, containers: [{name: a, stdin: true, ports: [{name: %s, containerPort: 80, hostPort: %d}]}]}
`, i, k, g.IntN(10), g.one("web", "db"), annotations, place, spec, g.one("http", "other"), hostPort)
	}
	return text
}

func (g generator) slice(i int) string {
	if g.IntN(10) == 0 {
		return fmt.Sprintf("apiVersion: v1\nkind: Endpoints\nmetadata: {name: s-%d}\nsubsets: [{addresses: [{ip: 192.0.2.8}], ports: [{name: http, port: 80}]}]\n", i)
	}
	return fmt.Sprintf(`apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: e-%d, labels: {kubernetes.io/service-name: s-%d}}
addressType: IPv4
ports: [{name: http, port: 80, protocol: %s}]
endpoints: [{addresses: [192.0.2.%d]}]
`, i, g.IntN(11), g.one("TCP", "TCP", "UDP"), 10+g.IntN(100))
}

// diffConfigs calls cmp.Diff only for values that differ, because it takes longer than parsing them.
func diffConfigs(want, got *schema.Config) string {
	if reflect.DeepEqual(want, got) {
		return ""
	}
	return cmp.Diff(want, got, compareNetip)
}

package rules

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/plan/consequence"
	"github.com/poplin-net/poplin/cmd/poplin/internal/reach"
	"github.com/poplin-net/poplin/reconciler/goldentest"
	"github.com/poplin-net/poplin/schema"
)

const clusterFormat = `{apiVersion: poplin/v1alpha1, kind: Cluster, metadata: {name: test}, spec: {
  podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16], firewall: {%s}}}
`

// manyNodes returns a cluster with n nodes and five times as many entries, whose senders are in a network such as "172.20".
func manyNodes(t *testing.T, n int, network string) *schema.Config {
	entries := goldentest.Repeat(5*n, "{ports: [1#], from: ["+network+".@]}, ")
	nodes := goldentest.Repeat(n, "---\n{apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: n#}, spec: {addresses: [192.168.@]}}\n")
	return goldentest.Config(t, fmt.Sprintf(clusterFormat, "mode: enforce, restrict: [22], allow: ["+entries+"]")+nodes)
}

func TestCostOfPlanWithManyNodes(t *testing.T) {
	for name, network := range map[string]string{"the same entries": "172.20", "other entries": "172.21"} {
		t.Run(name, func(t *testing.T) {
			goldentest.CheckGrowth(t, 10, func(n int) func() {
				var c consequence.Comparison
				c.Before.Config, c.After.Config = manyNodes(t, n, "172.20"), manyNodes(t, n, network)
				return func() { compare(&c) }
			})
		})
	}
}

// TestCostOfQuestion checks that a question about a port involves only the entries for that port.
func TestCostOfQuestion(t *testing.T) {
	count := func(n int) int {
		return len(FilterOf(manyNodes(t, n, "172.20"), reach.Host{Name: "n1"}).Ranges(schema.TCP, 11)) - n
	}
	if small, large := count(5), count(50); large != small {
		t.Errorf("%d and %d ranges beside those of the nodes", small, large)
	}
}

// randomCluster returns nodes that differ now and then in each thing that access.Compile reads about one node.
func randomCluster(t *testing.T, r *rand.Rand) *schema.Config {
	pick := func(choices ...string) string { return choices[r.IntN(len(choices))] }
	rarely := func(choices ...string) string { return pick("", "", "", pick(choices...)) }
	entry := func() string {
		return fmt.Sprintf("{ports: [%s], from: [%s]}", pick("22", "80", "7000"), pick("nodes", "192.0.2.1", "10.244.1.1", "0.0.0.0/0"))
	}

	var out strings.Builder
	const settings = "mode: %s, restrict: [%s], allow: [%s, %s]"
	fmt.Fprintf(&out, clusterFormat, fmt.Sprintf(settings, pick("enforce", "enforce", "audit"), pick("22", "80"), entry(), entry()))
	out.WriteString("---\n{apiVersion: v1, kind: Service, metadata: {name: s}, spec: {selector: {app: a}, ports: [{port: 7000}]}}\n")

	for i := range 4 + r.IntN(2) {
		node := `---
{apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: n#}, spec: {addresses: [192.0.2.#], firewall: {` +
			rarely("mode: audit", "restrict: [80]", "allow: ["+entry()+"]") + `}}}
---
{apiVersion: poplin/v1alpha1, kind: Subnet, metadata: {name: n#}, spec: {node: n#, cidrs: [10.244.#.0/24]}}
---
` + pick(`{apiVersion: v1, kind: Pod, metadata: {name: p#}, spec: {nodeName: n#}}`,
			`{apiVersion: v1, kind: Pod, metadata: {name: p#}, spec: {
  nodeName: n#, containers: [{name: c, ports: [{containerPort: 80, hostPort: 80}]}]}}`,
			`{apiVersion: v1, kind: Pod, metadata: {name: p#, labels: {app: a}}, spec: {nodeName: n#, hostNetwork: true}}`,
			`{apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, metadata: {name: e#, labels: {kubernetes.io/service-name: s}},
  addressType: IPv4, ports: [{port: 7000}], endpoints: [{addresses: [192.0.2.#]}]}`) + "\n"
		out.WriteString(strings.ReplaceAll(node, "#", fmt.Sprint(i+1)))
	}
	return goldentest.Config(t, out.String())
}

// TestClassesAgreeWithEachNode compares the effects that nodes share with those that each has by itself.
func TestClassesAgreeWithEachNode(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 0))
	var configs []*schema.Config
	for range 14 {
		configs = append(configs, randomCluster(t, r))
	}

	for i, before := range configs {
		for j, after := range configs {
			all, nodesWith := collectEffects(nodeNames(after), before, after, nil)

			want := map[effect][]string{}
			for _, name := range nodeNames(after) {
				for _, e := range effectsOn(name, before, after, nil) {
					want[e] = slices.Compact(append(want[e], name))
				}
			}

			if len(all) != len(want) || slices.ContainsFunc(all, func(e effect) bool { return !slices.Equal(nodesWith(e), want[e]) }) {
				t.Fatalf("from %d to %d: got %v, want %v", i, j, all, want)
			}
		}
	}
}

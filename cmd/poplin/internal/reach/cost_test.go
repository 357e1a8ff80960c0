package reach_test

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/reach"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects"
	"github.com/poplin-net/poplin/reconciler/goldentest"
)

// cluster has a place for further settings of the Cluster, the spec of a policy, and further settings of the Service.
const cluster = `{apiVersion: poplin/v1alpha1, kind: Cluster, metadata: {name: c}, spec: {
  podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16], loadBalancerCIDRs: [192.0.2.240/29], %s}}
---
{apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: alpha}, spec: {addresses: [192.0.2.1]}}
---
{apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: beta}, spec: {addresses: [192.0.2.2]}}
---
{apiVersion: v1, kind: Pod, metadata: {name: web, labels: {app: web}},
  spec: {nodeName: alpha, containers: [{name: c, ports: [{containerPort: 80}]}]}}
---
{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: web}, spec: {podSelector: {}, %s}}
---
{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {
  type: LoadBalancer, selector: {app: web}, ports: [{port: 80, nodePort: 30080}], %s}}
`

func network(t *testing.T, documents string) *reach.Network {
	return reach.Assume(goldentest.Config(t, documents), subjects.Firewalls)
}

// TestClassesAgreeWithEachOutsider compares the differences with those of a question for each piece of the outside.
func TestClassesAgreeWithEachOutsider(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 0))
	pick := func(choices ...string) string { return choices[r.IntN(len(choices))] }

	random := func() *reach.Network {
		entry := func() string {
			return fmt.Sprintf("{ports: [%s], from: [$, $]%s}, ", pick("22", "80", "30080", "20-90"), pick("", "", ", links: [eth0]"))
		}
		documents := fmt.Sprintf(cluster,
			"clientCIDRs: [$], firewall: {mode: enforce, restrict: [22, 30080], allow: ["+entry()+entry()+entry()+"]}",
			"ingress: [{from: [{ipBlock: {cidr: $}}, {ipBlock: {cidr: $}}]}, {from: [{ipBlock: {cidr: 198.51.0.0/16, except: [$]}}], "+
				"ports: [{port: "+pick("80", "81")+"}]}]",
			pick("", "externalTrafficPolicy: Local", "loadBalancerSourceRanges: [$, $]"))

		for strings.Contains(documents, "$") {
			i := r.IntN(8)
			documents = strings.Replace(documents, "$", pick(fmt.Sprintf("198.51.%d.0/24", i), fmt.Sprintf("198.51.%d.0/22", i/4*4)), 1)
		}
		return network(t, documents)
	}

	before := random()
	for i := range 25 {
		after := random()
		got, _ := reach.CompareCounting(before, after, false)
		if want, _ := reach.CompareCounting(before, after, true); len(want) == 0 || !reflect.DeepEqual(got, want) {
			t.Fatalf("step %d: got %+v\nwant %+v", i, got, want)
		}
		before = after
	}
}

// TestQuestionsAboutLongLists checks that the entries of a list of addresses share their questions, or cost one each.
func TestQuestionsAboutLongLists(t *testing.T) {
	for name, c := range map[string]struct {
		policy, was, is string
		growth          int
	}{
		"a pod moves":         {"ingress: [{from: [%s]}]", "nodeName: alpha", "nodeName: beta", 2},
		"another egress port": {"egress: [{to: [%s], ports: [{port: 443}]}]", "port: 443", "port: 444", 11},
	} {
		count := func(n int) int {
			documents := fmt.Sprintf(cluster, "", fmt.Sprintf(c.policy, goldentest.Repeat(n, "{ipBlock: {cidr: 172.16.@/32}}, ")), "")
			_, questions := reach.CompareCounting(network(t, documents), network(t, strings.Replace(documents, c.was, c.is, 1)), false)
			return questions
		}

		if small, large := count(50), count(500); large > c.growth*small {
			t.Errorf("%s: %d questions for 50 ipBlocks, and %d for 500", name, small, large)
		}
	}
}

// TestListedRangesCount checks that the limit of questions also bounds the ranges in the result, although they share an answer.
func TestListedRangesCount(t *testing.T) {
	const n = 500

	allow := "firewall: {mode: enforce, allow: [{ports: [25], from: [" + goldentest.Repeat(n, "172.16.@, ") + "]}]}"
	documents := fmt.Sprintf(cluster, allow, "ingress: []", "")
	found, questions := reach.CompareSpending(network(t, documents), network(t, strings.Replace(documents, "[25]", "[26]", 1)))

	listed := 0
	for _, d := range found {
		listed += len(d.Addresses)
	}
	if listed < n || listed > questions {
		t.Errorf("%d ranges for %d questions", listed, questions)
	}
}

// TestTargetsOfManyNodes checks that a comparison does not keep each port of each node, if it cannot ask about them all.
func TestTargetsOfManyNodes(t *testing.T) {
	const node = "---\n{apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: n#}, spec: {addresses: [192.168.@]}}\n"

	count := func(n int) int {
		firewall := "firewall: {mode: enforce, allow: [" + goldentest.Repeat(n, "{ports: [1#]}, ") + "]}"
		documents := fmt.Sprintf(cluster, firewall, "ingress: []", "") + goldentest.Repeat(n, node)
		return reach.CountTargets(network(t, documents), network(t, strings.Replace(documents, "enforce", "audit", 1)))
	}
	if small, large := count(20), count(200); large > 15*small {
		t.Errorf("%d targets for 20 nodes and entries, and %d for 200", small, large)
	}
}

// TestWaysOfManyEndpoints checks that a comparison stops within a target if each client has a way to each of many endpoints.
func TestWaysOfManyEndpoints(t *testing.T) {
	const (
		limit   = 2000
		pod     = "---\n{apiVersion: v1, kind: Pod, metadata: {name: p#, labels: {app: many}}, spec: {nodeName: alpha}}\n"
		service = "---\n{apiVersion: v1, kind: Service, metadata: {name: many}, spec: {selector: {app: many}, ports: [{port: 80}]}}\n"
	)

	for n, want := range map[int]bool{15: true, 150: false} {
		documents := fmt.Sprintf(cluster, "", "ingress: [{}]", "") + goldentest.Repeat(n, pod)
		ways, isComplete := reach.CompareWithin(network(t, documents), network(t, documents+service), limit)
		if isComplete != want || ways > limit+n {
			t.Errorf("%d pods: %d ways, complete: %t", n, ways, isComplete)
		}
	}
}

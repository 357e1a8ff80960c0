package admission

import (
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects"
	"github.com/poplin-net/poplin/reconciler/goldentest"
	"github.com/poplin-net/poplin/schema"
)

func TestOnlyANewUnsafeDocumentIsHeldBack(t *testing.T) {
	const cluster = "--- {apiVersion: poplin/v1alpha1, kind: Cluster, metadata: {name: c}, " +
		"spec: {podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16], removalLimit: 9}}\n"
	const policy = "--- {apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: p}, "
	valid := strings.Replace(policy, "name: p", "name: valid", 1) + "spec: {}}\n"
	const namespace = "--- {apiVersion: v1, kind: Namespace, metadata: {name: guests}}\n"

	list := func(item string) string {
		return "--- {apiVersion: networking.k8s.io/v1, kind: NetworkPolicyList, items: [{metadata: {name: p}, spce: {}}, " + item + "]}\n"
	}
	node := func(n string) string {
		return "--- {apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: n" + n + "}, spec: {addresses: [203.0.113." + n + "]}}\n"
	}
	foreign := func(name string) string {
		return "--- {apiVersion: cilium.io/v2, kind: CiliumNetworkPolicy, metadata: {name: " + name + "}}\n"
	}
	patches := func(list string) string {
		return "--- {apiVersion: kustomize.config.k8s.io/v1beta1, kind: Kustomization, patches: [" + list + "]}\n"
	}

	for name, test := range map[string]struct{ before, after, reason string }{
		"the first error":             {"", foreign("a"), "it adds an error: all.yaml:2: this document restricts nothing"},
		"a second one":                {foreign("a"), foreign("a") + foreign("b"), "all.yaml:3"},
		"another in its place":        {foreign("a"), foreign("b"), "restricts nothing"},
		"the error moves":             {foreign("a"), node("1") + foreign("a"), ""},
		"one of two goes":             {foreign("a") + foreign("b"), foreign("b"), ""},
		"a second public node":        {node("1"), node("1") + node("2"), "public addresses"},
		"a third public node":         {node("1") + node("2"), node("1") + node("2") + node("3"), ""},
		"a public node is revoked":    {node("1") + node("2") + node("3"), node("2") + node("3"), ""},
		"a second patch":              {patches("{path: a}"), patches("{path: a}, {path: b}"), "patches[1]"},
		"the first of two is gone":    {patches("{path: a}, {path: b}"), patches("{path: b}"), ""},
		"a policy joins a wrong one":  {policy + "spce: {}}\n", policy + "spce: {}}\n" + valid, "valid would not be read"},
		"a Namespace joins it":        {policy + "spce: {}}\n", policy + "spce: {}}\n" + namespace, "Namespace guests would not be read"},
		"a policy joins a wrong list": {list(""), list("{metadata: {name: valid}, spec: {}}"), "valid would not be read"},
		"it leaves that list":         {list("{metadata: {name: valid}, spec: {}}"), list(""), ""},
		"it leaves that file":         {policy + "spce: {}}\n" + valid, policy + "spce: {}}\n", ""},
		"a mistake in a new policy":   {"", policy + "spce: {}}", "spce"},
	} {
		got := reasonFor(goldentest.Config(t, cluster+test.before), goldentest.Config(t, cluster+test.after))
		if (got == "") != (test.reason == "") || !strings.Contains(got, test.reason) {
			t.Errorf("%s: the reason is %q, want %q", name, got, test.reason)
		}
	}
}

// reasonFor returns why a node without a history holds a step back.
func reasonFor(before, after *schema.Config) string {
	return Check(subjects.Guards, nil, Documents{Config: before}, Documents{Config: after}).String()
}

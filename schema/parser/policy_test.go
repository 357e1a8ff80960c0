package parser_test

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/poplin-net/poplin/schema"
)

// unclosedPolicy has a syntax error.
const unclosedPolicy = "apiVersion: networking.k8s.io/v1\nkind: NetworkPolicy\nspec: [\n"

// clusterWith returns base with more fields in its spec.
func clusterWith(fields string) string {
	return strings.Replace(base, "overlay:", fields+", overlay:", 1)
}

func policyText(name, spec string) string {
	return fmt.Sprintf("---\n{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: %s}, spec: {%s}}\n", name, spec)
}

func TestPolicyValues(t *testing.T) {
	files, _ := readCase(t, "testdata/policies.txtar")
	config, diagnostics := newParser(t).Parse(files)
	if config == nil {
		t.Fatal(diagnostics)
	}

	meta := func(namespace, name string) schema.Meta {
		return schema.Meta{Name: schema.Name{Namespace: namespace, Name: name}}
	}
	closed, everyPort := schema.PolicyRules{Isolates: true}, schema.PortRange{Last: 65535}
	prefix := netip.MustParsePrefix
	want := []*schema.NetworkPolicy{
		{Meta: meta("default", "empty-egress"), Ingress: closed},
		{Meta: meta("default", "listed"), Ingress: closed},
		{Meta: meta("default", "no-type"), Ingress: closed},
		{Meta: meta("default", "raw"), Egress: closed},
		{
			Meta: meta("shop", "all"),
			Pods: schema.LabelSelector{
				{Key: "canary", Operator: schema.LabelIn, Values: []string{""}},
				{Key: "tier", Operator: schema.LabelIn, Values: []string{"db"}},
				{Key: "example.com/zone", Operator: schema.LabelNotIn, Values: []string{"a", ""}},
			},
			Ingress: schema.PolicyRules{Isolates: true, Rules: []schema.PolicyRule{{
				Place: schema.Place{File: "all.yaml", Line: 10, Column: 5},
				Peers: []schema.PolicyPeer{{Pods: new(schema.LabelSelector)}, {
					Pods:       &schema.LabelSelector{{Key: "debug", Operator: schema.LabelDoesNotExist}},
					Namespaces: &schema.LabelSelector{{Key: "team", Operator: schema.LabelExists}},
				}},
				Ports: []schema.PolicyPort{
					{Protocol: schema.TCP, Name: "sql"}, {Protocol: schema.UDP, Range: schema.PortRange{First: 8000, Last: 8100}},
					{Protocol: schema.SCTP, Range: everyPort}, {Protocol: schema.TCP, Range: everyPort},
				},
			}, {Place: schema.Place{File: "all.yaml", Line: 17, Column: 5}}}},
			Egress: schema.PolicyRules{Isolates: true, Rules: []schema.PolicyRule{{
				Place: schema.Place{File: "all.yaml", Line: 19, Column: 5},
				Peers: []schema.PolicyPeer{
					{Block: &schema.IPBlock{CIDR: prefix("192.0.2.0/24"), Except: []netip.Prefix{prefix("192.0.2.128/25")}}},
					{Block: &schema.IPBlock{CIDR: prefix("::/0")}},
				},
			}}},
		},
	}
	if diff := cmp.Diff(want, config.Policies, compareNetip, cmpopts.IgnoreFields(schema.Meta{}, "Place")); diff != "" {
		t.Error(diff)
	}

	var labels []map[string]string
	for _, n := range config.Namespaces {
		labels = append(labels, n.Labels)
	}
	wantLabels := []map[string]string{{schema.NamespaceNameLabel: "blog"}, {schema.NamespaceNameLabel: "shop", "team": "sales"}}
	if diff := cmp.Diff(wantLabels, labels); diff != "" {
		t.Error(diff)
	}
}

// TestPoliciesOff checks that no policy can reject a tree while policies are off.
func TestPoliciesOff(t *testing.T) {
	files, _ := readCase(t, "testdata/policies-invalid.txtar")
	files = append(files, schema.File{Path: "syntax.yaml", Content: []byte(unclosedPolicy)})

	for _, fields := range []string{"ignoreKinds: [NetworkPolicy]", "networkPolicy: off", `networkPolicy: "off"`} {
		cluster := clusterWith(fields)
		files[0].Content = []byte(cluster)

		config, diagnostics := newParser(t).Parse(files)
		if config == nil || len(config.Policies)+len(config.Namespaces) > 0 || config.Documents != 1 {
			t.Errorf("%s\n%+v\n%v", cluster, config, diagnostics)
		}
	}
}

func TestUnenforcedPolicies(t *testing.T) {
	for fields, want := range map[string]int{
		"networkPolicy: off":                                           2,
		"networkPolicy: audit":                                         2,
		"networkPolicy: enforce":                                       0,
		`networkPolicy: off, ignoreKinds: ["*"]`:                       2,
		`networkPolicy: audit, ignoreKinds: ["*"]`:                     2,
		"networkPolicy: off, ignoreKinds: [NetworkPolicy.example.com]": 2,
		"ignoreKinds: [NetworkPolicy]":                                 0,
		"ignoreKinds: [NetworkPolicy.networking.k8s.io]":               0,
		"networkPolicy: audit, ignoreKinds: [NetworkPolicy]":           0,
	} {
		tree := map[string]string{"cluster.yaml": clusterWith(fields), "p.yaml": policyText("a", "") + policyText("b", "")}
		config, diagnostics := newParser(t).Parse(filesOf(tree))

		if config == nil || config.Unenforced != want || len(diagnostics) != min(want, 1) {
			t.Errorf("%s: %+v\n%v", fields, config, diagnostics)
		} else if want > 0 && !strings.Contains(diagnostics[0].Message, "spec.networkPolicy") {
			t.Errorf("%s: the warning does not name the field: %v", fields, diagnostics)
		}
	}
}

// TestPolicyUpdate changes policies and the mode, and compares the results with those of a new parser.
func TestPolicyUpdate(t *testing.T) {
	g := generator{rand.New(rand.NewPCG(1, 2))}
	p := newParser(t)
	tree := map[string]string{"cluster.yaml": base}
	withPolicies := 0

	for step := range 1000 {
		name := fmt.Sprint("p", g.IntN(4))
		switch g.IntN(8) {
		case 0:
			before := g.one("", "", "", policyText("first", ""), unclosedPolicy)
			tree["cluster.yaml"] = before + "---\n" + clusterWith("networkPolicy: "+g.one("off", "audit", "enforce", "enforce"))
		case 1:
			tree[name+".yaml"] = g.one(policyText("p0", ""), policyText(name, "ingres: []"), "{apiVersion: v1, kind: NetworkPolicy}")
		case 2:
			delete(tree, name+".yaml")
		case 3:
			tree[name+".yaml"] = "{apiVersion: v1, kind: " + g.one("NamespaceList", "Namespace, metadata: {name: "+name+"}") + "}"
		default:
			tree[name+".yaml"] = policyText(name, g.one("", "ingress: [{}]", "egress: []"))
		}

		got, gotDiagnostics := p.Parse(filesOf(tree))
		want, wantDiagnostics := newParser(t).Parse(filesOf(tree))
		if diff := cmp.Diff(wantDiagnostics, gotDiagnostics) + diffConfigs(want, got); diff != "" {
			t.Fatalf("step %d (-fresh +updated):\n%s\n%v", step, diff, tree)
		}
		if got != nil && len(got.Policies) > 0 {
			withPolicies++
		}
	}

	if withPolicies < 200 {
		t.Errorf("only %d trees had policies", withPolicies)
	}
}

// TestPolicyLimits fills each limit, and then exceeds it with one more policy.
func TestPolicyLimits(t *testing.T) {
	list := func(item string, n int) string {
		return "[" + strings.Join(slices.Repeat([]string{item}, n), ",") + "]"
	}

	for _, c := range []struct {
		want     string
		policies int
		spec     string
	}{
		{"5000 NetworkPolicy documents", 5000, ""},
		{"20000 peers", 10, "ingress: [{from: " + list("{podSelector: {}}", 1000) + "}], egress: " + list("{}", 1000)},
		{"20000 ports", 10, "egress: [{ports: " + list("{}", 2000) + "}]"},
		{"5000 ranges", 10, "ingress: [{from: " + list("{ipBlock: {cidr: 10.0.0.0/8, except: [10.0.0.0/9]}}", 250) + "}]"},
		{"100000 label values", 10, "podSelector: {matchExpressions: [{key: a, operator: In, values: " + list("b", 10000) + "}]}"},
	} {
		tree := map[string]string{"cluster.yaml": clusterWith("networkPolicy: enforce")}
		for i := range c.policies {
			tree[fmt.Sprint(i%100, ".yaml")] += policyText(fmt.Sprint("p", i), c.spec)
		}

		p := newParser(t)
		if config, diagnostics := p.Parse(filesOf(tree)); config == nil {
			t.Fatalf("%s: %v", c.want, diagnostics)
		}

		tree["more.yaml"] = policyText("z", c.spec)
		config, diagnostics := p.Parse(filesOf(tree))
		if config != nil || len(diagnostics) != 1 || diagnostics[0].File != "more.yaml" || diagnostics[0].Line != 2 ||
			!strings.Contains(diagnostics[0].Message, "more than "+c.want) {
			t.Errorf("%s: %v", c.want, diagnostics)
		}
	}
}

// TestMisleadingPeers checks the warnings about peers that do not match what they seem to.
func TestMisleadingPeers(t *testing.T) {
	for peer, want := range map[string]string{
		"ipBlock: {cidr: 10.96.145.139/32}":        "10.96.145.139/32 is in serviceCIDRs",
		"ipBlock: {cidr: 10.96.0.0/16}":            "10.96.0.0/16 is in serviceCIDRs",
		"ipBlock: {cidr: 10.96.0.10/32}":           "",
		"ipBlock: {cidr: 10.0.0.0/8}":              "",
		"podSelector: {}, namespaceSelector: null": "write namespaceSelector: {}",
		"podSelector: null, namespaceSelector: {}": "write podSelector: {}",
		"podSelector: {}, namespaceSelector: {}":   "",
	} {
		tree := map[string]string{
			"cluster.yaml": clusterWith("networkPolicy: enforce"), "p.yaml": policyText("a", "egress: [{to: [{"+peer+"}]}]"),
		}
		config, diagnostics := newParser(t).Parse(filesOf(tree))

		if config == nil || len(diagnostics) != min(len(want), 1) {
			t.Errorf("%s: %v", peer, diagnostics)
		} else if want != "" && (diagnostics[0].File != "p.yaml" || !strings.Contains(diagnostics[0].Message, want)) {
			t.Errorf("%s: %v lacks %q", peer, diagnostics, want)
		}
	}
}

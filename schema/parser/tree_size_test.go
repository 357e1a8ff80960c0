package parser_test

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/schema"
)

// numbered joins count copies of a format, whose argument is the number of the copy, from 1.
func numbered(count int, format string) string {
	var b strings.Builder
	for i := range count {
		fmt.Fprintf(&b, format, i+1)
	}
	return b.String()
}

// treeOf returns a Cluster with some more fields, and count files with one text.
func treeOf(fields string, count int, text string) []schema.File {
	files := []schema.File{{Path: "0.yaml", Content: []byte(clusterWith(fields))}}
	content := []byte(text)
	for i := range count {
		files = append(files, schema.File{Path: fmt.Sprintf("1-%06d.yaml", i), Content: content})
	}
	return files
}

// allocatedMiB returns what a function allocates. No other test may run meanwhile.
func allocatedMiB(f func()) int {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return int((after.TotalAlloc - before.TotalAlloc) >> 20)
}

const (
	withIngress     = "ingress: {classes: [{name: a, default: true}]}"
	withExternalIPs = "externalIPCIDRs: [172.16.0.0/16]"
)

// wideService has 251 addresses.
func wideService(ports int) string {
	return "apiVersion: v1\nkind: Service\nmetadata: {name: wide}\nspec: {ports: [" + numbered(ports, "{name: p%[1]d, port: %[1]d},") +
		"], externalIPs: [" + numbered(250, "172.16.0.%d,") + "]}\n"
}

// wideFirewall has 250 senders.
func wideFirewall(ports int) string {
	return "firewall: {mode: enforce, allow: [{ports: [" + numbered(ports, "%d,") + "], from: [" + numbered(250, "172.16.0.%d,") + "]}]}"
}

func ingressWithPaths(count int, path string) string {
	return "apiVersion: networking.k8s.io/v1\nkind: Ingress\n" +
		"metadata: {name: a, annotations: {nginx.ingress.kubernetes.io/use-regex: 'true'}}\nspec: {rules: [{http: {paths: [" +
		numbered(count, "{path: '/%d"+path+"', pathType: ImplementationSpecific, backend: {service: {name: a, port: {number: 80}}}},") +
		"]}}]}\n"
}

// TestTreeLimits checks that a tree beyond a limit is refused before the work, however far beyond it is.
func TestTreeLimits(t *testing.T) {
	services := numbered(1000, "---\napiVersion: v1\nkind: Service\nmetadata: {name: s%d}\nspec: {ports: [{port: 80}]}\n")
	inJSON := numbered(1000, `{"apiVersion":"v1","kind":"Service","metadata":{"name":"s%d"}}`)
	pods := numbered(1000, "---\n{apiVersion: v1, kind: Pod, metadata: {name: p%d}}\n")

	for _, test := range []struct {
		want string
		tree func(times int) []schema.File
	}{
		{"300000 documents", func(n int) []schema.File { return treeOf(withIngress, 301*n, pods) }},
		{"65000 Services", func(n int) []schema.File { return treeOf(withIngress, 66*n, services) }},
		{"65000 Services", func(n int) []schema.File { return treeOf(withIngress, 66*n, inJSON) }},
		{"150000 ports", func(n int) []schema.File { return treeOf(withExternalIPs, 1, wideService(600*n)) }},
		{"200000 combinations", func(n int) []schema.File { return treeOf(wideFirewall(801*n), 0, "") }},
		{"20000 paths", func(n int) []schema.File { return treeOf(withIngress, 21*n, ingressWithPaths(1000, "")) }},
		{"500000 characters", func(n int) []schema.File { return treeOf(withIngress, 1, ingressWithPaths(20*n, `\pL{900}`)) }},
		{"500000 characters", func(n int) []schema.File { return treeOf(withIngress, 1, ingressWithPaths(300*n, `[B-\x{1e900}]`)) }},
	} {
		t.Run(test.want, func(t *testing.T) {
			checkRefusal(t, test.tree(1), test.want, 30)
			checkRefusal(t, test.tree(4), test.want, 60)
		})
	}
}

// TestAliasesOfManyFiles checks the sum of files that are each within their own limit.
func TestAliasesOfManyFiles(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2)) // each worker finishes its file

	text := "apiVersion: v1\nkind: Pod\na: &a [" + strings.Repeat("[],", 300) + "]\nb: [" + strings.Repeat("*a,", 300) + "]\n"
	checkRefusal(t, treeOf(withIngress, 100, text), "1000000 values", 300)
}

// checkRefusal checks that the only error of a tree is about a limit, and what the refusal allocates.
func checkRefusal(t *testing.T, files []schema.File, limit string, maxMiB int) {
	t.Helper()

	p := newParser(t)
	var diagnostics schema.Diagnostics
	spent := allocatedMiB(func() { _, diagnostics = p.Parse(files) })

	if len(diagnostics) != 1 || !strings.Contains(diagnostics[0].Message, "more than "+limit) {
		t.Fatalf("%d files: %.500s", len(files), fmt.Sprint(diagnostics))
	}
	if spent > maxMiB || p.Counts().Documents == 0 {
		t.Errorf("%d MiB for %d documents", spent, p.Counts().Documents)
	}
}

// TestTreeLimitsFollowChanges checks that the verdict does not depend on the trees that a parser has seen.
func TestTreeLimitsFollowChanges(t *testing.T) {
	node := func(name string, address, ports int) schema.File {
		const format = "{apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: %s}, spec: {addresses: [192.0.2.%d], %s}}"
		return schema.File{Path: name + ".yaml", Content: fmt.Appendf(nil, format, name, address, wideFirewall(ports))}
	}
	nodes := func(a, b int) []schema.File {
		return append(treeOf(withIngress, 0, ""), node("a", 1, a), node("b", 2, b))
	}
	patterns := ingressWithPaths(20, `\pL{900}`)

	p := newParser(t)
	for i, step := range []struct {
		files   []schema.File
		isValid bool
	}{
		{nodes(400, 399), true},
		{nodes(400, 400), true},
		{nodes(400, 401), false},
		{nodes(400, 401), false},
		{nodes(399, 401), true},
		{treeOf(withExternalIPs, 1, patterns), true}, // Ingresses are no longer read
		{treeOf(withIngress, 1, patterns), false},
	} {
		if config, diagnostics := p.Parse(step.files); (config != nil) != step.isValid {
			t.Errorf("step %d: %v", i, diagnostics)
		}
	}
}

// TestSavedTreeBeyondLimit checks that a node starts with a revision which it accepted before there was a limit.
func TestSavedTreeBeyondLimit(t *testing.T) {
	const list = "{apiVersion: v1, kind: ServiceList, items: [{metadata: {name: a}, spec: {ports: [{port: 80}]}}]}\n"
	const invalid = "---\n{apiVersion: poplin/v1alpha1, kind: Expectation, metadata: {name: a}}\n"

	for _, more := range []string{"", invalid} {
		files := treeOf(wideFirewall(801), 1, list+policyText("a", "podSelector: {}")+more)

		p := newParser(t)
		config, diagnostics := p.ParseSaved(files)
		if config == nil {
			t.Fatal(diagnostics)
		}
		same(t, []int{801, 1, 1}, []int{len(config.Cluster.Firewall.Allow[0].Ports), len(config.Services), len(config.Policies)})

		if !slices.ContainsFunc(config.Unapplied, func(s string) bool { return strings.Contains(s, "200000 combinations") }) {
			t.Errorf("the limit is not reported: %q", config.Unapplied)
		}
		if config, _ := p.Parse(files); config != nil {
			t.Error("the tree is also accepted as a new revision")
		}
	}
}

// TestPlainFileHasNoLimitOfValues checks that only its bytes limit a file without aliases.
func TestPlainFileHasNoLimitOfValues(t *testing.T) {
	text := `{"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a"}, ` +
		`"spec": {"nodeName": "a", "containers": [{"name": "a", "args": [` + strings.Repeat(`"a",`, 110_000) + `"a"]}]}}`

	for _, name := range []string{"a.yaml", "a.json"} {
		mustParse(t, newParser(t), append(treeOf(withExternalIPs, 0, ""), schema.File{Path: name, Content: []byte(text)}))
	}
}

// TestSelectedNodesAreCountedFirst checks that no pod is made for nodeSelectors that match too many nodes.
func TestSelectedNodesAreCountedFirst(t *testing.T) {
	nodes := numbered(250, "---\n{apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: n%[1]d, labels: {a: b}}, "+
		"spec: {addresses: [192.0.2.%[1]d]}}\n")
	pods := numbered(401, "---\n{apiVersion: v1, kind: Pod, metadata: {name: p%d}, spec: {nodeSelector: {a: b}}}\n")

	p := newParser(t)
	var diagnostics schema.Diagnostics
	spent := allocatedMiB(func() { _, diagnostics = p.Parse(one(nodes + pods)) })
	if !strings.Contains(fmt.Sprint(diagnostics), "more than 100000 nodes") || spent > 40 {
		t.Errorf("%d MiB for %v", spent, diagnostics)
	}
}

// TestFindingsOfADocumentAreLimited checks a long list in which each item is wrong.
func TestFindingsOfADocumentAreLimited(t *testing.T) {
	text := "apiVersion: v1\nkind: Service\nmetadata: {name: a}\nspec: {ports: [" + strings.Repeat("x,", 25_000) + "]}\n"

	_, diagnostics := newParser(t).Parse(one(text))
	same(t, 20_001, diagnostics.Errors())
}

// TestExportedPathsCountOnce checks the output of `kubectl get -o yaml`, which repeats each document in an annotation.
func TestExportedPathsCountOnce(t *testing.T) {
	const path = `{"backend":{"service":{"name":"a","port":{"number":80}}},"path":"/%d","pathType":"Prefix"},`
	spec := `{"rules":[{"host":"HOST.example.org","http":{"paths":[` + numbered(1000, path) + `]}}]}`
	text := "apiVersion: networking.k8s.io/v1\nkind: Ingress\nmetadata:\n  name: HOST\n  annotations:\n" +
		"    kubectl.kubernetes.io/last-applied-configuration: |\n      {\"spec\":" + spec + "}\nspec: " + spec + "\n"

	files := treeOf(withIngress, 11, text)
	for i := range files {
		files[i].Content = []byte(strings.ReplaceAll(string(files[i].Content), "HOST", fmt.Sprint("h", i)))
	}

	if config, diagnostics := newParser(t).Parse(files); config == nil {
		t.Errorf("%.500s", fmt.Sprint(diagnostics))
	}
}

package parser_test

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/schema"
)

const (
	closedDatabase = "podSelector: {matchLabels: {app: db}}"
	ciliumPolicy   = "---\napiVersion: cilium.io/v2\nkind: CiliumNetworkPolicy\nmetadata: {name: db}\nspec: {ingress: [{}]}\n"
	validNamespace = "--- {apiVersion: v1, kind: Namespace, metadata: {name: shop}}\n"
	wrongNamespace = "--- {apiVersion: v1, kind: Namespace, metadata: {name: Shop}}\n"
)

// clusterOf returns a Cluster that has only its ranges and some fields.
func clusterOf(fields string) string {
	return "{apiVersion: poplin/v1alpha1, kind: Cluster, metadata: {name: test}, " +
		"spec: {podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16], " + fields + "}}\n"
}

func nodeText(name, spec string) string {
	return fmt.Sprintf("--- {apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: %s}, spec: {%s}}\n", name, spec)
}

func databaseText(name, spec string) string {
	return fmt.Sprintf("--- {apiVersion: v1, kind: Pod, metadata: {name: %s, labels: {app: db}}, spec: {nodeName: a, %s}}\n", name, spec)
}

// wantUnsafe checks that a tree is valid, and has one unsafe finding with a text, or none for "". The finding must be an error.
func wantUnsafe(t *testing.T, tree map[string]string, want string) *schema.Config {
	t.Helper()
	config, diagnostics := newParser(t).Parse(filesOf(tree))
	if config == nil {
		t.Fatalf("nodes would reject the tree: %v", diagnostics)
	}

	count := min(len(want), 1)
	if len(config.Unsafe) != count || diagnostics.Errors() != count || !strings.Contains(fmt.Sprint(config.Unsafe), want) {
		t.Errorf("want the error %q, got %v\nin %v", want, config.Unsafe, diagnostics)
	}
	return config
}

func TestUnsafeDocuments(t *testing.T) {
	const entry = "allow: [{ports: [22], from: [198.51.100.7]}]"
	pair := func(a, b string) string { return nodeText("a", a) + nodeText("b", b) }
	public := pair("addresses: [203.0.113.1]", "addresses: [203.0.113.2]")
	dual := pair(`addresses: [10.0.0.1, "2a01:4f8::1"]`, `addresses: [10.0.0.2, "2a01:4f8::2"]`)
	onLAN := func(name, fields string) string { return nodeText(name, "addresses: [10.0.0.1], "+fields) }
	enforcing := onLAN("a", "firewall: {mode: enforce}")
	allBut := func(ranges string) string {
		return policyText("p", "ingress: [{from: [{ipBlock: {cidr: 0.0.0.0/0, except: ["+ranges+"]}}]}]")
	}
	from := func(blocks ...string) string {
		return policyText("p", "ingress: [{from: [{ipBlock: {"+strings.Join(blocks, "}}, {ipBlock: {")+"}}]}]")
	}
	twoRules := func(forPods, forClients string) string {
		return policyText("p", "ingress: [{from: [{ipBlock: {cidr: 10.0.0.0/8}}], ports: ["+forPods+"]}, {"+forClients+"}]")
	}
	const lan, fromLAN = "clientCIDRs: [192.0.2.0/24]", "from: [{ipBlock: {cidr: 192.0.2.0/24}}]"
	onHost := databaseText("db", "hostNetwork: true")
	restricting := func(ports string) string {
		return "loadBalancerCIDRs: [192.0.2.64/28], firewall: {mode: enforce, restrict: [" + ports + "]}"
	}
	balancer := func(ranges string) string {
		return "{apiVersion: v1, kind: Service, metadata: {name: git}, spec: {type: LoadBalancer, selector: {app: git}, " +
			"ports: [{name: ssh, port: 22}, {name: web, port: 443}], loadBalancerSourceRanges: [" + ranges + "]}}"
	}

	for name, test := range map[string]struct{ cluster, documents, want string }{
		"public addresses":        {"", public, "nodes reach a, b at public addresses"},
		"public, with vxlan":      {"overlay: {backend: vxlan}", public, ""},
		"public, with a port":     {"overlay: {port: 4789}", public, "set spec.overlay.backend to wireguard, or to vxlan"},
		"public behind NAT":       {"", pair("addresses: [10.0.0.1], advertise: 203.0.113.1", "addresses: [203.0.113.2]"), "public"},
		"public second family":    {"", dual, ""},
		"public tunnel family":    {"overlay: {underlayFamily: ipv6}", dual, "public"},
		"one public node":         {"", nodeText("a", "addresses: [203.0.113.1]"), ""},
		"public beside private":   {"", pair("addresses: [10.0.0.1]", "addresses: [203.0.113.2]"), "nodes reach b at public addresses"},
		"public second address":   {"", pair("addresses: [10.0.0.1]", `addresses: [10.0.0.2, "2a01:4f8::2"]`), ""},
		"addresses of a VPN":      {"", pair("addresses: [100.64.0.1]", "addresses: [100.64.0.2]"), ""},
		"addresses of examples":   {"", pair(`addresses: ["2001:db8::1"]`, `addresses: ["2001:db8::2"]`), ""},
		"foreign policy":          {"", ciliumPolicy, "add CiliumNetworkPolicy.cilium.io to spec.ignoreKinds"},
		"foreign, by wildcard":    {`ignoreKinds: ["*"]`, ciliumPolicy, "restricts nothing"},
		"foreign, by name":        {"ignoreKinds: [CiliumNetworkPolicy]", ciliumPolicy, ""},
		"rule of a mesh":          {"", "{apiVersion: security.istio.io/v1, kind: PeerAuthentication}", "restricts nothing"},
		"firewall without mode":   {"firewall: {" + entry + "}", "", `or to "off"`},
		"firewall that is off":    {`firewall: {mode: "off", ` + entry + "}", "", ""},
		"mode on one host":        {"firewall: {" + entry + "}", enforcing + nodeText("b", "addresses: [10.0.0.2]"), "off"},
		"mode on each host":       {"firewall: {" + entry + "}", enforcing, ""},
		"lists of a Node":         {"", onLAN("a", "firewall: {restrict: [22]}"), "has no mode"},
		"lists of external Node":  {"overlay: {backend: udp}", onLAN("a", "external: true, firewall: {mode: enforce}"), "external"},
		"restricted own port":     {"firewall: {mode: enforce, restrict: [8286]}", "", "own use of port 8286/tcp"},
		"range with an own port":  {"firewall: {mode: enforce, restrict: [8000-9000]}", "", ""},
		"restricted balancer":     {restricting("443"), balancer(""), "port 443/tcp on the load balancer of Service default/git"},
		"balancer with ranges":    {restricting("443"), balancer("198.51.100.0/24"), ""},
		"pending balancer":        {"firewall: {mode: enforce, restrict: [443]}", balancer(""), ""},
		"balancer for all":        {restricting("443"), balancer(`0.0.0.0/0, "::/0"`), ""},
		"other restricted ports":  {restricting("22, 443/udp, 400-500"), balancer(""), ""},
		"only hostNetwork":        {"", onHost + policyText("p", closedDatabase), "all Pods that it selects have hostNetwork (db)"},
		"also other pods":         {"", onHost + databaseText("other", "") + policyText("p", closedDatabase), ""},
		"also containers":         {"runtimePods: [docker]", onHost + policyText("p", ""), ""},
		"policy that allows all":  {"", onHost + policyText("p", closedDatabase+", ingress: [{}]"), ""},
		"unlisted direction":      {"", policyText("p", "policyTypes: [Ingress], egress: [{ports: [{port: 53}]}]"), "does not have Egress"},
		"unlisted, allows all":    {"", policyText("p", "policyTypes: [Ingress], egress: [{}]"), ""},
		"excepted client":         {"clientCIDRs: [192.0.2.0/24]", allBut("192.0.2.7/32"), "add podCIDRs to except"},
		"excepted, with pods":     {"clientCIDRs: [192.0.2.0/24]", allBut("192.0.2.7/32, 10.0.0.0/8"), ""},
		"excepted stranger":       {"clientCIDRs: [192.0.2.0/24]", allBut("198.51.100.7/32"), ""},
		"excepted, no tunnel":     {"clientCIDRs: [192.0.2.0/24], overlay: {backend: host-gw}", allBut("192.0.2.7/32"), ""},
		"client outside of block": {"clientCIDRs: [192.0.2.0/24]", from("cidr: 10.0.0.0/8"), "hosts in 192.0.2.0/24 pass this block"},
		"block of the pods":       {"clientCIDRs: [192.0.2.0/24]", from("cidr: 10.244.0.0/16"), "replace this block with a selector"},
		"several clients":         {"clientCIDRs: [192.0.2.0/25, 192.0.2.128/25]", from("cidr: 10.0.0.0/8"), "192.0.2.0/25, 192.0.2.128/25"},
		"client in second block":  {"clientCIDRs: [192.0.2.0/24]", from("cidr: 10.0.0.0/8", "cidr: 192.0.0.0/8"), ""},
		"excepted, but admitted":  {"clientCIDRs: [192.0.2.0/24]", from("cidr: 0.0.0.0/0, except: [192.0.0.0/8]", "cidr: 192.0.2.0/24"), ""},
		"client in second rule":   {lan, twoRules("{port: 80}", fromLAN), ""},
		"rule with more ports":    {lan, twoRules("{port: 80}", fromLAN+", ports: [{port: 443}, {port: 80}]"), ""},
		"rule for everybody":      {lan, twoRules("{port: 80}", "ports: [{port: 80}]"), ""},
		"rule with fewer ports":   {lan, twoRules("{port: 80}, {port: 22}", fromLAN+", ports: [{port: 80}]"), "pass this block"},
		"rule with one of all":    {lan, twoRules("", fromLAN+", ports: [{port: 80}]"), "pass this block"},
		"block of one pod":        {"clientCIDRs: [192.0.2.0/24]", from("cidr: 10.244.1.7/32"), ""},
		"client of other family":  {`clientCIDRs: ["2001:db8::/64"]`, from("cidr: 10.0.0.0/8"), ""},
		"podSelector is null":     {"", policyText("p", "ingress: [{from: [{namespaceSelector: {}, podSelector: }]}]"), "podSelector: {}"},
		"empty egress":            {"", policyText("p", "egress: []"), "does not restrict egress"},
		"policy of an annotation": {"", "{apiVersion: v1, kind: Pod, spec: {nodeName: a}, " +
			"metadata: {name: a, annotations: {config.linkerd.io/default-inbound-policy: deny}}}", "write a NetworkPolicy"},
		"appended UTF-16": {"", "apiVersion: v1\nkind: ConfigMap\n-\x00-\x00-\x00", "null bytes"},
	} {
		t.Run(name, func(t *testing.T) {
			wantUnsafe(t, map[string]string{"cluster.yaml": clusterOf(test.cluster), "other.yaml": test.documents}, test.want)
		})
	}
}

func TestPolicyNamesPodsWithHostNetwork(t *testing.T) {
	documents := databaseText("db", "hostNetwork: true") + databaseText("other", "") + policyText("p", closedDatabase)
	_, diagnostics := newParser(t).Parse(filesOf(map[string]string{"cluster.yaml": base, "db.yaml": documents}))

	if diagnostics.Warnings() != 1 || !strings.Contains(fmt.Sprint(diagnostics), "hostNetwork that it selects (db)") {
		t.Errorf("got %v", diagnostics)
	}
}

// Each step is also the next tree of one parser, which must agree with a new one.
func TestPoliciesByDefault(t *testing.T) {
	valid := policyText("valid", "")
	mistyped := func(right, wrong string) map[string]string {
		return map[string]string{"q.yaml": strings.Replace(valid, right, wrong, 1)}
	}
	p := newParser(t)

	for _, step := range []struct {
		name                 string
		files                map[string]string
		policies, namespaces int
		unsafe               string
	}{
		{"no policy", map[string]string{"n.yaml": wrongNamespace}, 0, 0, ""},
		{"a valid Namespace", map[string]string{"n.yaml": validNamespace}, 0, 0, ""},
		{"the first policy", map[string]string{"n.yaml": validNamespace, "p.yaml": valid}, 1, 1, ""},
		{"the last one goes", map[string]string{"n.yaml": validNamespace}, 0, 0, ""},
		{"an invalid Namespace", map[string]string{"n.yaml": wrongNamespace, "p.yaml": valid}, 1, 0, "n.yaml:1"},
		{"an invalid policy", map[string]string{"p.yaml": valid, "q.yaml": policyText("q", "ingres: []")}, 1, 0, "of this file"},
		{"no YAML", map[string]string{"p.yaml": valid, "q.yaml": unclosedPolicy}, 1, 0, "q.yaml:"},
		{"a duplicate", map[string]string{"p.yaml": valid, "q.yaml": policyText("valid", closedDatabase)}, 1, 0, "duplicate"},
		{"a misspelled kind", mistyped("NetworkPolicy", "Networkpolicy"), 0, 0, "did you mean"},
		{"a former version", mistyped("networking.k8s.io/v1", "extensions/v1beta1"), 0, 0, "must have"},
		{"corrected", map[string]string{"q.yaml": valid}, 1, 0, ""},
		{"ignored", map[string]string{"cluster.yaml": clusterWith("ignoreKinds: [NetworkPolicy]"), "q.yaml": unclosedPolicy}, 0, 0, ""},
	} {
		t.Run(step.name, func(t *testing.T) {
			tree := map[string]string{"cluster.yaml": base}
			maps.Copy(tree, step.files)

			config := wantUnsafe(t, tree, step.unsafe)
			if len(config.Policies) != step.policies || len(config.Namespaces) != step.namespaces {
				t.Errorf("got %d policies and %d Namespaces", len(config.Policies), len(config.Namespaces))
			}
			if step.policies > 0 && config.PolicyMode() != schema.PolicyEnforce {
				t.Errorf("the mode is %s", config.PolicyMode())
			}

			if updated, _ := p.Parse(filesOf(tree)); diffConfigs(config, updated) != "" {
				t.Errorf("the update differs: %s", diffConfigs(config, updated))
			}
		})
	}
}

// Sync and the nodes name the first error as their reason.
func TestRejectedTreeHasOnlyReasonsToRejectIt(t *testing.T) {
	for fields, want := range map[string]string{"": "z.yaml", "networkPolicy: enforce": "b.yaml"} {
		tree := map[string]string{"cluster.yaml": clusterOf(fields), "a.yaml": ciliumPolicy, "b.yaml": unclosedPolicy, "z.yaml": "["}
		config, diagnostics := newParser(t).Parse(filesOf(tree))

		if config != nil || diagnostics[0].File != want {
			t.Errorf("%q: got %v", fields, diagnostics)
		}
	}
}

func TestHostBitsInRangeThatAdmits(t *testing.T) {
	const remedy = "write 203.0.113.0/24 for that, or 203.0.113.7/32"
	block := func(fields string) string { return policyText("p", "ingress: [{from: [{ipBlock: {"+fields+"}}]}]") }

	for name, c := range map[string]struct{ document, want string }{
		"ipBlock":   {block("cidr: 203.0.113.7/24"), remedy},
		"Service":   {strings.Replace(serviceWith("", loadBalancer+"loadBalancerSourceRanges: [203.0.113.7/24]"), "web", "lb", 1), remedy},
		"Ingress":   {site{annotations: "poplin/source-ranges: 203.0.113.7/24"}.String(), remedy},
		"except":    {block("cidr: 0.0.0.0/0, except: [203.0.113.7/24]"), ""},
		"deny list": {site{annotations: nginx + "denylist-source-range: 203.0.113.7/24"}.String(), ""},
	} {
		tree := routedTree()
		tree["other.yaml"] = c.document
		t.Run(name, func(t *testing.T) { wantUnsafe(t, tree, c.want) })
	}
}

func TestEndpointAtOwnPortOfNode(t *testing.T) {
	slice := func(address, port string) string {
		return strings.Replace(sliceWith("", "{addresses: ["+address+"]}"), "port: 80", port, 1)
	}
	const endpoints = "--- {apiVersion: v1, kind: Endpoints, metadata: {name: web}, " +
		"subsets: [{addresses: [{ip: 10.0.0.1}], ports: [{port: 8286}]}]}"

	for name, c := range map[string]struct{ backend, document, want string }{
		"gossip":        {"vxlan", slice("10.0.0.1", "port: 8286"), "10.0.0.1:8286"},
		"tunnel":        {"vxlan", slice("10.0.0.1", "port: 4789, protocol: UDP"), "10.0.0.1:4789"},
		"Endpoints":     {"vxlan", endpoints, "10.0.0.1:8286"},
		"TCP at tunnel": {"vxlan", slice("10.0.0.1", "port: 4789"), ""},
		"another host":  {"vxlan", slice("10.0.0.2", "port: 8286"), ""},
		"WireGuard":     {"wireguard", slice("10.0.0.1", "port: 4789, protocol: UDP"), ""},
	} {
		cluster := clusterOf("overlay: {port: 4789, backend: "+c.backend+"}") + nodeText("a", "addresses: [10.0.0.1]")
		t.Run(name, func(t *testing.T) {
			wantUnsafe(t, map[string]string{"cluster.yaml": cluster, "other.yaml": c.document}, c.want)
		})
	}
}

package parser_test

import (
	"fmt"
	"strings"
	"testing"
)

func TestForeignRestrictionsOfServices(t *testing.T) {
	const (
		cloud   = "service.beta.kubernetes.io/"
		ranged  = "type: LoadBalancer, loadBalancerSourceRanges: "
		cluster = "[10.0.0.1/32 10.244.0.0/16]"
		open    = "[]"
	)

	for _, test := range []struct{ metadata, spec, want string }{
		{"annotations: {" + cloud + `aws-load-balancer-internal: "true"}`, "type: LoadBalancer", cluster},
		{"annotations: {" + cloud + "aws-load-balancer-scheme: internal}", "type: NodePort", cluster},
		{"annotations: {networking.gke.io/load-balancer-type: Internal}", "externalIPs: [198.51.100.1]", cluster},
		{"labels: {" + cloud + `azure-load-balancer-internal: "true"}`, "type: LoadBalancer", cluster},
		{"annotations: {service.cilium.io/src-ranges-policy: deny}", ranged + "[203.0.113.0/24]", cluster},
		{"annotations: {" + cloud + `aws-load-balancer-internal: "true"}`, ranged + "[0.0.0.0/0]", "[0.0.0.0/0]"},
		{"annotations: {" + cloud + "load-balancer-source-ranges: 10.0.0.0/8}", "type: NodePort", "[10.0.0.0/8]"},
		{"annotations: {" + cloud + "do-loadbalancer-deny-rules: cidr:192.0.2.0/25}", ranged + "[192.0.2.0/24]", cluster},
		{"annotations: {metallb.io/address-pool: internal}", "type: LoadBalancer", cluster},
		{`annotations: {kubernetes.digitalocean.com/firewall-managed: "true"}`, "type: NodePort", open},
		{"annotations: {" + cloud + "azure-allowed-ip-ranges: 0.0.0.0/0}", "type: LoadBalancer", open},
		{"annotations: {" + cloud + `azure-allowed-ip-ranges: "0.0.0.0/0, ::/0"}`, "type: LoadBalancer", open},
		{"annotations: {" + cloud + `azure-allowed-ip-ranges: "0.0.0.0/0,2001:db8::/32"}`, "type: LoadBalancer", cluster},
		{"annotations: {haproxy.org/deny-list: 192.0.2.7}", ranged + "[192.0.2.0/24]", cluster},
		{"", "type: NodePort, loadBalancerSourceRanges: [10.0.0.0/8]", "[10.0.0.0/8]"},
		{"annotations: {" + cloud + `aws-load-balancer-internal: "true"}`, "type: ClusterIP", open},
		{"annotations: {" + cloud + `aws-load-balancer-internal: "false"}`, "type: LoadBalancer", open},
		{"annotations: {" + cloud + "aws-load-balancer-scheme: internet-facing}", "type: LoadBalancer", open},
		{`annotations: {load-balancer.hetzner.cloud/use-private-ip: "true"}`, "type: LoadBalancer", open},
		{"annotations: {external-dns.alpha.kubernetes.io/internal-hostname: a.test}", "type: LoadBalancer", open},
		{`labels: {example.com/internal: "true"}`, "type: LoadBalancer", open},
	} {
		config, diagnostics := newParser(t).Parse(filesOf(map[string]string{
			"cluster.yaml": clusterWith("externalIPCIDRs: [198.51.100.0/24]") + nodeText("a", "addresses: [10.0.0.1]"),
			"web.yaml":     serviceWith(test.metadata, test.spec+", ports: [{port: 80}]"),
		}))

		if config == nil || test.want == cluster && strings.Contains(fmt.Sprint(diagnostics), "does not enforce") {
			t.Fatalf("%s, %s: %v", test.metadata, test.spec, diagnostics)
		}
		if got := fmt.Sprint(config.Services[0].SourceRanges); got != test.want {
			t.Errorf("%s, %s: the clients are %s, want %s", test.metadata, test.spec, got, test.want)
		}
	}
}

func TestClosedServiceFollowsTheNodes(t *testing.T) {
	const internal = `annotations: {service.beta.kubernetes.io/aws-load-balancer-internal: "true"}`
	tree := map[string]string{"cluster.yaml": base, "web.yaml": serviceWith(internal, "type: NodePort, ports: [{port: 80}]")}
	p := newParser(t)

	for _, address := range []string{"10.0.0.1", "10.0.0.2"} {
		tree["node.yaml"] = nodeText("a", "addresses: ["+address+"]")

		if got := fmt.Sprint(mustParse(t, p, filesOf(tree)).Services[0].SourceRanges); got != "["+address+"/32 10.244.0.0/16]" {
			t.Errorf("with the node %s, the clients are %s", address, got)
		}
	}
}

func TestLimitOfSourceRanges(t *testing.T) {
	ranges := make([]string, 5000)
	for i := range ranges {
		ranges[i] = fmt.Sprintf("10.%d.%d.1/32", i/256, i%256)
	}
	service := serviceWith("", "type: NodePort, ports: [{port: 80}], loadBalancerSourceRanges: ["+strings.Join(ranges, ", ")+"]")

	for count, want := range map[int]string{10: "", 11: "11 Services have 55000 source ranges"} {
		tree := map[string]string{"cluster.yaml": base}
		for i := range count {
			tree[fmt.Sprint(i, ".yaml")] = strings.Replace(service, "name: web", fmt.Sprint("name: web-", i), 1)
		}

		wantUnsafe(t, tree, want)
	}
}

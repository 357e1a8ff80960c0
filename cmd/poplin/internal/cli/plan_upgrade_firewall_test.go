package cli

import (
	"os"
	"strings"
	"testing"
)

const firewallOf050 = `{apiVersion: poplin/v1alpha1, kind: Cluster, metadata: {name: c}, spec: {
  podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16], loadBalancerCIDRs: [192.0.2.240/29], guardedLinks: uplinks,
  nodePortRange: 30000-30000, firewall: {mode: enforce, restrict: [2222], allow: [ENTRIES]}}}
--- {apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: a}, spec: {addresses: [192.0.2.1]}}
--- {apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: b}, spec: {addresses: [192.0.2.2], firewall: {mode: audit}}}
--- {apiVersion: v1, kind: Service, metadata: {name: web}, spec: {type: LoadBalancer, selector: {app: web}, ports: [{port: 80}]}}
`

func TestPlanOfUpgradeHasTheFirewall(t *testing.T) {
	t.Chdir(t.TempDir())
	write := func(entries ...string) {
		must(t, os.WriteFile("all.yaml", []byte(strings.Replace(firewallOf050, "ENTRIES", strings.Join(entries, ", "), 1)), 0o644))
	}

	write()
	expect(t, "plan --upgrade --fail-on harmful .", 1,
		`firewall of a: other nodes and their pods no longer reach .*{ports: \[PORT\], from: \[nodes\]}`,
		`firewall of a: pods and containers no longer reach SSH if it has the restricted port 2222`,
		`firewall of a: the automatic node port 30000/tcp of the Service default/web .*{ports: \[30000/tcp\]}`,
		`firewall of a: hosts on a VPN .*clientCIDRs`)

	// These are the lines that the plan has named.
	write("{links: [poplin*, pop.*]}", "{ports: [2222], links: [poplin*, pop.*, docker0, br-*, podman*]}", "{ports: [30000/tcp]}")
	expect(t, "plan --upgrade --fail-on harmful .", 0, "the ports in allow also open on containers")
}

func TestPlanOfUpgradeHasSSHBesideALoadBalancerWithItsPort(t *testing.T) {
	t.Chdir(t.TempDir())

	for _, port := range []string{"22", "2222"} {
		ports := "ports: [{port: " + port + "}], loadBalancerSourceRanges: [0.0.0.0/0]"
		documents := strings.NewReplacer("ENTRIES", "", "2222", port, "ports: [{port: 80}]", ports).Replace(firewallOf050)
		must(t, os.WriteFile("all.yaml", []byte(documents), 0o644))

		expect(t, "plan --upgrade --fail-on harmful .", 1, "no longer reach SSH if it has the restricted port "+port+";")
	}
}

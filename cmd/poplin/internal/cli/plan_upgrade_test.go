package cli

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestPlanOfUpgradeHasOtherNetworks(t *testing.T) {
	const documents = `{apiVersion: poplin/v1alpha1, kind: Cluster, metadata: {name: c}, spec: {podCIDRs: [10.244.0.0/16],
  serviceCIDRs: [10.96.0.0/16], guardedLinks: uplinks, networkPolicy: enforce, runtimePods: [docker]}}
--- {apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: jail},
  spec: {podSelector: {}, policyTypes: [Egress], egress: [%s]}}
`
	t.Chdir(t.TempDir())
	must(t, os.WriteFile("all.yaml", fmt.Appendf(nil, documents, ""), 0o644))
	expect(t, "plan --upgrade .", 1, "egress policies default/jail select no longer reach the LAN.*cidr: 0.0.0.0/0")

	must(t, os.WriteFile("all.yaml", fmt.Appendf(nil, documents, "{to: [{ipBlock: {cidr: 0.0.0.0/0}}]}"), 0o644))
	expect(t, "plan --upgrade .", 0, "^No changes")
}

func TestPlanOfUpgradeHasClosedRoutes(t *testing.T) {
	const nginx = "nginx.ingress.kubernetes.io/"
	const password = nginx + "auth-type: basic, " + nginx + "auth-secret: users"

	site := func(name, metadata, spec string) string {
		return fmt.Sprintf(`--- {apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: %[1]s, %s}, spec: {%s
  rules: [{host: %[1]s.test, http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: app, port: {number: 80}}}}]}}]}}
`, name, metadata, spec)
	}
	write := func(sites ...string) {
		must(t, os.WriteFile("all.yaml", []byte(`{apiVersion: poplin/v1alpha1, kind: Cluster, metadata: {name: c}, spec: {guardedLinks: uplinks,
  podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16], ingress: {classes: [{name: poplin, default: true}]}}}
--- {apiVersion: v1, kind: Service, metadata: {name: app}, spec: {ports: [{port: 80}]}}
`+strings.Join(sites, "")), 0o644))
	}
	t.Chdir(t.TempDir())

	write(site("a", "annotations: {"+password+"}", ""), site("www", "", ""))
	expect(t, "plan --upgrade .", 1, `(?s)www.test.*get 403.*web.poplin/open-paths: "/"`)
	write(site("a", "annotations: {"+password+"}", ""), site("www", "annotations: {web.poplin/open-paths: /}", ""))
	expect(t, "plan --upgrade .", 0, "^No changes")

	write(site("a", "labels: {"+password+"}", ""))
	expect(t, "plan --upgrade .", 1, "(?s)a.test.*is no longer served.*remove it")

	write(site("a", "annotations: {"+password+"}", "tls: [{hosts: [b.test]}],"))
	expect(t, "plan --upgrade .", 1, `(?s)a.test.*is no longer served.*ssl-redirect: "false"`)

	write(site("a", "annotations: {"+nginx+"auth-url: 'http://app/'}", ""))
	expect(t, "plan --upgrade .", 0, "route-login-open")
}

package cli

import (
	"fmt"
	"os"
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

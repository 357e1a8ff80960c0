package cli

import (
	"os"
	"testing"

	"github.com/poplin-net/poplin/overlay/record"
)

const addForeignPolicy = "echo '{apiVersion: cilium.io/v2, kind: CiliumNetworkPolicy, metadata: {name: db}}' >network/cilium.yaml"

func TestUnsafeDocumentsFailValidateAndPlan(t *testing.T) {
	inClone(t)
	sh(t, addForeignPolicy)
	expect(t, "validate network", 3, "^error: this document restricts nothing", "1 error")
	expect(t, "plan --base HEAD --exit-code=false network", 3,
		"^error: this document restricts nothing", "will be held back: it adds an error")

	// Once nodes run with the error, they take other commits, and the plan still shows what these change.
	sh(t, "true"+commitEdits+"; "+addPort)
	expect(t, "plan --base HEAD network", 3, "^error: this document", "^Nodes apply this revision at once", "now answers on 10.96.0.80:81")
	expect(t, "plan --base HEAD -o markdown network", 3, `^\*\*Errors\*\*\n\n- .cilium.yaml:1`)
	expect(t, "plan --base HEAD -o json network", 3, `"errors": \[\s+{\s+"severity": "error",\s+"file": "cilium.yaml"`)

	sh(t, "rm network/cilium.yaml")
	expect(t, "plan --base HEAD --fail-on harmful network", 0)
}

func TestRestrictionInMisnamedFileFailsValidateAndPlan(t *testing.T) {
	inClone(t)
	sh(t, "echo '{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: db}, spec: {podSelector: {}}}' >network/np.YAML")
	for _, command := range []string{"validate", "plan --base HEAD --exit-code=false", "plan --upgrade"} {
		expect(t, command+" network", 3, "^error: a restriction may be lost: this file is not read", "np.YAML")
	}

	sh(t, "echo np.YAML >>network/.poplinignore")
	expect(t, "validate network", 0)
}

// restrictedDocuments have restrictions that the previous release enforces, too.
const restrictedDocuments = `{apiVersion: poplin/v1alpha1, kind: Cluster, metadata: {name: c}, spec: {
  podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16]}}
--- {apiVersion: v1, kind: Pod, metadata: {name: db, labels: {app: db}}, spec: {nodeName: a}}
--- {apiVersion: v1, kind: Pod, metadata: {name: web}, spec: {nodeName: a}}
--- {apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: db}, spec: {podSelector: {matchLabels: {app: db}}}}
--- {apiVersion: v1, kind: Service, spec: {type: NodePort, selector: {app: db}, ports: [{port: 80}]}, metadata: {name: internal,
  annotations: {service.beta.kubernetes.io/aws-load-balancer-internal: "true"}}}
--- {apiVersion: v1, kind: Service, spec: {type: NodePort, selector: {app: db}, ports: [{port: 80}]}, metadata: {name: ranged,
  annotations: {service.beta.kubernetes.io/load-balancer-source-ranges: 10.0.0.0/8}}}
`

func TestPlanOfUpgrade(t *testing.T) {
	t.Chdir(t.TempDir())
	must(t, os.WriteFile("all.yaml", []byte(restrictedDocuments), 0o644))
	expect(t, "plan --upgrade .", 0, "^No changes from release "+record.PreviousRelease+" to this release", "see the changelog")

	for _, kind := range []string{"NetworkPolicy", "NetworkPolcy"} {
		sh(t, "echo '{apiVersion: networking.k8s.io/v1, kind: "+kind+"}' >wrong.yaml")
		expect(t, "plan --upgrade .", 3, "^error: ", "wrong.yaml")
	}
	sh(t, "rm wrong.yaml")

	expect(t, "plan --upgrade --base HEAD .", 2, "--upgrade needs only DIR")
}

package cli

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
)

// BenchmarkPlanBase runs the program for a change of one file in a clone with 50 nodes and 1,000 Services,
// each in a file of its own. The cases differ in what else each file has.
func BenchmarkPlanBase(b *testing.B) {
	for _, c := range []struct {
		name     string
		pods     int
		policies bool
	}{{"containers", 0, false}, {"containers+policy", 0, true}, {"10 pods", 10, false}, {"10 pods+policy", 10, true}} {
		b.Run(c.name, func(b *testing.B) {
			b.Chdir(b.TempDir())
			writeLargeTree(b, c.pods, c.policies)

			script := "git init -q; git add --all; git -c user.name=test -c user.email=test@example.com commit -qm first; " +
				"sed -i 's/port: 80,/port: 81,/; s/app: s1}/app: s2}/' s0.yaml"
			if out, err := exec.Command("sh", "-ec", script).CombinedOutput(); err != nil {
				b.Fatalf("%v: %s", err, out)
			}

			for b.Loop() {
				out, _ := exec.Command("poplin", "plan", "--base", "HEAD", ".").CombinedOutput()
				if !strings.Contains(string(out), "no longer answers") || strings.Contains(string(out), "no longer reach") != c.policies {
					b.Fatalf("%s", out)
				}
			}
		})
	}
}

const (
	largeCluster = `apiVersion: poplin/v1alpha1
kind: Cluster
metadata: {name: test}
spec: {podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16], networkPolicy: enforce, runtimePods: [docker]}
`
	largeNode = `---
apiVersion: poplin/v1alpha1
kind: Node
metadata: {name: n%d}
spec: {addresses: [192.0.2.%d]}
`
	largeService = `apiVersion: v1
kind: Service
metadata: {name: s%d}
spec:
  selector: {app: s%[1]d}
  ports: [{port: 80, targetPort: 8080}]
`
	largePolicy = `---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: s%d}
spec:
  podSelector:
    matchLabels: {app: s%[1]d}
  ingress:
    - from:
        - podSelector:
            matchLabels: {app: s%d}
`
	largePod = `---
apiVersion: v1
kind: Pod
metadata:
  name: s%d-%d
  labels: {app: s%[1]d}
spec: {nodeName: n%[3]d}
`
)

func writeLargeTree(b *testing.B, pods int, policies bool) {
	const nodes, services = 50, 1000
	write := func(name, text string) {
		if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
			b.Fatal(err)
		}
	}

	text := largeCluster
	for n := range nodes {
		text += fmt.Sprintf(largeNode, n, n+1)
	}
	write("cluster.yaml", text)

	for s := range services {
		text := fmt.Sprintf(largeService, s)
		if policies {
			text += fmt.Sprintf(largePolicy, s, s+1)
		}
		for p := range pods {
			text += fmt.Sprintf(largePod, s, p, (s+p)%nodes)
		}
		write(fmt.Sprintf("s%d.yaml", s), text)
	}
}

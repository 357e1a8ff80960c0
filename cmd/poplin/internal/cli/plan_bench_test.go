package cli

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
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

// BenchmarkExpectations compares `validate` of 1,000 policies and 100 Expectations with `plan --base` for a change of one
// of these policies, and of all. POPLIN_BASELINE names the program for the plans, such as that of the last release.
func BenchmarkExpectations(b *testing.B) {
	const expectation = `---
apiVersion: poplin/v1alpha1
kind: Expectation
metadata: {name: s%d}
spec: {to: "s%[1]d:80", allow: [app=s%d], deny: [internet], only: true}
`
	baseline := cmp.Or(os.Getenv("POPLIN_BASELINE"), "poplin")

	for name, pods := range map[string]int{"containers": 0, "2 pods": 2} {
		b.Run(name, func(b *testing.B) {
			root := b.TempDir()
			for _, dir := range []string{"base", "one", "all", "expecting"} {
				if err := os.Mkdir(filepath.Join(root, dir), 0o755); err != nil {
					b.Fatal(err)
				}
				b.Chdir(filepath.Join(root, dir))
				writeLargeTree(b, pods, true)
			}

			text := ""
			for s := range 100 {
				text += fmt.Sprintf(expectation, 10*s, 10*s+1)
			}
			if err := os.WriteFile("expectations.yaml", []byte(text), 0o644); err != nil {
				b.Fatal(err)
			}

			b.Chdir(root)
			run := func(want string, command ...string) time.Duration {
				start := time.Now()
				if out, _ := exec.Command(command[0], command[1:]...).CombinedOutput(); !strings.Contains(string(out), want) {
					b.Fatalf("%v: %s", command, out)
				}
				return time.Since(start)
			}
			run("", "sh", "-ec", "sed -i 's/^    - from:/    - ports: [{port: 1}]\\n      from:/' one/s0.yaml all/s*.yaml")

			var validate, one, all time.Duration
			for b.Loop() {
				validate += run(" 0 errors", "poplin", "validate", "expecting")
				one += run("harmful effect", baseline, "plan", "--base", "base", "one")
				all += run("harmful effect", baseline, "plan", "--base", "base", "all")
			}

			b.ReportMetric(float64(validate.Milliseconds())/float64(b.N), "ms/validate")
			b.ReportMetric(float64(validate)/float64(one), "×plan-of-one")
			b.ReportMetric(float64(validate)/float64(all), "×plan-of-all")
		})
	}
}

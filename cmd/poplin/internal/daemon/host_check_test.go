package daemon

import (
	"fmt"
	"log/slog"
	"os/exec"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/reconciler/goldentest"
	"github.com/poplin-net/poplin/reconciler/hosttest"
	"github.com/poplin-net/poplin/schema"
)

// TestPolicySizeBeforeFirstRound checks that a restart does not accept a revision that was held back for its containers.
func TestPolicySizeBeforeFirstRound(t *testing.T) {
	if !hosttest.Fresh(t) {
		return
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}

	const cluster = `
--- {apiVersion: poplin/v1alpha1, kind: Cluster, metadata: {name: test}, spec: {
  podCIDRs: [10.244.0.0/16, "fd00:244::/48"], serviceCIDRs: [10.96.0.0/16], runtimePods: [podman], networkPolicy: enforce}}
--- {apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: node-1}, spec: {addresses: [192.0.2.1]}}
`
	var policy strings.Builder
	policy.WriteString("--- {apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: all},\n")
	policy.WriteString("  spec: {podSelector: {matchLabels: {tier: back}}, ingress: [{ports: [{port: http}")
	for i := range 10000 {
		fmt.Fprintf(&policy, ",\n  {port: %d}", 10000+2*i)
	}
	current, next := goldentest.Config(t, cluster), goldentest.Config(t, cluster+policy.String()+"]}]}}\n")

	must(exec.Command("sh", "-ec", "ip link add eth0 up type veth peer name switch; ip address add 192.0.2.1/24 dev eth0").Run())
	d, err := New(Options{
		Node: "node-1", StateDir: "/run/state", RunDir: "/run/poplin", Now: time.Now, Log: slog.New(slog.DiscardHandler),
	})
	must(err)

	if reason := d.newHostCheck().Check(current, next).String(); reason != "" {
		t.Errorf("without containers: %s", reason)
	}

	// Each container needs 20,000 ranges.
	for i := range 6 {
		name := fmt.Sprint("c", i)
		must(exec.Command("ip", "netns", "add", name).Run())

		var netns unix.Stat_t
		must(unix.Stat("/run/netns/"+name, &netns))
		must(d.saved.attached.Update(func(all map[string]api.Attachment) {
			all[name] = api.Attachment{
				ID: name, Name: name, Namespace: "default", Engine: schema.Podman, Netns: "/run/netns/" + name, Inode: netns.Ino,
				Labels: map[string]string{"tier": "back", "poplin/port.http": fmt.Sprint(i + 1)},
			}
		}))
	}

	if reason := d.newHostCheck().Check(current, next).String(); !strings.Contains(reason, "need more than") {
		t.Errorf("with containers: %q", reason)
	}
}

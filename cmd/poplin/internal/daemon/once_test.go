package daemon

import (
	"errors"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler/hosttest"
)

func TestOnceLogsProblems(t *testing.T) {
	if !hosttest.Fresh(t) {
		return
	}

	const documents = `{apiVersion: poplin/v1alpha1, kind: Cluster, metadata: {name: c},
  spec: {networkPolicy: enforce, podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16], overlay: {backend: none}}}
--- {apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: a}, spec: {addresses: [192.0.2.1]}}
--- {apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: b}, spec: {addresses: [192.0.2.2]}}
--- {apiVersion: poplin/v1alpha1, kind: Subnet, metadata: {name: a}, spec: {node: a, cidrs: [10.244.1.0/24]}}
--- {apiVersion: v1, kind: Service, metadata: {name: nas}, spec: {ports: [{port: 80}]}}
--- {apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: p}, spec: {podSelector: {}, policyTypes: [Egress]}}
--- {apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, addressType: IPv4, ports: [{port: 80}],
  metadata: {name: nas, labels: {kubernetes.io/service-name: nas}, annotations: {poplin/reach: through-node}},
  endpoints: [{addresses: [192.0.2.5], nodeName: a}]}
`
	var log strings.Builder
	o := Options{
		Node: "a", ConfigDir: t.TempDir(), StateDir: t.TempDir(), RunDir: t.TempDir(),
		Once: true, Log: slog.New(slog.NewTextHandler(&log, nil)),
	}

	if err := errors.Join(
		unix.Mount("tmpfs", "/etc", "tmpfs", 0, ""),
		exec.Command("sh", "-ec", "ip link add up0 up type bridge; ip address add 192.0.2.1/24 dev up0").Run(),
		os.WriteFile(filepath.Join(o.ConfigDir, "all.yaml"), []byte(documents), 0o644),
	); err != nil {
		t.Fatal(err)
	}

	d, err := New(o)
	if err != nil {
		t.Fatal(err)
	}
	if err := d.Once(t.Context()); err != nil || !strings.Contains(log.String(), "code=device-needs-gossip") {
		t.Errorf("error: %v; log: %s", err, &log)
	}
}

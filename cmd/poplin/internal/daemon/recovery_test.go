package daemon

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/hosttest"
	"github.com/poplin-net/poplin/schema"
)

// defect is the output of a log. It panics in a round, when that logs the text.
type defect struct{ text atomic.Pointer[string] }

func (d *defect) Write(line []byte) (int, error) {
	if strings.Contains(string(line), `msg="plan applied" `+*d.text.Load()) {
		panic("defect")
	}
	return len(line), nil
}

func TestPanicInARound(t *testing.T) {
	if !hosttest.Fresh(t) {
		return
	}
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	check(exec.Command("sh", "-ec", "ip link add eth0 up type bridge; ip address add 192.0.2.1/24 dev eth0").Run())

	var log defect
	log.text.Store(new("revision=81"))
	o := Options{
		Node: "node-1", ConfigDir: "/run/config", StateDir: "/run/state", RunDir: "/run/poplin", UnencryptedGossip: true,
		SourceQuiet: 10 * time.Millisecond, Now: time.Now, Log: slog.New(slog.NewTextHandler(&log, nil)),
	}

	// push switches to a revision that is named after the port of its Service.
	push := func(port string) {
		dir := t.TempDir()
		check(os.WriteFile(filepath.Join(dir, ".revision"), []byte(port), 0o644))
		check(os.WriteFile(filepath.Join(dir, "all.yaml"), []byte(`
--- {apiVersion: poplin/v1alpha1, kind: Cluster, metadata: {name: test},
  spec: {podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16], overlay: {backend: none}, gossip: {encryption: "off"}}}
--- {apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: node-1}, spec: {addresses: [192.0.2.1]}}
--- {apiVersion: poplin/v1alpha1, kind: Subnet, metadata: {name: one}, spec: {node: node-1, cidrs: [10.244.1.0/24]}}
--- {apiVersion: v1, kind: Service, metadata: {name: web}, spec: {ports: [{port: `+port+`}]}}`), 0o644))
		check(os.Symlink(dir, "/run/next"))
		check(os.Rename("/run/next", o.ConfigDir))
	}

	var d *Daemon
	start := func() (stop func()) {
		var err error
		d, err = New(o)
		check(err)
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error)
		go func() { ended <- d.Run(ctx) }()
		return func() { cancel(); check(<-ended) }
	}
	await := func(condition func(api.Status) bool) {
		t.Helper()
		for end := time.Now().Add(30 * time.Second); !condition(d.Status()); time.Sleep(20 * time.Millisecond) {
			if time.Now().After(end) {
				t.Fatalf("%+v", d.Status())
			}
		}
	}
	names := func(s api.Status, text string) bool {
		return slices.ContainsFunc(s.Problems, func(p record.Problem) bool { return strings.Contains(p.What, text) })
	}
	rejects81 := func(s api.Status) bool {
		return s.InSync && s.Revision == "80" && names(s, "revision 81 is rejected: internal error")
	}

	push("80")
	stop := start()
	await(func(s api.Status) bool { return s.InSync })

	// A new revision is rejected, also after a restart.
	push("81")
	await(rejects81)
	stop()
	defer start()()
	await(rejects81)

	push("82")
	await(func(s api.Status) bool { return s.InSync && s.Revision == "82" && s.Rejected == nil })

	// With another cause, the revision stays and status names the place of the defect.
	log.text.Store(new("revision=82 add=0 change=1"))
	check(exec.Command("ip", "link", "set", "poplin-br0", "mtu", "1300").Run())
	await(func(s api.Status) bool { return !s.InSync && s.Revision == "82" && names(s, "logRound") })
}

// TestPanicResetsPolicies checks that no cached grant survives a panic, which may have left the cache
// updated in part. To make the cache wrong, the test changes a policy in place.
func TestPanicResetsPolicies(t *testing.T) {
	if !hosttest.Fresh(t) {
		return
	}

	n := startFaultyNode(t, &fault{})
	n.pushText(strings.Replace(fmt.Sprintf(faultDocuments, "none"), "runtimePods: [docker]", "networkPolicy: enforce", 1) + `
--- {apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: p},
  spec: {podSelector: {}, ingress: [{ports: [{port: 7080}]}]}}`)

	allows := func(port string) func(api.Status) bool {
		return func(s api.Status) bool {
			for _, o := range n.status.snapshot().Result.State.Objects() {
				if s.InSync && strings.Contains(o.String(), " "+port) {
					return true
				}
			}
			return false
		}
	}
	n.await("the first port", allows("7080"))

	n.node.Load().loop.BetweenRounds(func(*reconciler.Engine) {
		n.documents.Current().Config.Policies[0].Ingress.Rules[0].Ports[0].Range = schema.PortRange{First: 7081, Last: 7081}
		n.fault.panics.Store(true)
	})
	n.kick()
	n.await("the second port", allows("7081"))
}

package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/nftables"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/hosttest"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// faultDocuments has objects of all kinds that a new pod and a new IPv4 Service do not need.
const faultDocuments = `
--- {apiVersion: poplin/v1alpha1, kind: Cluster, metadata: {name: test}, spec: {
  podCIDRs: [10.244.0.0/16, "fd00:244::/48"], serviceCIDRs: [10.96.0.0/16, "fd00:96::/112"], loadBalancerCIDRs: [192.0.2.240/28],
  overlay: {backend: %s}, gossip: {encryption: "off"}, runtimePods: [docker]}}
--- {apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: node-1}, spec: {addresses: [192.0.2.1]}}
--- {apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: old}, spec: {addresses: [192.0.2.2], external: true,
  vtepMAC: "02:00:00:00:00:02", publicKey: "AQIDBAUGBwgJCgsMDQ4PEBESExQVFhcYGRobHB0eHyA="}}
--- {apiVersion: poplin/v1alpha1, kind: Subnet, metadata: {name: one}, spec: {node: node-1, cidrs: [10.244.1.0/24, "fd00:244:0:1::/64"]}}
--- {apiVersion: poplin/v1alpha1, kind: Subnet, metadata: {name: two}, spec: {node: old, cidrs: [10.244.2.0/24, "fd00:244:0:2::/64"]}}
--- {apiVersion: v1, kind: Pod, metadata: {name: old, labels: {app: old}}, spec: {nodeName: node-1}}
--- {apiVersion: v1, kind: Pod, metadata: {name: spare, labels: {app: old}}, spec: {nodeName: node-1}}
--- {apiVersion: v1, kind: Service, metadata: {name: six}, spec: {ipFamilies: [IPv6], selector: {app: old}, ports: [{port: 80}]}}
--- {apiVersion: v1, kind: Service, metadata: {name: old}, spec: {type: LoadBalancer, selector: {app: old}, ports: [{port: 80}]}}`

const newDocumentsText = `
--- {apiVersion: v1, kind: Pod, metadata: {name: new, labels: {app: new}}, spec: {nodeName: node-1}}
--- {apiVersion: v1, kind: Service, metadata: {name: new}, spec: {clusterIP: 10.96.0.80, selector: {app: new}, ports: [{port: 80}]}}`

// fault makes all operations on one object fail. It draws the object from the first plan with
// some of its kind.
type fault struct {
	kind   reconciler.Kind
	random *rand.Rand
	named  bool // the error names the operation
	victim reconciler.Key

	panics atomic.Bool // the next round panics
}

type faultyTarget struct {
	reconciler.Target
	*fault
}

func (f faultyTarget) Observe(ctx context.Context) (reconciler.Observation, error) {
	if f.panics.Swap(false) {
		panic("defect")
	}
	return f.Target.Observe(ctx)
}

func (f faultyTarget) Apply(ctx context.Context, plan reconciler.Plan, desired reconciler.State) error {
	candidates := slices.DeleteFunc(slices.Clone(plan), func(op reconciler.Op) bool {
		switch kind := op.Object().Kind(); {
		case kind != f.kind:
			return true
		case kind == reconciler.KindTable, kind == reconciler.KindChain:
			return object.TableFamily(op.Object()) == schema.IPv4
		case kind == reconciler.KindTunnel, kind == reconciler.KindWireGuard, kind == reconciler.KindProxyNeighbour:
			return false
		}
		return !strings.HasSuffix(op.Group, "old") && op.Group != "docker"
	})
	if f.victim == nil && len(candidates) > 0 {
		f.victim = candidates[f.random.IntN(len(candidates))].Object().Key()
	}

	for _, op := range plan {
		if err := errors.New("injected fault"); op.Object().Key() == f.victim && f.named {
			return &reconciler.OpError{Op: op, Err: err}
		} else if op.Object().Key() == f.victim {
			return err
		}
	}
	return f.Target.Apply(ctx, plan, desired)
}

// faultyNode is a daemon with one fault, on the real kernel.
type faultyNode struct {
	*Daemon
	t     *testing.T
	fault *fault
}

func (n faultyNode) check(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

func startFaultyNode(t *testing.T, f *fault) faultyNode {
	d, err := New(Options{
		Node: "node-1", ConfigDir: "/run/config", StateDir: "/run/state", RunDir: "/run/poplin", UnencryptedGossip: true,
		SourceQuiet: 10 * time.Millisecond, Now: time.Now, Log: slog.New(slog.DiscardHandler),
	})
	n := faultyNode{d, t, f}
	n.check(err)

	n.check(unix.Mount("tmpfs", "/etc", "tmpfs", 0, "")) // pods get files in /etc/netns

	// Docker has left a bridge with a port, and its policy for IPv6.
	n.check(exec.Command("sh", "-ec", `ip link add eth0 up type veth peer name switch; ip link set switch up
ip address add 192.0.2.1/24 dev eth0; ip link add poplin-docker type bridge; ip link add port type veth peer name inside
ip link set port master poplin-docker`).Run())
	var conn nftables.Conn
	table := conn.AddTable(&nftables.Table{Family: nftables.TableFamilyIPv6, Name: "filter"})
	conn.AddChain(&nftables.Chain{Table: table, Name: "DOCKER-USER"})
	conn.AddChain(&nftables.Chain{
		Table: table, Name: "FORWARD", Type: nftables.ChainTypeFilter, Hooknum: nftables.ChainHookForward,
		Priority: nftables.ChainPriorityFilter, Policy: new(nftables.ChainPolicyDrop),
	})
	n.check(conn.Flush())

	d.wrapTarget = func(t reconciler.Target) reconciler.Target { return faultyTarget{t, f} }

	ended := make(chan error)
	go func() { ended <- d.Run(t.Context()) }()
	t.Cleanup(func() { n.check(<-ended) })
	return n
}

func (n faultyNode) push(backend, more string) {
	n.pushText(fmt.Sprintf(faultDocuments, backend) + more)
}

func (n faultyNode) pushText(documents string) {
	dir := n.t.TempDir()
	n.check(os.WriteFile(filepath.Join(dir, "all.yaml"), []byte(documents), 0o644))
	n.check(os.Symlink(dir, "/run/next"))
	n.check(os.Rename("/run/next", n.o.ConfigDir))
}

func (n faultyNode) await(what string, condition func(api.Status) bool) {
	n.t.Helper()
	for end := time.Now().Add(30 * time.Second); !condition(n.Status()); time.Sleep(20 * time.Millisecond) {
		if s := n.Status(); time.Now().After(end) {
			n.t.Fatalf("%s: waiting %q, unapplied %q, problems %+v", what, s.Waiting, s.Unapplied, s.Problems)
		}
	}
}

// awaitOneLine waits until status has the fault as its only problem, or none if the object is
// no longer desired.
func (n faultyNode) awaitOneLine() {
	n.t.Helper()
	n.await("one line", func(s api.Status) bool {
		lines, desired := s.Problems, false
		for _, o := range n.status.snapshot().Result.State.Objects() {
			desired = desired || o.Key() == n.fault.victim
		}
		return !desired && len(lines) == 0 || !s.Healthy && len(lines) == 1 && strings.Contains(lines[0].What, "injected fault")
	})
}

// awaitUnserved waits until the node leaves its load-balancer address to others, if the fault is in that Service.
func (n faultyNode) awaitUnserved() {
	n.t.Helper()
	n.await("unserved address", func(s api.Status) bool {
		unserved := n.status.snapshot().Result.View.Self.Unserved
		return len(s.Problems) > 0 && (len(unserved) == 1) == (s.Problems[0].Subject == "service default/old")
	})
}

// published returns the backend and the key that the node publishes.
func (n faultyNode) published() (backend, key string) {
	running := n.node.Load()
	running.loop.BetweenRounds(func(*reconciler.Engine) {
		b := running.backend
		if key = b.publicKey; b.history.Announced != nil {
			backend = b.history.Announced.Kind
		}
	})
	return backend, key
}

func (n faultyNode) addService(backend string) {
	n.push(backend, newDocumentsText)
	n.await("new pod", func(s api.Status) bool {
		return slices.ContainsFunc(s.Pods, func(p api.Pod) bool { return p.Name == "new" && p.Ready })
	})

	var server net.Listener
	n.check(n.node.Load().targets.linux.Enter("default_new", func() (err error) {
		server, err = net.Listen("tcp4", ":80")
		return err
	}))
	defer server.Close()

	n.await("new Service", func(api.Status) bool {
		c, err := net.DialTimeout("tcp", "10.96.0.80:80", time.Second)
		return err == nil && c.Close() == nil
	})
	if n.fault.kind != reconciler.KindTable { // each pod has elements in all tables
		n.await("applied", func(s api.Status) bool { return s.AppliedDigest == s.Digest })
	}
}

func (n faultyNode) rekey() {
	_, old := n.published()
	n.check(n.Rekey())
	renewed := n.saved.keys.Public()
	n.await("round with the new key", func(api.Status) bool {
		snap := n.status.snapshot()
		return snap.Inputs.PublicKey == renewed && !snap.Updating
	})

	// A key that the device does not have must not be published.
	if _, key := n.published(); renewed == old || (key == renewed) != (n.fault.kind != reconciler.KindWireGuard) {
		n.t.Errorf("published %q after the change from %q to %q", key, old, renewed)
	}
}

// TestOneFaultStaysOneFault makes one object of each kind fail for good. POPLIN_TEST_SEED draws other ones.
func TestOneFaultStaysOneFault(t *testing.T) {
	seed, _ := strconv.ParseUint(os.Getenv("POPLIN_TEST_SEED"), 10, 64)

	for kind := reconciler.KindNamespace; kind.String() != "unknown"; kind++ {
		t.Run("kind-"+kind.String(), func(t *testing.T) {
			hosttest.NeedTUN(t)
			if !hosttest.Fresh(t) {
				return
			}

			first, second := "vxlan", "wireguard"
			switch kind {
			case reconciler.KindTunnel, reconciler.KindTunnelPeer:
				first = "udp"
			case reconciler.KindWireGuard, reconciler.KindWireGuardPeer:
				first, second = second, first
			}

			random := rand.New(rand.NewPCG(seed, uint64(kind)))
			n := startFaultyNode(t, &fault{kind: kind, random: random, named: random.IntN(2) == 0})
			n.push(first, "")
			n.await("the fault", func(s api.Status) bool {
				return s.Waiting == "" && strings.Contains(fmt.Sprint(s.Problems), "injected fault")
			})
			n.awaitOneLine()

			if kind == reconciler.KindElement {
				n.awaitUnserved()
			}

			n.addService(first)
			n.awaitOneLine()
			if first == "wireguard" {
				n.rekey()
			}

			n.push(second, newDocumentsText)
			n.await("new backend", func(api.Status) bool { backend, _ := n.published(); return backend == second })
			if second == "wireguard" {
				n.rekey()
			}
			n.awaitOneLine()
		})
	}
}

package daemon

import (
	"bufio"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"runtime"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/goldentest"
	"github.com/poplin-net/poplin/reconciler/hosttest"
)

// pairText has two dual-stack pods on the bridge of one node.
const pairText = `apiVersion: poplin/v1alpha1
kind: Cluster
metadata: {name: c}
spec:
  podCIDRs: [10.244.0.0/16, "fd00:244::/48"]
  serviceCIDRs: [10.96.0.0/16, "fd00:96::/112"]
  overlay: {backend: none}
---
apiVersion: poplin/v1alpha1
kind: Subnet
metadata: {name: one}
spec: {cidrs: [10.244.1.0/24, "fd00:244:0:1::/64"], node: node-1}
---
apiVersion: v1
kind: Pod
metadata: {name: a, labels: {app: a}, annotations: {poplin/ip: "10.244.1.11,fd00:244:0:1::11"}}
spec: {nodeName: node-1}
---
apiVersion: v1
kind: Pod
metadata: {name: b, labels: {app: b}, annotations: {poplin/ip: "10.244.1.12,fd00:244:0:1::12"}}
spec: {nodeName: node-1}
---
apiVersion: v1
kind: Service
metadata: {name: b}
spec: {clusterIPs: [10.96.0.22, "fd00:96::22"], ipFamilyPolicy: RequireDualStack, selector: {app: b}, ports: [{port: 80, targetPort: 8080}]}
`

// TestSameBridge checks that two pods on one bridge reach each other by address
// and by service, and that the server sees the client pod's address, with and
// without br_netfilter. A connection survives loading and unloading the module.
func TestSameBridge(t *testing.T) {
	if !hosttest.Fresh(t) {
		return
	}
	h := newBridgeHost(t)
	module := simulateMissingModule(t)
	h.converge(t, false)
	for _, address := range []string{"10.244.1.12", "fd00:244:0:1::12"} {
		serve(t, "default_b", netip.AddrPortFrom(netip.MustParseAddr(address), 8080))
	}
	h.wantReached(t)
	if !module {
		t.Log("br_netfilter is not loaded, so loading it is not tested")
		return
	}
	var connections []net.Conn
	for _, address := range []string{"10.96.0.22:80", "[fd00:96::22]:80"} {
		connections = append(connections, dial(t, "default_a", address))
	}
	for _, bridgeNF := range []bool{true, false, true} {
		h.converge(t, bridgeNF)
		h.wantReached(t)
		for _, c := range connections {
			if _, err := queryClientAddress(c); err != nil {
				t.Errorf("br_netfilter %v: open connection: %v", bridgeNF, err)
			}
		}
	}
}

// simulateMissingModule makes bridged packets bypass the rules, as without
// br_netfilter. It reports whether the module is loaded.
func simulateMissingModule(t *testing.T) (loaded bool) {
	if _, err := os.Stat("/proc/sys/net/bridge"); err != nil {
		return false
	}
	for _, name := range []string{"iptables", "ip6tables"} {
		if err := os.WriteFile("/proc/sys/net/bridge/bridge-nf-call-"+name, []byte("0"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return true
}

// bridgeHost is node-1 on a fresh host.
type bridgeHost struct {
	engine   *reconciler.Engine
	compiler *compile.Compiler
	inputs   round.Inputs
}

func newBridgeHost(t *testing.T) *bridgeHost {
	targets, err := openTargets(Options{Node: "node-1", StateDir: t.TempDir(), Log: slog.New(slog.DiscardHandler)}, targetOptions{cluster: "c"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { targets.close() })
	h := &bridgeHost{reconciler.NewEngine(targets.linux, targets.nft, targets.tunnel), compile.New(), round.Inputs{
		Host: compile.Host{Node: "node-1", Underlay: compile.Underlay{Link: "eth0", MTU: 1500, Addresses: goldentest.Addresses("192.0.2.1")}}, Revision: &revision.Revision{Config: goldentest.Config(t, pairText), ID: "r1"},
		Members: peerlist.Snapshot{Joined: true}, Gossip: true,
	}}
	h.inputs.PodsUp = map[string]bool{"default_a": true, "default_b": true}
	return h
}

// converge applies the documents, and checks that a second plan is empty.
func (h *bridgeHost) converge(t *testing.T, bridgeNF bool) {
	t.Helper()
	h.inputs.BridgeNetfilter = bridgeNF
	for range 2 {
		round := h.engine.Converge(t.Context(), func(observed reconciler.Observation) (reconciler.Desired, error) {
			h.inputs.Observed = observed.State
			result := round.Compute(h.inputs, h.compiler)
			return reconciler.Desired{State: result.State, Complete: true}, nil
		})
		if round.Err != nil || len(round.Conflicts) > 0 {
			t.Fatalf("round: %v, conflicts %v", round.Err, round.Conflicts)
		}
	}
	observed, err := h.engine.Observe(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	h.inputs.Observed = observed.State
	if plan := reconciler.Diff(observed.State, round.Compute(h.inputs, h.compiler).State); len(plan) > 0 {
		t.Fatalf("the second plan is not empty:\n%v", plan)
	}
}

// wantReached connects from a to b by address and by service.
func (h *bridgeHost) wantReached(t *testing.T) {
	t.Helper()
	for address, client := range map[string]string{
		"10.244.1.12:8080": "10.244.1.11", "[fd00:244:0:1::12]:8080": "fd00:244:0:1::11",
		"10.96.0.22:80": "10.244.1.11", "[fd00:96::22]:80": "fd00:244:0:1::11",
	} {
		if got, err := queryClientAddress(dial(t, "default_a", address)); err != nil || got != client {
			t.Errorf("br_netfilter %v: %s sees %q, want %s: %v", h.inputs.BridgeNetfilter, address, got, client, err)
		}
	}
	// A pod also reaches itself through the service.
	for _, address := range []string{"10.96.0.22:80", "[fd00:96::22]:80"} {
		if _, err := queryClientAddress(dial(t, "default_b", address)); err != nil {
			t.Errorf("br_netfilter %v: b to itself at %s: %v", h.inputs.BridgeNetfilter, address, err)
		}
	}
}

// trafficTimeout is much longer than a connection on one host takes.
const trafficTimeout = 5 * time.Second

// queryClientAddress sends a line and returns the client address that the
// server replies with.
func queryClientAddress(c net.Conn) (string, error) {
	if c == nil {
		return "", fmt.Errorf("not connected")
	}
	if err := c.SetDeadline(time.Now().Add(trafficTimeout)); err != nil {
		return "", err
	}
	if _, err := io.WriteString(c, "who am I?\n"); err != nil {
		return "", err
	}
	line, err := bufio.NewReader(c).ReadString('\n')
	return strings.TrimSpace(line), err
}

// dial connects from a network namespace, or fails the test and returns nil.
func dial(t *testing.T, netns, address string) net.Conn {
	t.Helper()
	var c net.Conn
	err := runInNetns(netns, func() (err error) {
		dialer := net.Dialer{Timeout: trafficTimeout, FallbackDelay: -1}
		c, err = dialer.Dial("tcp", address)
		return err
	})
	if err != nil {
		t.Errorf("from %s: %v", netns, err)
		return nil
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// serve replies to each line with the client's address.
func serve(t *testing.T, netns string, address netip.AddrPort) {
	t.Helper()
	var listener net.Listener
	if err := runInNetns(netns, func() (err error) {
		listener, err = net.Listen("tcp", address.String())
		return err
	}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	go func() {
		for {
			c, err := listener.Accept()
			if err != nil {
				return
			}
			go func() {
				defer c.Close()
				for lines := bufio.NewScanner(c); lines.Scan(); {
					fmt.Fprintln(c, c.RemoteAddr().(*net.TCPAddr).AddrPort().Addr())
				}
			}()
		}
	}()
}

// runInNetns runs a function on a thread in a named network namespace. The thread
// ends afterwards.
func runInNetns(netns string, do func() error) error {
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread()
		fd, err := unix.Open("/run/netns/"+netns, unix.O_RDONLY|unix.O_CLOEXEC, 0)
		if err == nil {
			defer unix.Close(fd)
			err = unix.Setns(fd, unix.CLONE_NEWNET)
		}
		if err == nil {
			err = do()
		}
		done <- err
	}()
	return <-done
}

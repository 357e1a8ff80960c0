package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/hosttest"
	"github.com/poplin-net/poplin/reconciler/nft"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/reconciler/wireguard"
)

// removal is a commit that removes the node "gone" or the client "gone", and all that goes wrong around it.
type removal struct {
	settings, alongside, fault, restart string
	rollout, isClient                   bool
}

var (
	removalSettings = []string{
		"overlay: {backend: vxlan}, gossip: {", "overlay: {backend: udp}, gossip: {nodeKeys: true,", "overlay: {backend: host-gw}, gossip: {",
		"overlay: {backend: wireguard}, gossip: {", "overlay: {backend: wireguard, mesh: true}, gossip: {",
	}
	removalChanges  = []string{"nothing", "host holds", "guard holds", "network changes"}
	removalFaults   = []string{"none", "new lease", "observe fails", "apply fails", "panic", "hang", "disk", "kernel refuses"}
	removalRestarts = []string{"never", "before", "during", "after", "after, with invalid documents"}
)

func memberKey(letter string) string { return letter + "B3Jz8tFXxUn/G2UnUPRIiiZiNFsA4Iwuw62SidyCBE=" }

func (r removal) documents(ownKey string, removed bool) string {
	spec := r.settings + ` encryption: "off"}`
	if r.rollout {
		spec += ", rollout: {}"
	}

	change := ""
	if removed {
		change = r.alongside
	}

	pods, clusterIP := "10.244.0.0/16", "clusterIP: 10.96.0.80,"
	switch change {
	case "host holds":
		pods += ", 10.50.0.0/16"
	case "guard holds":
		clusterIP = ""
	case "network changes":
		spec += ", metadataAccess: true"
	}

	const ours = "\n--- {apiVersion: poplin/v1alpha1, kind: "
	text := ours + "Cluster, metadata: {name: test}, spec: {podCIDRs: [" + pods + "], serviceCIDRs: [10.96.0.0/16], " + spec + "}}" +
		"\n--- {apiVersion: v1, kind: Service, metadata: {name: web}, spec: {" + clusterIP + " ports: [{port: 80}]}}"

	node := func(name string, n int, key string) {
		text += fmt.Sprintf(ours+"Node, metadata: {name: %s}, spec: {addresses: [192.0.2.%d], publicKey: %q, relay: %t}}", name, n, key, n == 2)
		text += fmt.Sprintf(ours+"Subnet, metadata: {name: %s}, spec: {node: %[1]s, cidrs: [10.244.%d.0/24]}}", name, n)
	}
	client := func(name string, n int, key string) {
		text += fmt.Sprintf("\n--- {apiVersion: v1, kind: Pod, spec: {nodeName: node-1}, "+
			"metadata: {name: %s, annotations: {poplin/ip: 10.244.1.%d, poplin/wireguard-key: %q}}}", name, n, key)
	}

	node("node-1", 1, ownKey)
	node("stays", 2, memberKey("a"))
	client("stays", 100, memberKey("b"))

	switch {
	case removed:
	case r.isClient:
		client("gone", 101, memberKey("c"))
	default:
		node("gone", 3, memberKey("c"))
	}
	return text
}

// brokenTarget has the fault that its node names.
type brokenTarget struct {
	reconciler.Target
	fault *atomic.Value
}

func (b brokenTarget) hasLinks() bool { return slices.Contains(b.Kinds(), reconciler.KindLink) }

func (b brokenTarget) Observe(ctx context.Context) (reconciler.Observation, error) {
	switch fault := b.fault.Load(); {
	case !b.hasLinks():
	case fault == "observe fails":
		return reconciler.Observation{}, errors.New("injected fault")
	case fault == "hang":
		<-ctx.Done()
	}
	return b.Target.Observe(ctx)
}

func (b brokenTarget) Apply(ctx context.Context, plan reconciler.Plan, desired reconciler.State) error {
	switch fault := b.fault.Load(); {
	case fault == "kernel refuses", fault == "apply fails" && b.hasLinks():
		return errors.New("injected fault")
	case fault == "panic" && b.hasLinks():
		panic("defect")
	}
	return b.Target.Apply(ctx, plan, desired)
}

// revokingNode is a daemon on the real kernel that can be restarted.
type revokingNode struct {
	faultyNode
	broken atomic.Value
	stop   func()
}

func (n *revokingNode) start() {
	d, err := New(Options{
		Node: "node-1", ConfigDir: "/run/config", StateDir: "/run/state", RunDir: "/run/poplin", UnencryptedGossip: true,
		SourceQuiet: 10 * time.Millisecond, Now: time.Now, Log: slog.New(slog.DiscardHandler),
	})
	n.check(err)
	d.wrapTarget = func(t reconciler.Target) reconciler.Target { return brokenTarget{t, &n.broken} }

	ctx, cancel := context.WithCancel(n.t.Context())
	ended := make(chan error)
	go func() { ended <- d.Run(ctx) }()

	n.Daemon = d
	n.stop = func() { cancel(); n.check(<-ended) }
}

// admitted lists what the host admits. It reads nftables and WireGuard with targets of its own.
func (n *revokingNode) admitted() string {
	tables, err := nft.New(nft.Options{})
	n.check(err)
	defer tables.Close()

	devices := wireguard.New(wireguard.Options{Device: "poplin-wg", RelayDevice: object.RelayDevice})
	defer devices.Close()

	var observed reconciler.Observation
	n.await("a readable host", func(api.Status) bool {
		observed, err = reconciler.Observe[reconciler.Observer](n.t.Context(), tables, devices, n.node.Load().targets.tunnel)
		return err == nil
	})

	var out []string
	for _, o := range observed.State.Objects() {
		e, _ := o.(object.Element)
		if e.Set == object.SetPeers || e.Set == object.SetPeerSubnets ||
			o.Kind() == reconciler.KindWireGuardPeer || o.Kind() == reconciler.KindTunnelPeer {
			out = append(out, o.String())
		}
	}
	return strings.Join(out, "\n")
}

func mentions(text string, words ...string) []string {
	return slices.DeleteFunc(words, func(word string) bool { return !strings.Contains(text, word) })
}

func (n *revokingNode) admitsRemoved() bool {
	return len(mentions(n.admitted(), memberKey("c"), "192.0.2.3", "10.244.3.0")) > 0
}

// awaitLockOut waits until status says that this node refuses the member, and until that is true.
func (n *revokingNode) awaitLockOut() {
	n.t.Helper()
	n.await("the revocation", func(s api.Status) bool {
		return len(s.Revocations) == 1 && !slices.Contains(s.Revocations[0].Unconfirmed, "node-1")
	})
	n.await("a host without it", func(api.Status) bool { return !n.admitsRemoved() })
	n.await("gossip without it", func(api.Status) bool { return n.node.Load().gossip.snapshot().Peer("gone") == nil })
}

func (n *revokingNode) setFault(fault string) {
	n.broken.Store(fault)

	switch fault {
	case "new lease":
		n.check(exec.Command("sh", "-ec", "ip address del 192.0.2.1/24 dev eth0; ip address add 192.0.2.50/24 dev eth0").Run())
	case "disk":
		n.await("a read-only disk", func(api.Status) bool {
			return unix.Mount("", "/run/state", "", unix.MS_REMOUNT|unix.MS_RDONLY, "") == nil
		})
	}
}

func (r removal) run(t *testing.T) {
	n := &revokingNode{faultyNode: faultyNode{t: t}}
	n.check(errors.Join(os.Mkdir("/run/state", 0o700), unix.Mount("tmpfs", "/run/state", "tmpfs", 0, "")))
	n.check(exec.Command("sh", "-ec", `ip link add eth0 up type veth peer name lan; ip link set lan up
ip address add 192.0.2.1/24 dev eth0; ip address add 10.50.0.1/15 dev lan; ip route add default via 10.50.0.254`).Run())

	n.start()
	defer func() { n.stop() }()
	n.check(n.saved.keys.Ensure())
	ownKey := n.saved.keys.Public()

	n.pushText(r.documents(ownKey, false))
	n.await("the first revision", func(s api.Status) bool { return s.Applied != nil && !n.documents.Unsaved() && n.admitsRemoved() })

	staying := []string{"192.0.2.2", "10.244.2.0", memberKey("a"), memberKey("b")}
	before := mentions(n.admitted(), slices.Clone(staying)...)
	n.setFault(r.fault)

	if r.restart == "before" || r.restart == "during" {
		n.stop()
	}
	if r.restart == "before" {
		n.start()
	}
	n.pushText(r.documents(ownKey, true))
	if r.restart == "during" {
		n.start()
	}

	n.await("the commit", func(s api.Status) bool { return len(s.Revocations) == 1 })
	if isHeld := n.Status().HeldBack != nil; strings.HasSuffix(r.alongside, "holds") && !isHeld {
		t.Fatal("the commit is not held back")
	}

	if r.fault == "kernel refuses" && n.admitsRemoved() {
		n.await("an alert", func(api.Status) bool {
			return slices.ContainsFunc(n.node.Load().alerts.List().Alerts, func(a api.Alert) bool {
				return a.Problem.Code == "revocation-failed" && strings.Contains(a.Problem.What, "gone")
			})
		})
		n.setFault("none")
	}
	n.awaitLockOut()

	// Tunnels in the daemon end with it, and a round that fails does not start them again.
	if after := mentions(n.admitted(), staying...); r.restart != "before" && r.restart != "during" && !slices.Equal(before, after) {
		t.Errorf("the other members had %q, and now have %q", before, after)
	}

	if strings.HasPrefix(r.restart, "after") {
		r.restartAfterwards(n)
	}
}

// restartAfterwards checks that a daemon whose rounds work does not let the member in again.
func (r removal) restartAfterwards(n *revokingNode) {
	n.stop()
	n.setFault("none")
	if r.restart != "after" {
		n.pushText("{apiVersion: poplin/v1alpha1, kind: Cluster}")
	}

	n.start()
	n.await("a round", func(s api.Status) bool { return s.Rounds > 0 })
	if n.admitsRemoved() {
		n.t.Fatalf("the host admits the removed member again:\n%s", n.admitted())
	}
	n.awaitLockOut()
}

// TestRevocationHolds removes a member under each fault, with all else drawn at random. POPLIN_TEST_SEED draws other cases.
func TestRevocationHolds(t *testing.T) {
	t.Parallel()
	seed, _ := strconv.ParseUint(os.Getenv("POPLIN_TEST_SEED"), 10, 64)
	cases := 3 * len(removalFaults)
	if os.Getenv("POPLIN_TEST_LONG") == "1" {
		cases *= 8
	}

	for i := range cases {
		random := rand.New(rand.NewPCG(seed, uint64(i)))
		draw := func(from []string) string { return from[random.IntN(len(from))] }

		r := removal{
			fault: removalFaults[i%len(removalFaults)], isClient: i%3 == 0, rollout: random.IntN(2) == 0,
			settings: draw(removalSettings), alongside: draw(removalChanges), restart: draw(removalRestarts),
		}

		t.Run(fmt.Sprintf("case-%03d", i), func(t *testing.T) {
			hosttest.NeedTUN(t)
			if hosttest.Fresh(t) {
				t.Logf("%+v", r)
				r.run(t)
			}
		})
	}
}

func TestRevocationAfterANewLease(t *testing.T) {
	hosttest.NeedTUN(t)
	if hosttest.Fresh(t) {
		removal{settings: removalSettings[0], fault: "new lease", isClient: true}.run(t)
	}
}

func TestRefusedRevocationIsAnAlert(t *testing.T) {
	hosttest.NeedTUN(t)
	if hosttest.Fresh(t) {
		removal{settings: removalSettings[4], fault: "kernel refuses", alongside: "guard holds"}.run(t)
	}
}

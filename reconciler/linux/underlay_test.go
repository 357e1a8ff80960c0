package linux_test

import (
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/hosttest"
	"github.com/poplin-net/poplin/reconciler/linux"
)

func TestUnderlay(t *testing.T) {
	if !onFreshHost(t) {
		return
	}
	n := newNode(t)
	n.run(t)
	n.observe(t)
	if u, err := n.Underlay(t.Context(), ""); err == nil {
		t.Errorf("an underlay without any link: %v", u)
	}
	ip(t, "link add up0 mtu 1450 type bridge")
	ip(t, "link set up0 up")
	ip(t, "address add 192.0.2.1/24 dev up0")
	ip(t, "address add 192.0.2.2/24 dev up0")
	ip(t, "address add 2001:db8::1/64 dev up0 nodad")
	ip(t, "link add up1 type bridge")
	ip(t, "link set up1 up")
	ip(t, "address add 198.51.100.1/24 dev up1")
	changeUnderlay(t, n, "", "route add default via 192.0.2.254")
	wantUnderlays(t, n)

	changeUnderlay(t, n, "up0", "link set up0 mtu 1400")
	changeUnderlay(t, n, "192.0.2.2", "address delete 192.0.2.2/24 dev up0")
	changeUnderlay(t, n, "up0", "link set up0 down")
	changeUnderlay(t, n, "up0", "link set up0 up")
}

// changeUnderlay runs ip, and waits until the target signals another underlay for a choice.
func changeUnderlay(t *testing.T, n *node, choice, command string) {
	t.Helper()
	describe := func() string { return fmt.Sprint(n.Underlay(t.Context(), choice)) }
	n.waitUntilQuiet(t, 50*time.Millisecond)
	before := describe()

	ip(t, command)
	n.awaitChange(t, command, func(reconciler.Observation) bool { return describe() != before })
}

// wantUnderlays tests every form of choice.
func wantUnderlays(t *testing.T, n *node) {
	t.Helper()
	v6 := netip.MustParseAddr("2001:db8::1")
	up0 := func(first string) linux.Underlay {
		return linux.Underlay{
			Addresses: []netip.Addr{netip.MustParseAddr(first), v6}, Link: "up0", MTU: 1450, Up: true, IsBridge: true,
			Prefixes: []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24"), netip.MustParsePrefix("2001:db8::/64")},
		}
	}
	up1 := linux.Underlay{
		Addresses: []netip.Addr{netip.MustParseAddr("198.51.100.1")}, Link: "up1", MTU: 1500, Up: true, IsBridge: true,
		Prefixes: []netip.Prefix{netip.MustParsePrefix("198.51.100.0/24")},
	}
	v6First := up0("192.0.2.1")
	slices.Reverse(v6First.Addresses)
	for choice, want := range map[string]linux.Underlay{
		"can-reach:2001:db8::9": v6First,
		"":                      up0("192.0.2.1"), "up0": up0("192.0.2.1"), "192.0.2.2": up0("192.0.2.2"), "can-reach:203.0.113.1": up0("192.0.2.1"),
		"up1": up1, "can-reach:198.51.100.9": up1,
	} {
		got, err := n.Underlay(t.Context(), choice)
		if diff := cmp.Diff(want, got, cmpopts.EquateComparable(netip.Addr{}, netip.Prefix{}),
			cmpopts.IgnoreFields(linux.Underlay{}, "LinkIndex")); err != nil || diff != "" || got.LinkIndex == 0 {
			t.Errorf("%q: %v\n%s", choice, err, diff)
		}
	}
	for _, choice := range []string{"none0", "192.0.2.99", "can-reach:invalid"} {
		if u, err := n.Underlay(t.Context(), choice); err == nil {
			t.Errorf("%q: %v", choice, u)
		}
	}
}

func TestReadHostFeatures(t *testing.T) {
	if !onFreshHost(t) {
		return
	}
	_, err := os.Stat("/proc/sys/net/bridge")
	if f, featuresErr := newNode(t).ReadHostFeatures(t.Context()); featuresErr != nil || f.BridgeNetfilter != (err == nil) {
		t.Errorf("features %v, %v; /proc/sys/net/bridge: %v", f, featuresErr, err)
	}
}

// hiddenEnv makes a re-executed test binary create a pod from its own mount
// namespace. Its value is the path of the mount namespace to bind it in.
const hiddenEnv = "POPLIN_LINUX_TEST_HIDDEN"

func TestOwnMountNamespace(t *testing.T) {
	if path := os.Getenv(hiddenEnv); path != "" {
		hiddenDaemon(t, path)
		return
	}
	if !onFreshHost(t) {
		return
	}
	must(t, os.MkdirAll("/run/netns", 0o755))
	cmd := exec.Command("/proc/self/exe", "-test.run=^"+t.Name()+"$", "-test.v")
	cmd.Env = append(os.Environ(), hiddenEnv+fmt.Sprintf("=/proc/%d/ns/mnt", os.Getpid()))
	cmd.SysProcAttr = hosttest.Namespaces(unix.CLONE_NEWNS)
	cmd.SysProcAttr.Cloneflags &^= unix.CLONE_NEWUSER
	cmd.SysProcAttr.UidMappings, cmd.SysProcAttr.GidMappings = nil, nil
	out, err := cmd.CombinedOutput()
	t.Logf("%s", out)
	must(t, err)
	kind, err := exec.Command("stat", "-f", "-c", "%T", "/run/netns/"+podNS).CombinedOutput()
	if err != nil || strings.TrimSpace(string(kind)) != "nsfs" {
		t.Errorf("outside it is %s, %v", kind, err)
	}
	if out := ip(t, "-n "+podNS+" link show lo"); !strings.Contains(out, "UP") {
		t.Errorf("loopback: %s", out)
	}
}

// hiddenDaemon creates a pod that is visible in the mount namespace at path,
// although this process has another /run.
func hiddenDaemon(t *testing.T, path string) {
	must(t, unix.Mount("", "/", "", unix.MS_PRIVATE|unix.MS_REC, ""))
	must(t, unix.Mount("tmpfs", "/run", "tmpfs", 0, "mode=0755"))
	n := reopen(t, linux.Options{Cluster: "test", StateDir: t.TempDir(), MountNS: path})
	n.run(t)
	n.settle(t, example()...)
	if _, err := os.Stat("/run/netns"); err == nil {
		t.Error("bound in the daemon's own mount namespace")
	}
	n.waitUntilQuiet(t, 50*time.Millisecond)
	n.settle(t)
	n.settle(t, example()...)
}

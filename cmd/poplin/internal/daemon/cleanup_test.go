package daemon

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/nftables"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler/hosttest"
)

// TestCleanupLeavesOthers checks that Cleanup keeps files of others in shared
// directories, such as --run-dir /run. The former forwarding setting stays
// recorded until it is restored, which needs no documents.
func TestCleanupLeavesOthers(t *testing.T) {
	if !hosttest.Fresh(t) {
		return
	}
	// Poplin writes to /etc/netns, for which the host's /etc needs root.
	if err := unix.Mount("tmpfs", "/etc", "tmpfs", 0, ""); err != nil {
		t.Fatal(err)
	}
	for _, args := range []string{"link add up0 type bridge", "address add 192.0.2.1/24 dev up0", "link set up0 up"} {
		if out, err := exec.Command("ip", strings.Fields(args)...).CombinedOutput(); err != nil {
			t.Fatalf("ip %s: %v: %s", args, err, out)
		}
	}
	o := Options{
		Node: "node-1", Underlay: "192.0.2.1", ConfigDir: t.TempDir(), StateDir: t.TempDir(), RunDir: "/run",
		Once: true, Log: slog.New(slog.DiscardHandler),
	}
	write := func(dir string, names ...string) {
		for _, name := range names {
			path := filepath.Join(dir, name)
			if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(path, []byte(pairText), 0o644); err != nil {
				t.Fatal(err)
			}
		}
	}
	write(o.ConfigDir, "all.yaml")
	others := []string{".ledger.swp", "dhcp/ledger", "ledger.old", "revision/mine", "poplin.pid", "pods/mine"}
	for _, dir := range []string{o.StateDir, o.RunDir} {
		write(dir, others...)
	}
	d, err := New(o)
	if err != nil {
		t.Fatal(err)
	}
	if err := d.Once(t.Context()); err != nil {
		t.Fatal(err)
	}
	// Other files of a daemon, including those that a killed one leaves.
	write(o.StateDir, "ledger", "wireguard.key", ".documents.json.new", ".claims.new")
	write(o.RunDir, "poplin.sock", "pods/default_a/.resolv.conf.new")

	if err := Cleanup(t.Context(), o, false); err != nil {
		t.Fatal(err)
	}
	forwarding := func() string {
		text, err := os.ReadFile("/proc/sys/net/ipv4/ip_forward")
		if err != nil {
			t.Fatal(err)
		}
		return strings.TrimSpace(string(text))
	}
	if got := forwarding(); got != "1" {
		t.Errorf("ip_forward=%s, but cleanup must keep it by default", got)
	}
	if err := os.Remove(filepath.Join(o.ConfigDir, "all.yaml")); err != nil {
		t.Fatal(err)
	}
	// Without the cluster's name, only sysctls are known to be Poplin's.
	const route = "198.51.100.0/24"
	if out, err := exec.Command("ip", "route", "add", route, "dev", "up0", "proto", "112").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if err := Cleanup(t.Context(), o, true); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("ip", "route", "show", route).Output(); err != nil || len(out) == 0 {
		t.Errorf("route %s was deleted: %v", route, err)
	}
	if got := forwarding(); got != "0" {
		t.Errorf("ip_forward=%s after it was restored", got)
	}
	slices.Sort(others)
	for _, dir := range []string{o.StateDir, o.RunDir} {
		if left := filesIn(t, dir); !slices.Equal(left, others) {
			t.Errorf("%s has %v, want %v", dir, left, others)
		}
	}
}

// TestFailedCleanupKeepsRulesOfLinks checks that the tables stay exactly as long as links do. Forwarding stays on,
// so pods and WireGuard clients would reach everything without them.
func TestFailedCleanupKeepsRulesOfLinks(t *testing.T) {
	if !hosttest.Fresh(t) {
		return
	}

	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	countTables := func() int {
		tables, err := new(nftables.Conn).ListTables()
		must(err)
		return len(tables)
	}

	must(unix.Mount("tmpfs", "/etc", "tmpfs", 0, ""))
	must(exec.Command("sh", "-ec", "ip link add up0 up type bridge; ip address add 192.0.2.1/24 dev up0").Run())

	o := Options{
		Node: "node-1", Underlay: "192.0.2.1", ConfigDir: t.TempDir(), StateDir: t.TempDir(), RunDir: t.TempDir(),
		Once: true, Log: slog.New(slog.DiscardHandler),
	}
	must(os.WriteFile(filepath.Join(o.ConfigDir, "all.yaml"), []byte(pairText), 0o644))

	d, err := New(o)
	must(err)
	must(d.Once(t.Context()))
	before := countTables()

	// The namespaces of pods cannot be listed.
	must(unix.Mount("tmpfs", "/run", "tmpfs", 0, ""))
	must(os.WriteFile("/run/netns", nil, 0o644))

	err = Cleanup(t.Context(), o, false)
	if left := countTables(); before == 0 || left != before || !strings.Contains(fmt.Sprint(err), "nftables tables stay") {
		t.Errorf("%d of %d tables are left, with the error: %v", left, before, err)
	}

	// Only a file cannot be removed.
	must(unix.Unmount("/run", 0))
	must(unix.Mount("", "/etc", "", unix.MS_REMOUNT|unix.MS_RDONLY, ""))

	err = Cleanup(t.Context(), o, false)
	if left := countTables(); left > 0 || !errors.Is(err, unix.EROFS) {
		t.Errorf("the second cleanup has left %d tables, with the error: %v", left, err)
	}
}

// filesIn lists the files below a directory.
func filesIn(t *testing.T, dir string) []string {
	t.Helper()
	var out []string
	err := fs.WalkDir(os.DirFS(dir), ".", func(path string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			out = append(out, path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return out
}

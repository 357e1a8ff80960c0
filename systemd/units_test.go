//gate:norace The package has no goroutines.

// Package systemd_test checks the unit and configuration files in this
// directory with the tools that read them.
package systemd_test

import (
	"bufio"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/poplin-net/poplin/reconciler/hosttest"
)

// exposures are the highest allowed levels of systemd-analyze(1); 10.0 is no
// hardening.
var exposures = map[string]float64{
	"poplin.service": 5.3, "poplin-pod@.service": 1.5, "poplin-leave.service": 1.5, "poplin-sync-agent.service": 2.0,
	"poplin-ingress@.service": 2.0, "poplin-notify.service": 2.0, "poplin-drain@.service": 1.5,
}

// units returns the names of the unit files.
func units(t *testing.T) []string {
	t.Helper()
	services, err := filepath.Glob("*.service")
	if err != nil {
		t.Fatal(err)
	}
	return services
}

// installed copies the unit files into a directory. They run an empty script
// there, because poplin need not be installed.
func installed(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	program := filepath.Join(dir, "poplin")
	if err := os.WriteFile(program, []byte("#!/bin/sh\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	programs := strings.NewReplacer("/usr/bin/poplin-ingress", program, "/usr/bin/poplin-notify", program,
		"/usr/bin/poplin-deploy", program, "/usr/bin/poplin", program)
	for _, name := range units(t) {
		content := programs.Replace(read(t, name))
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func read(t *testing.T, name string) string {
	t.Helper()
	content, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(content)
}

func TestUnitsAreAccepted(t *testing.T) {
	hosttest.Need(t, "systemd-analyze")
	dir := installed(t)
	// systemd-analyze gives each template the instance i, and a drain is bound to the service of that name.
	if err := os.WriteFile(filepath.Join(dir, "i.service"), []byte("[Service]\nExecStart=/bin/true\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	for _, name := range units(t) {
		cmd := exec.Command("systemd-analyze", "verify", "--man=no", filepath.Join(dir, name))
		out, err := cmd.CombinedOutput()
		var ours []string // without warnings about units of the host
		for line := range strings.Lines(string(out)) {
			if strings.Contains(line, "poplin") {
				ours = append(ours, line)
			}
		}
		if err != nil || len(ours) > 0 {
			t.Errorf("%s: %v\n%s", name, err, out)
		}
	}
}

func TestExposure(t *testing.T) {
	hosttest.Need(t, "systemd-analyze")
	level := regexp.MustCompile(`Overall exposure level for \S+: ([0-9.]+)`)
	dir := installed(t)
	for name, limit := range exposures {
		// The exit status only says whether a threshold is exceeded.
		out, err := exec.Command("systemd-analyze", "security", "--offline=yes", "--no-pager", filepath.Join(dir, name)).Output()
		found := level.FindSubmatch(out)
		if found == nil {
			t.Errorf("%s: %v\n%s", name, err, out)
			continue
		}
		got, err := strconv.ParseFloat(string(found[1]), 64)
		if err != nil || got > limit {
			t.Errorf("%s: exposure %s, want at most %.1f", name, found[1], limit)
		}
		t.Logf("%s: exposure %s", name, found[1])
	}
}

// TestMountNamespace checks that the unit tells the daemon where to mount pods.
// Without that, sandboxing settings hide pods from all other processes.
func TestMountNamespace(t *testing.T) {
	unit := read(t, "poplin.service")
	if strings.Contains(unit, "\nProtectSystem=") && !strings.Contains(unit, "\nEnvironment=POPLIN_MOUNT_NS=/proc/1/ns/mnt\n") {
		t.Error("poplin.service has ProtectSystem= without POPLIN_MOUNT_NS")
	}
	for _, setting := range []string{"PrivateNetwork", "PrivateUsers", "PrivateDevices", "ProtectKernelTunables", "ProcSubset", "UMask"} {
		if strings.Contains(unit, "\n"+setting+"=") {
			t.Errorf("poplin.service has %s=, with which the daemon cannot work", setting)
		}
	}
}

// TestMissingPodDelaysNoBoot checks that a missing pod fails its unit soon.
// Boot waits for all start jobs, also while systemd restarts a oneshot service.
func TestMissingPodDelaysNoBoot(t *testing.T) {
	unit := read(t, "poplin-pod@.service")
	wait := regexp.MustCompile(`(?m)^ExecStart=.* --timeout=(\S+)$`).FindStringSubmatch(unit)
	if wait == nil {
		t.Fatal("poplin-pod@.service waits without a limit of its own")
	}
	if limit, err := time.ParseDuration(wait[1]); err != nil || limit > 15*time.Second {
		t.Errorf("poplin-pod@.service waits for %s: %v", wait[1], err)
	}
	if strings.Contains(unit, "\nRestart=") {
		t.Error("poplin-pod@.service is restarted within its start job")
	}
	// Units that require the pod are started when it appears.
	if !strings.Contains(unit, "\nExecStopPost=-+/usr/bin/poplin unit postpone %i\n") {
		t.Error("no unit waits for a pod that is created later")
	}
}

// TestDescriptorsAreKept checks the settings without which systemd closes the
// file descriptors that the daemon stores.
func TestDescriptorsAreKept(t *testing.T) {
	unit := read(t, "poplin.service")
	for _, line := range []string{"\nFileDescriptorStoreMax=1024\n", "\nNotifyAccess=main\n"} {
		if !strings.Contains(unit, line) {
			t.Errorf("poplin.service has no line %q", line)
		}
	}
}

// TestPatterns checks that the patterns for other network managers match
// poplin's links and no others.
func TestPatterns(t *testing.T) {
	values := regexp.MustCompile(`(?m)^(?:OriginalName=|Name=|unmanaged-devices\+=)(.*)$`)
	for _, file := range []string{"network/10-poplin.link", "network/10-poplin.network", "NetworkManager/conf.d/poplin.conf"} {
		found := values.FindStringSubmatch(read(t, file))
		if found == nil {
			t.Errorf("%s has no pattern", file)
			continue
		}
		patterns := strings.FieldsFunc(strings.ReplaceAll(found[1], "interface-name:", ""), func(r rune) bool { return r == ' ' || r == ';' })
		for link, want := range map[string]bool{
			"poplin0": true, "poplin-br0": true, "poplin1": true, "poplin012345678": true, "pop.1.12b5": true,
			"pop0": false, "pop0123456789ab": false, "popular0": false, "pop-server": false, "pop3": false, "eth0": false, "xpoplin0": false,
		} {
			got := false
			for _, p := range patterns {
				ok, err := path.Match(p, link)
				if err != nil {
					t.Fatalf("%s: %s: %v", file, p, err)
				}
				got = got || ok
			}
			if got != want {
				t.Errorf("%s matches %s: %v, want %v", file, link, got, want)
			}
		}
	}
}

func TestModules(t *testing.T) {
	lines := bufio.NewScanner(strings.NewReader(read(t, "modules-load.d/poplin.conf")))
	for lines.Scan() {
		if strings.TrimSpace(lines.Text()) == "br_netfilter" {
			t.Error("br_netfilter is loaded: it changes every bridge of the host")
		}
	}
}

// TestEveryFileIsInstalled checks that the README and the packages have all files.
func TestEveryFileIsInstalled(t *testing.T) {
	readme := read(t, "README.md")
	var packaged []string
	for _, source := range regexp.MustCompile(`src: systemd/([^,]+)`).FindAllStringSubmatch(read(t, "package/nfpm.yaml"), -1) {
		names, _ := filepath.Glob(source[1])
		packaged = append(packaged, names...)
	}
	err := filepath.WalkDir(".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case name == "package" || name == "testdata":
			return fs.SkipDir
		case err != nil || d.IsDir() || name == "README.md" || strings.HasSuffix(name, ".go"):
		case !strings.Contains(readme, "| `"+name+"` |"):
			t.Errorf("README.md does not say where %s goes", name)
		case !slices.Contains(packaged, name):
			t.Errorf("package/nfpm.yaml lacks %s", name)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

// TestGroupAndFolders applies sysusers.d and tmpfiles.d to an empty root.
func TestGroupAndFolders(t *testing.T) {
	hosttest.Need(t, "systemd-sysusers", "systemd-tmpfiles")
	if os.Geteuid() != 0 {
		hosttest.Skip(t, errors.New("needs root"))
	}
	root := t.TempDir()
	for _, dir := range []string{"etc", "usr/lib/sysusers.d", "usr/lib/tmpfiles.d", "etc/poplin"} {
		if err := os.MkdirAll(filepath.Join(root, dir), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	for name, content := range map[string]string{
		"usr/lib/sysusers.d/poplin.conf": read(t, "sysusers.d/poplin.conf"),
		"usr/lib/tmpfiles.d/poplin.conf": read(t, "tmpfiles.d/poplin.conf"),
		"etc/passwd":                     "root:x:0:0::/root:/bin/sh\n",
		"etc/group":                      "root:x:0:\n",
		"etc/poplin/gossip.key":          "",
	} {
		if err := os.WriteFile(filepath.Join(root, name), []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for _, args := range [][]string{
		{"systemd-sysusers", "--root=" + root, "poplin.conf"},
		{"systemd-tmpfiles", "--root=" + root, "--create", "poplin.conf"},
	} {
		if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %v\n%s", args, err, out)
		}
	}
	group, err := os.ReadFile(filepath.Join(root, "etc/group"))
	if err != nil || !strings.Contains(string(group), "\npoplin:") {
		t.Errorf("no group: %v\n%s", err, group)
	}
	for name, mode := range map[string]os.FileMode{
		"etc/netns": 0o755, "run/netns": 0o755, "run/poplin": 0o755, "var/lib/poplin": 0o700, "etc/poplin/gossip.key": 0o600,
	} {
		info, err := os.Stat(filepath.Join(root, name))
		if err != nil {
			t.Error(err)
		} else if info.Mode().Perm() != mode {
			t.Errorf("%s: mode %o, want %o", name, info.Mode().Perm(), mode)
		}
	}
}

// TestOnlyNodesForwardAtBoot runs the command of the drop-in for systemd-sysctl below an empty root.
func TestOnlyNodesForwardAtBoot(t *testing.T) {
	if !strings.Contains(read(t, "package/nfpm.yaml"), "{src: systemd/sysctl.d/*, dst: /usr/share/poplin/}") {
		t.Fatal("the package does not keep the settings out of sysctl.d")
	}

	_, command, _ := strings.Cut(read(t, "systemd-sysctl.service.d/poplin.conf"), "ExecStartPre=-")
	boot := strings.ReplaceAll(command, " /", " ./")

	script := exec.Command("sh", "-exc", `
		install -D /dev/null usr/share/poplin/50-poplin.conf
		`+boot+`
		test ! -e run/sysctl.d/50-poplin.conf

		install -D /dev/null etc/systemd/system/multi-user.target.wants/poplin.service
		`+boot+`
		test -e run/sysctl.d/50-poplin.conf`)
	script.Dir = t.TempDir()

	if output, err := script.CombinedOutput(); err != nil {
		t.Errorf("%v:\n%s", err, output)
	}
}

// Package hosttest runs tests in their own namespaces, so that they never affect the
// machine's network. The test binary runs the test again in new namespaces, as root or as
// root of a user namespace. Where that is not allowed the test is skipped. With
// POPLIN_TEST_REQUIRE=1 it fails instead. With -short, all of these tests are skipped.
package hosttest

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// inside is the environment variable with the name of the test that runs in new namespaces.
const inside = "POPLIN_TEST_INSIDE"

// Fresh reports whether the test runs on a fresh host: with its own network and mount
// namespaces, loopback up, and an empty /run. If not, it runs the test there, in parallel
// with others, and adopts its result.
func Fresh(t *testing.T) bool {
	t.Helper()
	if os.Getenv(inside) != t.Name() {
		t.Parallel()
		again(t, unix.CLONE_NEWNET|unix.CLONE_NEWNS)
		return false
	}
	for _, err := range []error{
		unix.Mount("", "/", "", unix.MS_PRIVATE|unix.MS_REC, ""),
		unix.Mount("tmpfs", "/run", "tmpfs", 0, "mode=0755"),
		exec.Command("ip", "link", "set", "lo", "up").Run(),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	return true
}

// FreshNetwork reports whether the test runs in its own network namespace, in which no link
// is up. If not, it runs the test there and adopts its result.
func FreshNetwork(t *testing.T) bool {
	t.Helper()
	if os.Getenv(inside) == t.Name() {
		return true
	}
	again(t, unix.CLONE_NEWNET)
	return false
}

// Root reports whether the test runs as root and may create namespaces. If not, it runs the
// test as root of a user namespace and adopts its result.
func Root(t *testing.T) bool {
	t.Helper()
	skipIfShort(t)
	if os.Getuid() == 0 {
		return true
	}
	again(t, 0)
	return false
}

func skipIfShort(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("-short: needs network namespaces")
	}
}

// again runs the test in new namespaces and adopts its result.
func again(t *testing.T, flags uintptr) {
	t.Helper()
	skipIfShort(t)
	cmd := exec.Command("/proc/self/exe", "-test.run=^"+t.Name()+"$", "-test.v", "-test.timeout=120s")
	cmd.Env = append(os.Environ(), inside+"="+t.Name())
	cmd.SysProcAttr = Namespaces(flags)
	out, err := cmd.CombinedOutput()
	if len(out) == 0 && err != nil {
		Skip(t, fmt.Errorf("no namespaces: %w", err))
	}
	t.Logf("%s", out)
	if err != nil {
		t.Fatal(err)
	}
	if strings.Contains(string(out), "--- SKIP: "+t.Name()+" ") {
		t.SkipNow()
	}
}

// Namespaces returns the attributes for starting a process in new namespaces. They include
// a user namespace unless the caller is root. The process is killed when the thread that
// started it exits.
func Namespaces(flags uintptr) *syscall.SysProcAttr {
	attr := &syscall.SysProcAttr{Cloneflags: flags, Pdeathsig: unix.SIGKILL}
	if os.Getuid() != 0 {
		attr.Cloneflags |= unix.CLONE_NEWUSER
		attr.UidMappings = []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}}
		attr.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}}
	}
	return attr
}

// NeedNamespaces skips the test if it cannot create network namespaces.
func NeedNamespaces(t testing.TB) {
	t.Helper()
	skipIfShort(t)
	cmd := exec.Command("true")
	cmd.SysProcAttr = Namespaces(unix.CLONE_NEWNET | unix.CLONE_NEWNS)
	if err := cmd.Run(); err != nil {
		Skip(t, fmt.Errorf("no namespaces: %w", err))
	}
}

// NeedTUN skips the test if it cannot create TUN devices.
func NeedTUN(t testing.TB) {
	t.Helper()
	f, err := os.OpenFile("/dev/net/tun", os.O_RDWR, 0)
	if err != nil {
		Skip(t, err)
	}
	f.Close()
}

// debianPackages has the Debian package of each program that tests may need beyond the base
// system.
var debianPackages = map[string]string{
	"conntrack": "conntrack", "curl": "curl", "dig": "bind9-dnsutils", "dockerd": "docker.io", "dnsperf": "dnsperf", "musl-gcc": "musl-tools", "nft": "nftables", "rsync": "rsync",
	"gpg": "gnupg", "gpg-agent": "gpg-agent", "gpgconf": "gpgconf", "ssh": "openssh-client", "ssh-keygen": "openssh-client",
	"systemd-analyze": "systemd", "systemd-sysusers": "systemd", "systemd-tmpfiles": "systemd",
	"iptables-legacy": "iptables", "iptables-restore": "iptables", "openssl": "openssl", "chromium": "chromium", "jq": "jq",
	"pebble": "pebble", "pebble-challtestsrv": "pebble", "caddy": "caddy", "nginx": "nginx-light",
	"wg": "wireguard-tools", "wg-quick": "wireguard-tools", "wireguard-go": "wireguard-go", "resolvconf": "openresolv",
	"zbarimg": "zbar-tools", "gunicorn": "gunicorn", "uvicorn": "uvicorn", "uwsgi_python3": "uwsgi-plugin-python3",
	"puma": "puma", "node": "nodejs", "iperf3": "iperf3", "tc": "iproute2", "bird": "bird2", "birdc": "bird2",
	"keepalived": "keepalived",
	"apache2":    "apache2-bin",
}

// condaPrograms are those that Debian lacks. Their packages in conda-forge have the same names, except for go-sops and mkdocs-material.
var condaPrograms = map[string]bool{"mkdocs": true, "oauth2-proxy": true, "sops": true}

// Need skips the test if a program is not installed.
func Need(t testing.TB, programs ...string) {
	t.Helper()
	for _, name := range programs {
		source := "Debian package " + debianPackages[name]
		if condaPrograms[name] {
			source = "from conda-forge"
		} else if debianPackages[name] == "" {
			t.Fatalf("%s is not among the programs that tests may need", name)
		}
		if _, err := exec.LookPath(name); err != nil {
			Skip(t, fmt.Errorf("needs %s (%s)", name, source))
		}
	}
}

// Skip skips the test because the machine lacks something. With POPLIN_TEST_REQUIRE=1 the
// test fails.
func Skip(t testing.TB, err error) {
	t.Helper()
	if os.Getenv("POPLIN_TEST_REQUIRE") == "1" {
		t.Fatal(err)
	}
	t.Skipf("skipped %s: %v", t.Name(), err)
}

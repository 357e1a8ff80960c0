//go:build linux

package cli

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/reconciler/hosttest"
)

// poplin runs poplin with the arguments.
func poplin(t *testing.T, args ...string) (stdout, stderr string, code int) {
	t.Helper()
	cmd := exec.Command("/proc/self/exe", args...)
	cmd.Args[0] = "poplin" // see TestMain
	var out, errs bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errs
	err := cmd.Run()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		t.Fatal(err)
	}
	return out.String(), errs.String(), cmd.ProcessState.ExitCode()
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// TestExec runs itself again in new user, mount and network namespaces.
func TestExec(t *testing.T) {
	const inside = "POPLIN_TEST_INSIDE"
	if os.Getenv(inside) != "" {
		preparePod(t)
		t.Run("inside", testExecInside)
		t.Run("beside systemd-resolved", testExecBesideResolved)
		return
	}
	cmd := exec.Command("/proc/self/exe", "-test.run=^TestExec$", "-test.v")
	cmd.Env = append(os.Environ(), inside+"=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:  syscall.CLONE_NEWUSER | syscall.CLONE_NEWNS | syscall.CLONE_NEWNET,
		UidMappings: []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getuid(), Size: 1}},
		GidMappings: []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getgid(), Size: 1}},
	}
	out, err := cmd.CombinedOutput()
	var exit *exec.ExitError
	switch {
	case err == nil:
	case errors.As(err, &exit):
		t.Fatalf("inside: %v\n%s", err, out)
	default:
		hosttest.Skip(t, fmt.Errorf("namespaces are not allowed here: %w", err))
	}
}

// preparePod creates the network namespace of pod default/web-1.
func preparePod(t *testing.T) {
	t.Helper()
	must(t, unix.Mount("", "/", "", unix.MS_PRIVATE|unix.MS_REC, ""))
	must(t, unix.Mount("tmpfs", "/run", "tmpfs", 0, ""))
	must(t, os.Mkdir("/run/upper", 0o755))
	must(t, os.Mkdir("/run/work", 0o755))
	must(t, unix.Mount("overlay", "/etc", "overlay", 0, "lowerdir=/etc,upperdir=/run/upper,workdir=/run/work"))
	must(t, os.RemoveAll("/etc/resolv.conf"))
	must(t, os.WriteFile("/etc/resolv.conf", []byte("of the host\n"), 0o644))
	must(t, os.MkdirAll("/etc/netns/default_web-1", 0o755))
	must(t, os.WriteFile("/etc/netns/default_web-1/resolv.conf", []byte("of the pod\n"), 0o644))
	must(t, os.WriteFile("/etc/netns/default_web-1/none-such", nil, 0o644))
	must(t, os.MkdirAll(netnsDir, 0o755))
	name := filepath.Join(netnsDir, "default_web-1")
	must(t, os.WriteFile(name, nil, 0o644))
	bound := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked: the thread exits with the goroutine
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			bound <- err
			return
		}
		bound <- unix.Mount("/proc/thread-self/ns/net", name, "", unix.MS_BIND, "")
	}()
	must(t, <-bound)
	must(t, os.WriteFile(filepath.Join(netnsDir, "default_no-namespace"), nil, 0o644))
	must(t, os.WriteFile("/run/not-executable", nil, 0o644))
}

func testExecInside(t *testing.T) {
	host, err := os.Readlink("/proc/thread-self/ns/net") // preparePod may have moved the first thread
	must(t, err)
	stdout, stderr, code := poplin(t, "exec", "default/web-1", "--", "readlink", "/proc/self/ns/net")
	if pod := strings.TrimSpace(stdout); code != 0 || pod == host || !strings.HasPrefix(pod, "net:") {
		t.Errorf("network namespace %q, the host's is %s; code %d, %s", pod, host, code, stderr)
	}
	if !strings.Contains(stderr, "/etc/none-such does not exist") {
		t.Errorf("no warning about a file that cannot be mounted: %q", stderr)
	}
	if stdout, _, _ = poplin(t, "exec", "web-1", "cat", "/etc/resolv.conf"); stdout != "of the pod\n" {
		t.Errorf("resolv.conf inside: %q", stdout)
	}
	if content, err := os.ReadFile("/etc/resolv.conf"); err != nil || string(content) != "of the host\n" {
		t.Errorf("resolv.conf outside: %q, %v", content, err)
	}
	if stdout, _, _ = poplin(t, "exec", "web-1", "--", "ls", "/sys/class/net"); strings.TrimSpace(stdout) != "lo" {
		t.Errorf("links by /sys: %q", stdout)
	}
	for _, c := range []struct {
		args []string
		code int
		text string
	}{
		{[]string{"web-1", "--", "sh", "-c", "exit 3"}, 3, ""},
		{[]string{"web-1", "--", "no-such-command"}, exitNotFound, "no-such-command"},
		{[]string{"web-1", "--", "/no/such/command"}, exitNotFound, "/no/such/command"},
		{[]string{"web-1", "--", "/run/not-executable"}, exitNotExecutable, "permission denied"},
		{[]string{"default/web-2", "--", "true"}, exit.Exec, "pod default/web-2: not on this host"},
		{[]string{"no-namespace", "--", "true"}, exit.Exec, "pod default/no-namespace: enter"},
		{[]string{"../web-1", "--", "true"}, exit.Exec, "is not the name of a pod"},
		{[]string{"default/web-1"}, exit.Exec, "usage: poplin exec"},
		{[]string{"--no-such-flag", "web-1", "true"}, exit.Exec, "unknown flag"},
	} {
		_, stderr, code := poplin(t, append([]string{"exec"}, c.args...)...)
		if code != c.code || !strings.Contains(stderr, c.text) {
			t.Errorf("%q: code %d %q, want %d with %q", c.args, code, stderr, c.code, c.text)
		}
	}
}

func TestVersion(t *testing.T) {
	text, _, code := poplin(t, "version")
	if code != 0 || !strings.HasPrefix(text, "poplin ") || !strings.Contains(text, runtime.Version()) {
		t.Errorf("%q, code %d", text, code)
	}
	out, _, _ := poplin(t, "version", "-o", "json")
	var b cmdutil.Build
	if err := json.Unmarshal([]byte(out), &b); err != nil || b.Kind != "Version" || b.Version == "" {
		t.Errorf("%s: %v", out, err)
	}
}

// testExecBesideResolved checks that a process keeps the pod's resolv.conf and finds no
// socket, even after systemd-resolved has replaced its files.
func testExecBesideResolved(t *testing.T) {
	const dir = "/run/systemd/resolve/"
	must(t, os.MkdirAll(dir, 0o755))
	replace := func() {
		for _, name := range []string{"stub-resolv.conf", "io.systemd.Resolve"} {
			must(t, os.RemoveAll(dir+name))
			must(t, os.WriteFile(dir+name, []byte("of the host\n"), 0o644))
		}
	}
	replace()
	must(t, os.Remove("/etc/resolv.conf"))
	must(t, os.Symlink(".."+dir+"stub-resolv.conf", "/etc/resolv.conf"))
	cmd := exec.Command("/proc/self/exe", "exec", "web-1", "sh", "-c", "echo; cat - /etc/resolv.conf; ls "+dir)
	cmd.Args[0] = "poplin"
	stdin, err := cmd.StdinPipe()
	must(t, err)
	stdout, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	_, err = stdout.Read(make([]byte, 1))
	must(t, err)
	replace()
	must(t, stdin.Close())
	got, err := io.ReadAll(stdout)
	must(t, errors.Join(err, cmd.Wait()))
	if string(got) != "of the pod\nstub-resolv.conf\n" {
		t.Errorf("resolv.conf and files of systemd-resolved: %q", got)
	}
}

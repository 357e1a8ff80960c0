//gate:norace The tests take two minutes with the race detector.

package nft

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler/hosttest"
)

// TestMain runs the tests of an unprivileged user in a new user namespace,
// where they may create network namespaces.
func TestMain(m *testing.M) {
	// The tests mostly wait. A flag on the command line overrides this.
	_ = flag.Set("test.parallel", "8")
	debug.SetGCPercent(400)

	const inside = "POPLIN_TEST_INSIDE"
	if os.Geteuid() == 0 || os.Getenv(inside) != "" {
		hosttest.Main(m, nil)
	}
	cmd := exec.Command("/proc/self/exe", os.Args[1:]...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	cmd.Env = append(os.Environ(), inside+"=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:  unix.CLONE_NEWUSER | unix.CLONE_NEWNET,
		UidMappings: []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}},
		GidMappings: []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}},
	}
	err := cmd.Run()
	if exit, ok := err.(*exec.ExitError); ok {
		os.Exit(exit.ExitCode())
	}
	if err != nil {
		hosttest.Main(m, nil) // tests that need a namespace skip or fail
	}
	os.Exit(0)
}

// netns is a fresh network namespace with loopback up.
type netns struct {
	t       testing.TB
	fd      int
	sockets atomic.Uint32 // created by dial
}

// newNetns creates a namespace that is deleted after the test.
func newNetns(t testing.TB) *netns {
	t.Helper()
	if testing.Short() {
		t.Skip("-short: needs network namespaces")
	}
	type made struct {
		fd  int
		err error
	}
	result := make(chan made)
	go func() {
		runtime.LockOSThread() // never unlocked, so the thread ends with the goroutine
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			result <- made{err: err}
			return
		}
		fd, err := unix.Open("/proc/thread-self/ns/net", unix.O_RDONLY|unix.O_CLOEXEC, 0)
		result <- made{fd, err}
	}()
	m := <-result
	if m.err != nil {
		hosttest.Skip(t, fmt.Errorf("no network namespace: %w", m.err))
	}
	t.Cleanup(func() { _ = unix.Close(m.fd) })
	n := &netns{t: t, fd: m.fd}
	// Duplicate address detection would delay the first IPv6 packet by up to two seconds.
	n.run("ip link set lo up; echo 0 >/proc/sys/net/ipv6/conf/default/accept_dad")
	return n
}

// do calls f on a thread inside the namespace.
func (n *netns) do(f func() error) error {
	result := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked, so the thread ends with the goroutine
		if err := unix.Setns(n.fd, unix.CLONE_NEWNET); err != nil {
			result <- err
			return
		}
		result <- f()
	}()
	return <-result
}

// plainIPCommand needs no shell. The tests run thousands of those.
var plainIPCommand = regexp.MustCompile(`^ip [-\w .:/]+$`)

// try runs a shell command inside the namespace.
func (n *netns) try(line string) (string, error) {
	var out, errs bytes.Buffer
	err := n.do(func() error {
		cmd := exec.Command("sh", "-ec", line)
		if plainIPCommand.MatchString(line) {
			cmd = exec.Command("ip", strings.Fields(line)[1:]...)
		}
		cmd.Stdout, cmd.Stderr = &out, &errs
		return cmd.Run()
	})
	if err != nil {
		return out.String(), fmt.Errorf("%s: %w: %s", line, err, strings.TrimSpace(errs.String()))
	}
	return out.String(), nil
}

// run is like try, but the test fails if the command does.
func (n *netns) run(line string) string {
	n.t.Helper()
	out, err := n.try(line)
	if err != nil {
		n.t.Fatal(err)
	}
	return out
}

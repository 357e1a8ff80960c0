package linux_test

import (
	"os"
	"os/exec"
	"syscall"
	"testing"

	"github.com/poplin-net/poplin/reconciler/hosttest"
)

// TestWithoutInotify runs the target in a user namespace, which has limits of its own.
func TestWithoutInotify(t *testing.T) {
	const variable = "POPLIN_TEST_INOTIFY_LIMIT"
	if limit := os.Getenv(variable); limit != "" {
		if hosttest.Fresh(t) {
			setSysctl(t, "user/"+limit, "0")
			noticeDeletedLink(t)
		}
		return
	}

	hosttest.NeedNamespaces(t)
	for _, limit := range []string{"max_inotify_instances", "max_inotify_watches"} {
		cmd := exec.Command("/proc/self/exe", "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), variable+"="+limit)
		cmd.SysProcAttr = &syscall.SysProcAttr{
			Cloneflags:  syscall.CLONE_NEWUSER,
			UidMappings: []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}},
			GidMappings: []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}},
		}

		out, err := cmd.CombinedOutput()
		if cmd.Process == nil {
			hosttest.Skip(t, err)
		}
		if err != nil {
			t.Errorf("%s: %v\n%s", limit, err, out)
		}
	}
}

func noticeDeletedLink(t *testing.T) {
	n := newNode(t)
	n.settle(t, bridge)
	n.run(t)

	ip(t, "link delete "+bridge.Name)
	n.awaitChange(t, "the deleted link", driftFrom(bridge))
}

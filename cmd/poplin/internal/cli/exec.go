//go:build linux

package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// Exit codes of exec for its own failures, as in env(1). Any other code is that
// of the command it runs.
const (
	exitNotExecutable = 126
	exitNotFound      = 127
)

// Directories of pods' network namespaces, and of the files that replace those
// in /etc for processes in a pod, as in ip-netns(8).
const (
	netnsDir    = "/run/netns"
	netnsEtcDir = "/etc/netns"
)

// podName matches NAMESPACE/NAME, with no part that leads out of a directory.
var podName = regexp.MustCompile(`^[a-z0-9]([-a-z0-9.]*[a-z0-9])?/[a-z0-9]([-a-z0-9.]*[a-z0-9])?$`)

func newExecCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "exec [NAMESPACE/]NAME -- COMMAND [ARGUMENT...]",
		Short: "Run a command in a pod",
		Long: `Run a command in the network namespace of a pod on this host. The command sees
the files and processes of the host, except that files such as
/etc/netns/default_web-1/resolv.conf replace those in /etc.

The exit code is that of the command, or:
  125  the pod does not exist, or exec itself failed
  126  the command cannot be executed
  127  the command was not found`,
		Example: `  poplin exec default/web-1 -- ip addr
  poplin exec web-1 -- curl -s http://web/`,
		RunE: func(_ *cobra.Command, args []string) error {
			if len(args) > 1 && args[1] == "--" {
				args = slices.Delete(args, 1, 2)
			}
			if len(args) < 2 {
				return exit.With(exit.Exec, errors.New("usage: poplin exec [NAMESPACE/]NAME -- COMMAND [ARGUMENT...]"))
			}
			return execInPod(args[0], args[1:])
		},
	}
	c.ValidArgsFunction = cmdutil.CompleteNames("pod")
	c.Flags().SetInterspersed(false) // flags after the pod belong to the command
	c.SetFlagErrorFunc(func(_ *cobra.Command, err error) error { return exit.With(exit.Exec, err) })
	return c
}

// execInPod replaces this process with the command. It returns only on failure.
func execInPod(pod string, command []string) error {
	name, err := schema.ParseName(pod)
	if err == nil && !podName.MatchString(name.String()) {
		err = fmt.Errorf("%q is not the name of a pod", pod)
	}
	if err != nil {
		return exit.With(exit.Exec, err)
	}
	// Namespaces belong to a thread, and execve(2) keeps those of the calling
	// thread. On failure the process exits, so the thread is never unlocked.
	runtime.LockOSThread()
	netns := object.NamespaceName(name.Namespace, name.Name)
	if err := enterPod(netns); err != nil {
		return exit.With(exit.Exec, fmt.Errorf("pod %s: %w", name, err))
	}
	path, err := exec.LookPath(command[0])
	if err == nil {
		err = fmt.Errorf("%s: %w", path, unix.Exec(path, command, os.Environ()))
	}
	if errors.Is(err, exec.ErrNotFound) || errors.Is(err, fs.ErrNotExist) {
		return exit.With(exitNotFound, err)
	}
	return exit.With(exitNotExecutable, err)
}

// enterPod moves the thread into the pod's network namespace and into a new
// mount namespace, where the pod's files replace the host's.
func enterPod(netns string) error {
	f, err := os.Open(filepath.Join(netnsDir, netns))
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("not on this host: %s does not exist; exec cannot enter containers or WireGuard clients",
			filepath.Join(netnsDir, netns))
	}
	if err != nil {
		return err
	}
	defer f.Close()
	if err := unix.Setns(int(f.Fd()), unix.CLONE_NEWNET); err != nil {
		return fmt.Errorf("enter %s: %w", f.Name(), err)
	}
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		return fmt.Errorf("make a mount namespace: %w", err)
	}
	// Mounts of the host still appear here, but mounts made here stay here.
	if err := unix.Mount("", "/", "", unix.MS_SLAVE|unix.MS_REC, ""); err != nil {
		return fmt.Errorf("make mounts private: %w", err)
	}
	// /sys/class/net shows the network namespace in which sysfs was mounted. Where
	// mounting it is not allowed, the host's /sys stays.
	_ = unix.Mount("poplin", "/sys", "sysfs", 0, "")
	return bindEtc(filepath.Join(netnsEtcDir, netns))
}

// bindEtc bind-mounts the files of dir over those in /etc. It skips files that
// /etc lacks: to create a mount point would change the host's /etc.
func bindEtc(dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, e := range entries {
		from, to := filepath.Join(dir, e.Name()), filepath.Join("/etc", e.Name())
		if e.Name() == "resolv.conf" {
			if err := hideResolved(); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return fmt.Errorf("hide systemd-resolved: %w", err)
			}
		}
		err := unix.Mount(from, to, "", unix.MS_BIND, "")
		if errors.Is(err, fs.ErrNotExist) {
			display.Printf(os.Stderr, "poplin: warning: %s does not exist, so %s is not used\n", to, from)
			continue
		}
		if err != nil {
			return fmt.Errorf("bind %s to %s: %w", from, to, err)
		}
	}
	return nil
}

// hideResolved hides the socket through which nss-resolve bypasses resolv.conf. It
// covers the directory, because a mount on a file ends when the file is replaced.
func hideResolved() error {
	const dir = "/run/systemd/resolve"
	target, _ := filepath.EvalSymlinks("/etc/resolv.conf") // bindEtc reports a missing file
	if err := unix.Mount("poplin", dir, "tmpfs", 0, "mode=755"); err != nil || filepath.Dir(target) != dir {
		return err
	}
	return os.WriteFile(target, nil, 0o644) // the mount point for the pod's file
}

//go:build linux

package lab

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/schema/text"
)

// Launched is a lab that this process started.
type Launched struct {
	keeper *child
	done   chan struct{}
}

// Launch starts a lab and waits until its namespaces, network and daemon
// processes exist. It sets the directory in lab, and the copies of trees if
// Backend is set. It fails if a lab of that name is running, and first removes
// what a dead one left behind.
func Launch(ctx context.Context, lab *Lab) (*Launched, error) {
	d, err := OpenDirectory(lab.Name)
	if err != nil {
		return nil, err
	}
	keeper, err := launch(d, lab)
	if err != nil {
		return nil, fmt.Errorf("lab %s: %w", lab.Name, err)
	}
	defer context.AfterFunc(ctx, func() { keeper.stdout.Close() })() // ends setUp
	if err := keeper.setUp(lab); err != nil {
		err = fmt.Errorf("lab %s: keeper: %w%s", lab.Name, err, logTail(filepath.Join(lab.Dir, keeperLog)))
		_, downErr := Down(lab.Name)
		return nil, errors.Join(err, downErr)
	}
	l := &Launched{keeper, make(chan struct{})}
	go func() {
		// Cmd.Wait would close the standard input, which ends the keeper.
		_, _ = keeper.Process.Wait() // the exit status does not matter
		close(l.done)
	}()
	return l, nil
}

// launch creates the lab's directory and starts the keeper, which waits for its
// Lab. It writes the state file before that, so that Down can always find the
// keeper.
func launch(d Directory, lab *Lab) (keeper *child, err error) {
	unlock, err := d.lock()
	if err != nil {
		return nil, err
	}
	defer unlock()
	if _, err := d.keeper(); err == nil {
		return nil, fmt.Errorf("runs already; `%s` removes it", text.Command("poplin lab down --name %s", lab.Name))
	} else if !errors.Is(err, ErrNotRunning) {
		return nil, err
	}
	if _, err := d.remove(); err != nil {
		return nil, err
	}
	if err := os.Mkdir(d.Path(), 0o700); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, os.RemoveAll(d.Path()))
		}
	}()
	lab.Dir = d.Path()
	if lab.Backend != "" || len(lab.KeyChanges) > 0 || lab.hasSharedFiles() {
		if err := lab.override(); err != nil {
			return nil, err
		}
	}
	if keeper, err = startKeeper(d); err != nil {
		return nil, err
	}
	id, err := identify(keeper.Process.Pid)
	if err == nil {
		err = d.writeState(id)
	}
	if err != nil {
		keeper.stdin.Close()
	}
	return keeper, err
}

// startKeeper runs this program again in new namespaces. Root needs no user
// namespace, unless it lacks CAP_SYS_ADMIN, as in a container.
func startKeeper(d Directory) (*child, error) {
	log, err := os.OpenFile(filepath.Join(d.Path(), keeperLog), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	// In its own session, the keeper does not get the terminal's Ctrl-C.
	if os.Geteuid() == 0 {
		keeper, err := startChild("keeper", log, &syscall.SysProcAttr{Setsid: true})
		if !errors.Is(err, unix.EPERM) {
			return keeper, err
		}
	}
	keeper, err := startChild("keeper", log, &syscall.SysProcAttr{
		Setsid:      true,
		Cloneflags:  unix.CLONE_NEWUSER,
		UidMappings: []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Geteuid(), Size: 1}},
		GidMappings: []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getegid(), Size: 1}},
	})
	if err != nil {
		return nil, fmt.Errorf("start keeper: %w", explainDenied(err))
	}
	return keeper, nil
}

// Close ends the lab unless it is detached. It does not wait.
func (l *Launched) Close() { l.keeper.stdin.Close() }

// Done returns a channel that is closed when the keeper has exited.
func (l *Launched) Done() <-chan struct{} { return l.done }

// logTail returns the end of a log, for an error message.
func logTail(path string) string {
	const maxBytes = 2000
	data, err := os.ReadFile(path)
	if err != nil || len(data) == 0 {
		return ""
	}
	if len(data) > maxBytes {
		data = data[len(data)-maxBytes:]
	}
	return "\n" + strings.TrimSpace(string(data))
}

// userNamespaceSysctls are the sysctls that can deny user namespaces to
// unprivileged users, with the value that denies and one that allows them.
var userNamespaceSysctls = []struct{ sysctl, denied, allowed string }{
	{"kernel.apparmor_restrict_unprivileged_userns", "1", "0"}, // Ubuntu 23.10 and later
	{"kernel.unprivileged_userns_clone", "0", "1"},             // Debian's and Arch's kernels
	{"user.max_user_namespaces", "0", "10000"},
}

// explainDenied adds a remedy to errors that mean that namespaces are not allowed
// here. It returns other errors unchanged.
func explainDenied(err error) error {
	if !errors.Is(err, unix.EPERM) && !errors.Is(err, unix.EACCES) && !errors.Is(err, unix.ENOSPC) && !errors.Is(err, unix.EINVAL) {
		return err
	}

	remedy := deniedRemedy(os.DirFS("/proc"), os.Geteuid())
	return fmt.Errorf("a lab needs network namespaces, which this system does not allow (%w): %s", err, remedy)
}

// deniedRemedy says how a process with an effective user ID can get namespaces.
func deniedRemedy(proc fs.FS, uid int) string {
	// AppArmor lets a user create the namespaces, and denies the first mount. The keeper is root there, but its user is not.
	uidMap, _ := fs.ReadFile(proc, "self/uid_map") // missing if the kernel has no user namespaces
	ids := strings.Fields(string(uidMap))
	isMappedUser := len(ids) == 3 && ids[1] != "0" && ids[2] == "1"

	remedy := "run it as root"
	if uid == 0 && !isMappedUser {
		remedy = "in a container, start that with --privileged"
	}

	for _, g := range userNamespaceSysctls {
		value, err := fs.ReadFile(proc, "sys/"+strings.ReplaceAll(g.sysctl, ".", "/"))
		if err == nil && strings.TrimSpace(string(value)) == g.denied {
			return fmt.Sprintf("%s, or allow user namespaces: sudo sysctl %s=%s", remedy, g.sysctl, g.allowed)
		}
	}
	return remedy
}

//go:build linux

package lab

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/schema/text"
)

// maxSocketPath is the longest path of a socket without its final 0 (unix(7)).
const maxSocketPath = 107

const (
	socketFile = "keeper.sock"
	stateFile  = "state.json"
	keeperLog  = "keeper.log"
)

// Directory is the directory of one lab's socket, logs and state, outside of
// the lab's namespaces.
type Directory struct {
	base string
	name string
}

// OpenDirectory returns the directory of a lab without creating it. It creates
// the parent directory: in $XDG_RUNTIME_DIR, else in /run for root, else in the
// temporary directory with the user ID in its name.
func OpenDirectory(name string) (Directory, error) {
	return OpenDirectoryIn(os.Getenv("XDG_RUNTIME_DIR"), name)
}

// OpenDirectoryIn is OpenDirectory with another value of $XDG_RUNTIME_DIR.
func OpenDirectoryIn(runtime, name string) (Directory, error) {
	if err := CheckName(name); err != nil {
		return Directory{}, err
	}
	base := filepath.Join(os.TempDir(), "poplin-lab-"+strconv.Itoa(os.Geteuid()))
	if filepath.IsAbs(runtime) {
		base = filepath.Join(runtime, "poplin-lab")
	} else if os.Geteuid() == 0 {
		base = "/run/poplin-lab"
	}
	if err := os.MkdirAll(base, 0o700); err != nil {
		return Directory{}, err
	}
	// In a world-writable directory, another user could have created base.
	var st unix.Stat_t
	if err := unix.Lstat(base, &st); err != nil {
		return Directory{}, err
	}
	if st.Mode&unix.S_IFMT != unix.S_IFDIR || int(st.Uid) != os.Geteuid() {
		return Directory{}, fmt.Errorf("%s: not a directory of this user", base)
	}
	d := Directory{base: base, name: name}
	if len(d.Socket()) > maxSocketPath {
		return Directory{}, fmt.Errorf("%s: path too long for a socket; set XDG_RUNTIME_DIR to a shorter one", d.Path())
	}
	return d, nil
}

// Path returns the path of the lab's directory.
func (d Directory) Path() string { return filepath.Join(d.base, d.name) }

// Socket returns the path of the keeper's socket.
func (d Directory) Socket() string { return filepath.Join(d.Path(), socketFile) }

// Log returns the path of the log of a node's daemon.
func (d Directory) Log(node string) string { return logPath(d.Path(), node) }

func logPath(dir, node string) string { return filepath.Join(dir, node+".log") }

// lock prevents other processes of this user from starting or removing labs
// until the returned function is called.
func (d Directory) lock() (func(), error) {
	f, err := os.Open(d.base)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX); err != nil {
		f.Close()
		return nil, fmt.Errorf("lock %s: %w", d.base, err)
	}
	return func() { f.Close() }, nil
}

// identity identifies a keeper. PIDs are reused, but a process that has got the
// PID of a dead keeper is not in the keeper's network namespace.
type identity struct {
	PID     int    `json:"pid"`
	Network string `json:"network"` // the network namespace, net:[INODE]
}

// identify returns the identity of a process, or fs.ErrNotExist if it has
// exited, also if its parent has not waited for it.
func identify(pid int) (identity, error) {
	network, err := os.Readlink(fmt.Sprintf("/proc/%d/ns/net", pid))
	return identity{pid, network}, err
}

// state is the content of the state file.
type state struct {
	Version int      `json:"version"` // of this file and of the keeper's protocol
	Keeper  identity `json:"keeper"`
}

const stateVersion = 2

func (d Directory) writeState(keeper identity) error {
	data, err := json.Marshal(state{stateVersion, keeper})
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(d.Path(), stateFile), data, 0o600)
}

// keeper returns the identity of the running keeper, or ErrNotRunning.
func (d Directory) keeper() (identity, error) {
	var s state
	data, err := os.ReadFile(filepath.Join(d.Path(), stateFile))
	if err == nil {
		err = json.Unmarshal(data, &s)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return identity{}, fmt.Errorf("state of lab %s: %w", d.name, err)
	}
	found, err := identify(s.Keeper.PID)
	if err != nil || found != s.Keeper {
		return identity{}, fmt.Errorf("lab %s: %w", d.name, ErrNotRunning)
	}
	if s.Version != stateVersion {
		err = fmt.Errorf("lab %s was started by another version of poplin; `%s` removes it",
			d.name, text.Command("poplin lab down --name %s", d.name))
	}
	return found, err
}

// Down removes a lab: its processes, namespaces and directory. It does not need
// the keeper to answer, so it also works after a crash. It reports whether
// there was anything to remove.
func Down(name string) (removed bool, err error) {
	d, err := OpenDirectory(name)
	if err != nil {
		return false, err
	}
	unlock, err := d.lock()
	if err != nil {
		return false, err
	}
	defer unlock()
	return d.remove()
}

// remove does the work of Down. The caller holds the lock.
func (d Directory) remove() (bool, error) {
	if _, err := os.Lstat(d.Path()); errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	keeper, err := d.keeper()
	if keeper.PID != 0 { // also that of another version
		err = keeper.kill()
	}
	if err != nil && !errors.Is(err, ErrNotRunning) {
		return false, fmt.Errorf("lab %s: %w", d.name, err)
	}
	return true, os.RemoveAll(d.Path())
}

// killTimeout is how long to wait until all processes of a lab have exited.
const killTimeout = 20 * time.Second

// kill kills this process and waits until it has exited. Process 1 of a PID
// namespace exits after all others in it. kill opens a pidfd before it compares
// the identity, so that it cannot kill another process that gets the same PID in
// between.
func (id identity) kill() error {
	fd, err := unix.PidfdOpen(id.PID, 0)
	if err != nil {
		return nil // it has exited
	}
	defer unix.Close(fd)
	if found, err := identify(id.PID); err != nil || found != id {
		return nil
	}
	if err := unix.PidfdSendSignal(fd, unix.SIGKILL, nil, 0); err != nil && !errors.Is(err, unix.ESRCH) {
		return fmt.Errorf("keeper, process %d: %w", id.PID, err)
	}
	for start := time.Now(); time.Since(start) < killTimeout; {
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, int(killTimeout.Milliseconds()))
		if n > 0 || err != nil && !errors.Is(err, unix.EINTR) {
			return err
		}
	}
	return fmt.Errorf("keeper, process %d: still there %s after SIGKILL", id.PID, killTimeout)
}

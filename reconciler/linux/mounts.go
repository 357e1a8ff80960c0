package linux

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/fsnotify/fsnotify"
	"golang.org/x/sys/unix"
)

// mounts is the directory in which network namespaces are bound, in the host's
// mount namespace. A daemon may have its own (a hardened unit), but network
// namespaces that are bound there could not be entered by others.
type mounts struct {
	dir       string
	namespace string // path of the mount namespace; "" is the process's own
}

// boundNamespace is a file in the directory.
type boundNamespace struct {
	name  string
	inode uint64 // of the network namespace; 0 if the file is not one
}

// inMountNamespace runs fn in the directory's mount namespace.
func (m mounts) inMountNamespace(fn func() error) error {
	if m.namespace == "" {
		return fn()
	}
	ns, err := os.Open(m.namespace)
	if err != nil {
		return fmt.Errorf("mount namespace: %w", err)
	}
	defer ns.Close()
	return OnThread(func() error {
		// A thread that shares its working directory and root with others
		// cannot change its mount namespace (setns(2)).
		if err := unix.Unshare(unix.CLONE_FS); err != nil {
			return fmt.Errorf("mount namespace: unshare: %w", err)
		}
		if err := unix.Setns(int(ns.Fd()), unix.CLONE_NEWNS); err != nil {
			return fmt.Errorf("entering mount namespace %s: %w", m.namespace, err)
		}
		return fn()
	})
}

// watch returns a watcher of the directory.
func (m mounts) watch() (*fsnotify.Watcher, error) {
	w, err := fsnotify.NewWatcher()
	if err != nil {
		return nil, err
	}
	err = m.inMountNamespace(func() error { return errors.Join(os.MkdirAll(m.dir, 0o755), w.Add(m.dir)) })
	if err != nil {
		w.Close()
		return nil, fmt.Errorf("watching %s: %w", m.dir, err)
	}
	return w, nil
}

// list reads the directory; a missing one is empty.
func (m mounts) list() ([]boundNamespace, error) {
	var out []boundNamespace
	err := m.inMountNamespace(func() error {
		entries, err := os.ReadDir(m.dir)
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
		for _, e := range entries {
			inode, err := namespaceInode(filepath.Join(m.dir, e.Name()))
			if errors.Is(err, os.ErrNotExist) {
				continue
			}
			if err != nil {
				return err
			}
			out = append(out, boundNamespace{e.Name(), inode})
		}
		return nil
	})
	return out, err
}

// inode returns the inode of the namespace bound under a name, 0 if the file
// is no namespace. The error is os.ErrNotExist if there is no file.
func (m mounts) inode(name string) (uint64, error) {
	var inode uint64
	err := m.inMountNamespace(func() (err error) {
		inode, err = namespaceInode(filepath.Join(m.dir, name))
		return err
	})
	return inode, err
}

func namespaceInode(path string) (uint64, error) {
	var fs unix.Statfs_t
	if err := unix.Statfs(path, &fs); err != nil {
		return 0, &os.PathError{Op: "statfs", Path: path, Err: err}
	}
	if uint32(fs.Type) != unix.NSFS_MAGIC {
		return 0, nil
	}
	var st unix.Stat_t
	if err := unix.Stat(path, &st); err != nil {
		return 0, &os.PathError{Op: "stat", Path: path, Err: err}
	}
	return st.Ino, nil
}

// open opens the namespace that is bound under a name.
func (m mounts) open(name string) (*os.File, error) { return m.openPath(filepath.Join(m.dir, name)) }

// openPath opens a file in the directory's mount namespace.
func (m mounts) openPath(path string) (*os.File, error) {
	var f *os.File
	err := m.inMountNamespace(func() (err error) {
		f, err = os.Open(path)
		return err
	})
	return f, err
}

// bind binds a namespace under a name. A file of that name must not exist.
func (m mounts) bind(ns *os.File, name string) error {
	return m.inMountNamespace(func() error {
		path := filepath.Join(m.dir, name)
		f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_RDONLY, 0o444)
		if err != nil {
			return err
		}
		f.Close()
		// /proc belongs to the entered mount namespace. Its self is this
		// process if both use the same PID namespace.
		if err := unix.Mount(fmt.Sprintf("/proc/self/fd/%d", ns.Fd()), path, "", unix.MS_BIND, ""); err != nil {
			os.Remove(path)
			return &os.PathError{Op: "bind", Path: path, Err: err}
		}
		return nil
	})
}

// share makes the directory a shared mount, as ip-netns(8) does, so that its
// bind mounts propagate to mount namespaces cloned from this one. It reports
// whether it had to mount the directory.
func (m mounts) share() (made bool, err error) {
	err = m.inMountNamespace(func() error {
		if err := os.MkdirAll(m.dir, 0o755); err != nil {
			return err
		}
		err := unix.Mount("", m.dir, "", unix.MS_SHARED|unix.MS_REC, "")
		if errors.Is(err, unix.EINVAL) { // not a mount point
			if err = unix.Mount(m.dir, m.dir, "", unix.MS_BIND|unix.MS_REC, ""); err == nil {
				made = true
				err = unix.Mount("", m.dir, "", unix.MS_SHARED|unix.MS_REC, "")
			}
		}
		if err != nil {
			return &os.PathError{Op: "share", Path: m.dir, Err: err}
		}
		return nil
	})
	return made, err
}

// remove removes the directory if it is empty and unused. If share mounted it,
// remove unmounts it first.
func (m mounts) remove(mounted bool) error {
	return m.inMountNamespace(func() error {
		entries, err := os.ReadDir(m.dir)
		if errors.Is(err, os.ErrNotExist) || len(entries) > 0 {
			return nil
		}
		if err == nil && mounted {
			err = unix.Unmount(m.dir, unix.UMOUNT_NOFOLLOW)
		}
		if err != nil && !errors.Is(err, unix.EINVAL) && !errors.Is(err, unix.EBUSY) {
			return &os.PathError{Op: "remove", Path: m.dir, Err: err}
		}
		// Poplin most likely created it, and others recreate it when needed.
		_ = os.Remove(m.dir)
		return nil
	})
}

// unbind removes a name and its mounts. A missing name is success.
func (m mounts) unbind(name string) error {
	return m.inMountNamespace(func() error {
		path := filepath.Join(m.dir, name)
		for {
			// Several mounts may be stacked.
			err := unix.Unmount(path, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW)
			if errors.Is(err, unix.EINVAL) || errors.Is(err, unix.ENOENT) {
				break // not (any more) a mount point
			}
			if err != nil {
				return &os.PathError{Op: "unmount", Path: path, Err: err}
			}
		}
		return ignore(os.Remove(path), os.ErrNotExist)
	})
}

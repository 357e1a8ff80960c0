package linux

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"

	"golang.org/x/sys/unix"
)

// Enter runs fn in the network namespace of a pod and returns its error. fn has a
// thread of its own, which ends with it. Sockets that fn opens stay in that
// namespace. Goroutines that fn starts do not run in it.
//
// Enter is safe for concurrent use, also during Observe and Apply.
func (t *Target) Enter(name string, fn func() error) error {
	return t.mounts.enter(filepath.Join(t.mounts.dir, name), fn)
}

// EnterPath is like Target.Enter for the namespace at a path.
func EnterPath(path string, fn func() error) error { return mounts{}.enter(path, fn) }

func (m mounts) enter(path string, fn func() error) error {
	f, err := m.openPath(path)
	if err != nil {
		return fmt.Errorf("network namespace: %w", err)
	}
	defer f.Close()
	return inNetnsFile(f, fn)
}

// Namespaces returns the inodes of the pods' namespaces by name, as of the
// last observation or apply. A recreated namespace has another inode.
func (t *Target) Namespaces() map[string]uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	out := make(map[string]uint64, len(t.pods))
	for name, p := range t.pods {
		out[name] = p.inode
	}
	return out
}

// inNetnsFile runs fn in an open network namespace, like Enter.
func inNetnsFile(ns *os.File, fn func() error) error {
	return OnThread(func() error {
		if err := unix.Setns(int(ns.Fd()), unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("entering network namespace: %w", err)
		}
		return fn()
	})
}

// OnThread runs fn on a new thread that ends afterwards, so that changes fn
// makes to the thread do not outlive it. Processes that fn starts must not set a parent
// death signal: their parent is this thread.
func OnThread(fn func() error) error {
	done := make(chan error, 1)
	go func() {
		// Never unlocked: the runtime ends a thread whose goroutine ends
		// while locked to it.
		runtime.LockOSThread()
		if unix.Gettid() == unix.Getpid() {
			// The main thread must not end, and /proc/PID shows its
			// namespaces. Keep it locked here while fn runs on another thread.
			defer runtime.UnlockOSThread()
			done <- OnThread(fn)
			return
		}
		done <- fn()
	}()
	return <-done
}

//go:build linux

package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// process is a child that the keeper started in a host. It leads its own session
// and process group.
type process struct {
	pid    int
	done   chan struct{} // closed when the process has ended
	status unix.WaitStatus
}

// command describes a process to start.
type command struct {
	path  string // in the mount namespace of the calling thread
	args  []string
	env   []string
	dir   string
	files []int // descriptors 0, 1, 2, …
}

// start runs a command in the calling thread's namespaces. The caller still has
// to close the files.
func (c command) start() (*process, error) {
	files := make([]uintptr, len(c.files))
	for i, fd := range c.files {
		files[i] = uintptr(fd)
	}
	pid, err := syscall.ForkExec(c.path, c.args, &syscall.ProcAttr{
		Dir: c.dir, Env: c.env, Files: files, Sys: &syscall.SysProcAttr{Setsid: true},
	})
	if err != nil {
		return nil, &os.PathError{Op: "exec", Path: c.path, Err: err}
	}
	p := &process{pid: pid, done: make(chan struct{})}
	go func() {
		defer close(p.done)
		for {
			if _, err := unix.Wait4(pid, &p.status, 0, nil); !errors.Is(err, unix.EINTR) {
				return
			}
		}
	}()
	return p, nil
}

// ended reports whether the process has ended.
func (p *process) ended() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

// signal sends a signal to the process group of the process. It does nothing if
// the process has ended.
func (p *process) signal(s syscall.Signal) {
	if !p.ended() {
		_ = unix.Kill(-p.pid, s) // fails only if the group has just ended
	}
}

// exitCode returns the exit code as a shell does: 128 plus the signal's number
// if a signal ended the process. Call it only after done is closed.
func (p *process) exitCode() int {
	if p.status.Signaled() {
		return 128 + int(p.status.Signal())
	}
	return p.status.ExitStatus()
}

// stopTimeout is how long stop waits for a daemon to exit.
const stopTimeout = 15 * time.Second

// daemon is the poplin daemon of a node.
type daemon struct {
	host  *host
	env   []string
	log   string // path of its log file
	store *descriptorStore

	mu            sync.Mutex
	running       *process // nil: not started yet
	stopRequested bool     // it was stopped by a request
}

// start runs the daemon if it is not running.
func (d *daemon) start() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.running != nil && !d.running.ended() {
		return nil
	}
	log, err := os.OpenFile(d.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer log.Close()
	null, err := os.Open(os.DevNull)
	if err != nil {
		return err
	}
	defer null.Close()
	c := d.store.addTo(command{
		path:  binaryPath,
		args:  append(append([]string{"poplin"}, d.host.Daemon...), "--config", d.host.Tree),
		env:   d.env,
		dir:   "/",
		files: []int{int(null.Fd()), int(log.Fd()), int(log.Fd())},
	})
	err = d.host.run(func() (err error) {
		d.running, err = c.start()
		return err
	})
	if err != nil {
		return fmt.Errorf("daemon of %s: %w", d.host.Name, err)
	}
	d.stopRequested = false
	return nil
}

// stop sends a signal to the daemon and waits until it has exited. It does
// nothing if the daemon is not running.
func (d *daemon) stop(ctx context.Context, s syscall.Signal) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.running == nil || d.running.ended() {
		return nil
	}
	d.running.signal(s)
	d.stopRequested = true
	ctx, cancel := context.WithTimeout(ctx, stopTimeout)
	defer cancel()
	select {
	case <-d.running.done:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("daemon of %s: still running after %s", d.host.Name, unix.SignalName(s))
	}
}

// state returns the daemon's state for HostInfo.
func (d *daemon) state() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case d.running != nil && !d.running.ended():
		return "running"
	case d.running == nil || d.stopRequested:
		return "stopped"
	}
	return fmt.Sprintf("exited %d", d.running.exitCode())
}

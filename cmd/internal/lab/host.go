//go:build linux

package lab

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/cmd/internal/kernel"
	"github.com/poplin-net/poplin/reconciler/linux"
)

// host is the keeper's state of one host.
type host struct {
	Host
	network underlay
	port    string  // of the network
	pid     int     // process 1 of the host, in the keeper's PID namespace
	daemon  *daemon // nil: none
}

// path returns the path of a host's file for the keeper.
func (h *host) path(file string) string { return fmt.Sprintf("/proc/%d/root%s", h.pid, file) }

// run runs f on a new thread in the host's namespaces. Processes that f
// starts are in them too. The thread exits after f, so f may change it.
func (h *host) run(f func() error) error {
	return linux.OnThread(func() error {
		// A thread that shares its root and working directory with others cannot change
		// its mount namespace (setns(2)).
		if err := unix.Unshare(unix.CLONE_FS); err != nil {
			return fmt.Errorf("unshare directories: %w", err)
		}
		fd, err := unix.PidfdOpen(h.pid, 0)
		if err != nil {
			return fmt.Errorf("process 1 of %s: %w", h.Name, kernel.Running().Explain(err))
		}
		defer unix.Close(fd)
		if err := unix.Setns(fd, unix.CLONE_NEWNS|unix.CLONE_NEWNET|unix.CLONE_NEWUTS|unix.CLONE_NEWPID); err != nil {
			return fmt.Errorf("enter %s: %w", h.Name, kernel.Running().Explain(err))
		}
		return f()
	})
}

// child is this program, run again in new namespaces. It gets a JSON value on its
// standard input, sets something up, and calls reportReady.
type child struct {
	*exec.Cmd
	stdin  io.WriteCloser
	stdout io.ReadCloser
}

// startChild starts `poplin lab COMMAND` in new namespaces.
func startChild(command string, log *os.File, attributes *syscall.SysProcAttr) (*child, error) {
	c := &child{Cmd: exec.Command("/proc/self/exe", "lab", command)}
	c.Args[0], c.Dir, c.Stderr = "poplin", "/", log
	c.SysProcAttr = attributes
	c.SysProcAttr.Cloneflags |= unix.CLONE_NEWNS | unix.CLONE_NEWNET | unix.CLONE_NEWPID
	var err error
	if c.stdin, err = c.StdinPipe(); err != nil {
		return nil, err
	}
	if c.stdout, err = c.StdoutPipe(); err != nil {
		return nil, err
	}
	return c, c.Start()
}

// setUp sends the value to the child and waits until it is ready.
func (c *child) setUp(value any) error {
	if err := json.NewEncoder(c.stdin).Encode(value); err != nil {
		return err
	}
	message, err := io.ReadAll(c.stdout)
	switch {
	case err != nil:
		return err
	case len(message) == 0:
		return errors.New("ended early")
	case string(message) != ready:
		return errors.New(string(bytes.TrimSpace(message)))
	}
	return nil
}

const ready = "ready"

// reportReady tells the parent of a child that it is ready, or why it is not. It
// returns err.
func reportReady(err error) error {
	message := ready
	if err != nil {
		message = err.Error()
	}
	_, writeErr := os.Stdout.WriteString(message)
	return errors.Join(err, writeErr, os.Stdout.Close())
}

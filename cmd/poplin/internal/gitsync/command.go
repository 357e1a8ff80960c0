package gitsync

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/poplin-net/poplin/schema/wake"
)

const (
	// commandLimit ends a command that makes progress, but never finishes.
	commandLimit = 30 * time.Minute
	// maxStderr is the size above which the older messages of a command are dropped.
	maxStderr = 1 << 20
)

// errStalled is the error of a command that has exceeded its patience.
var errStalled = errors.New("the server does not answer")

// command is a call of a program that has no terminal, and thus cannot prompt.
type command struct {
	args   []string
	env    []string // in addition to the environment of this process
	stdin  io.Reader
	stdout io.Writer
	user   *syscall.Credential // nil for the user of this process
	// patience, if not zero, is the time after which a command that makes no progress is killed.
	patience time.Duration
}

// commandError is the failure of a command. Its text may contain credentials.
type commandError struct {
	program string
	code    int    // -1 if the command did not exit
	message string // the summary of output
	output  string // standard error
}

func (e *commandError) Error() string { return e.program + ": " + e.message }

// exitCode returns the exit code in the error of a command, or -1.
func exitCode(err error) int {
	if failure, ok := errors.AsType[*commandError](err); ok {
		return failure.code
	}
	return -1
}

// run runs the command, and returns its standard error.
func (c command) run(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, commandLimit)
	defer cancel()
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)

	var stderr messages
	cmd := exec.CommandContext(ctx, c.args[0], c.args[1:]...)
	cmd.Env = append(append(os.Environ(), "LC_ALL=C"), c.env...)
	cmd.Stdin = c.stdin
	cmd.Stdout = c.stdout
	cmd.Stderr = &stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Credential: c.user}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) } // also ssh and other children
	cmd.WaitDelay = time.Second

	if err := cmd.Start(); errors.Is(err, exec.ErrNotFound) {
		return "", errNotInstalled(c.args[0])
	} else if err != nil {
		return "", cmp.Or(context.Cause(ctx), err)
	}
	if c.patience > 0 {
		pid := cmd.Process.Pid
		go abortIfStalled(ctx, abort, c.patience, func() int64 { return stderr.total.Load() + bytesRead(pid)/4096 })
	}

	// A shared connection of ssh (ControlPersist) may keep the pipes open.
	err := cmd.Wait()
	switch {
	case err == nil || errors.Is(err, exec.ErrWaitDelay):
		return stderr.text.String(), nil
	case ctx.Err() != nil:
		return "", errKilled(c.args[0], context.Cause(ctx), stderr.text.String())
	}

	failure := &commandError{program: c.args[0], code: cmd.ProcessState.ExitCode(), output: stderr.text.String()}
	failure.message = cmp.Or(summarize(failure.output), err.Error())
	return stderr.text.String(), failure
}

// output runs the command, and returns its standard output.
func (c command) output(ctx context.Context) (string, error) {
	var stdout strings.Builder
	c.stdout = &stdout
	_, err := c.run(ctx)
	return stdout.String(), err
}

// abortIfStalled aborts a command when its progress has been the same for too long. A fixed
// timeout would either report a dead server late, or never let a slow first clone finish.
func abortIfStalled(ctx context.Context, abort context.CancelCauseFunc, patience time.Duration, progress func() int64) {
	const checks = 12
	ticks := time.Tick(patience / checks)

	var last int64
	for idle := 0; idle < checks; idle++ {
		if !wake.Wait(ctx, ticks) {
			return
		}

		if now := progress(); now != last {
			last = now
			idle = -1
		}
	}
	abort(fmt.Errorf("%w (no progress for %s)", errStalled, patience))
}

// bytesRead returns how much a process has read from files, pipes and sockets, or 0 (proc_pid_io(5)).
func bytesRead(pid int) (n int64) {
	if content, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", pid)); err == nil {
		_, _ = fmt.Sscanf(string(content), "rchar: %d", &n)
	}
	return n
}

// messages collects the standard error of a command.
type messages struct {
	text  bytes.Buffer
	total atomic.Int64
	cut   bool // the start of the current line was dropped
}

// Write keeps the last messages, which have the cause of a failure. It drops only whole lines, because
// a part of a password could not be redacted.
func (m *messages) Write(p []byte) (int, error) {
	m.total.Add(int64(len(p)))
	m.text.Write(p)

	if m.text.Len() > maxStderr {
		m.text.Next(m.text.Len() - maxStderr/2)
		m.cut = true
	}
	if m.cut {
		_, err := m.text.ReadBytes('\n')
		m.cut = err != nil
	}
	return len(p), nil
}

func errNotInstalled(program string) error {
	return fmt.Errorf("the program %s is not installed", program)
}

// errKilled adds the last words of a program, which may say what it was waiting for. An unfinished line may end within a password.
func errKilled(program string, why error, stderr string) error {
	if summary := summarize(stderr[:strings.LastIndexByte(stderr, '\n')+1]); summary != "" {
		return fmt.Errorf("%s: %w after: %s", program, why, summary)
	}
	return fmt.Errorf("%s: %w", program, why)
}

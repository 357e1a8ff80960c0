package certificates

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/mholt/acmez/v3/acme"
)

const (
	presentTimeout = 5 * time.Minute
	cleanupTimeout = 30 * time.Second
	// maxHookOutput is how many of the last bytes of a hook's output are reported.
	maxHookOutput = 400
)

func (m *Manager) hookPath() string { return filepath.Join(m.configDir, "dns-hook") }

func (m *Manager) findHook() bool {
	_, err := exec.LookPath(m.hookPath())
	return err == nil
}

// hook solves the challenge DNS-01 with the program of the host's owner. It has the arguments of lego's provider "exec".
type hook struct {
	path string
	// cleanupFailed reports an error that does not fail the order.
	cleanupFailed func(error)
}

// Present returns when the record is visible. The program waits for that.
func (h hook) Present(ctx context.Context, c acme.Challenge) error {
	return h.run(ctx, "present", c, presentTimeout)
}

// CleanUp removes the record.
func (h hook) CleanUp(ctx context.Context, c acme.Challenge) error {
	if err := h.run(ctx, "cleanup", c, cleanupTimeout); err != nil {
		h.cleanupFailed(err)
	}
	return nil
}

// hookError is a failure of the program.
type hookError struct{ error }

func (h hook) run(ctx context.Context, action string, c acme.Challenge, timeout time.Duration) error {
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("no result after %v", timeout))
	defer cancel()

	var output tail
	command := exec.CommandContext(ctx, h.path, action, c.DNS01TXTRecordName()+".", c.DNS01KeyAuthorization())
	command.Stdout, command.Stderr = &output, &output
	command.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // a script's children end with it
	command.Cancel = func() error { return syscall.Kill(-command.Process.Pid, syscall.SIGKILL) }
	command.WaitDelay = time.Second

	err := command.Run()
	if err == nil || errors.Is(err, exec.ErrWaitDelay) {
		return nil
	}
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	if text := strings.TrimSpace(string(output)); text != "" {
		err = fmt.Errorf("%w: %s", err, text)
	}
	return hookError{fmt.Errorf("%s %s: %w", h.path, action, err)}
}

// tail keeps the last bytes that are written to it.
type tail []byte

func (t *tail) Write(p []byte) (int, error) {
	*t = append(*t, p...)
	*t = (*t)[max(0, len(*t)-maxHookOutput):]
	return len(p), nil
}

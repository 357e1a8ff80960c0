package health

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"
)

const (
	// maxOutput is how many bytes of a command's output are kept.
	maxOutput = 1 << 10
	// outputDelay is how long a command's descendants may keep its output open
	// after it has ended.
	outputDelay = 500 * time.Millisecond
)

// run runs a command in a pod's network namespace, which the child inherits
// from the thread that starts it. Files and processes are the host's.
func (h *host) run(ctx context.Context, pod Pod, command []string) error {
	if len(command) == 0 {
		return errors.New("no command")
	}
	c := exec.CommandContext(ctx, command[0], command[1:]...)
	var out output
	c.Stdout, c.Stderr = &out, &out
	c.Env = environment(os.Environ())
	c.Dir = "/"
	// Kill the whole process group on cancellation.
	c.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	c.Cancel = func() error { return syscall.Kill(-c.Process.Pid, syscall.SIGKILL) }
	c.WaitDelay = outputDelay
	if err := h.inNetns(pod, c.Start); err != nil {
		return err
	}
	// The command must not inherit the daemon's protection from the OOM killer. This fails if it has ended already.
	_ = os.WriteFile(fmt.Sprintf("/proc/%d/oom_score_adj", c.Process.Pid), []byte("0"), 0)

	err := c.Wait()
	if err == nil || errors.Is(err, exec.ErrWaitDelay) && c.ProcessState.Success() {
		return nil
	}
	if text := clip(out.String(), 200); text != "" {
		return fmt.Errorf("%w: %s", err, text)
	}
	return err
}

// environment returns the environment of a command: four variables of the daemon.
func environment(own []string) []string {
	return slices.DeleteFunc(own, func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return !slices.Contains([]string{"PATH", "HOME", "LANG", "TZ"}, name)
	})
}

// output keeps the first maxOutput bytes written to it.
type output struct{ kept []byte }

func (o *output) Write(b []byte) (int, error) {
	o.kept = append(o.kept, b[:min(len(b), maxOutput-len(o.kept))]...)
	return len(b), nil
}

func (o *output) String() string { return string(o.kept) }

package docker

import (
	"bytes"
	"context"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"
)

// environment is all that the program docker gets, so that a project means the same however the deployer was started.
var environment = []string{
	"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
	"HOME=/root", // for the logins to registries
	"DOCKER_HOST=unix://" + socket,

	// An attestation has the time of the build, so an unchanged context would give another image.
	"BUILDX_NO_DEFAULT_ATTESTATIONS=1",

	// A project's .env must not make compose remove containers before they are drained.
	"COMPOSE_REMOVE_ORPHANS=false",
	"COMPOSE_IGNORE_ORPHANS=true",
	"COMPOSE_ANSI=never",
}

// Output is what a command has printed. It may have passwords.
type Output struct{ Stdout, Stderr string }

// CommandError is the failure of a command. Its text may have passwords.
type CommandError struct{ Message string }

func (e *CommandError) Error() string { return e.Message }

// HookError is the failure of a service's hook, without its output.
type HookError string

func (e HookError) Error() string { return string(e) }

// failedHook matches the start of compose's error for a hook. The rest is the hook's output.
var failedHook = regexp.MustCompile(`(pre_start\[\d+\]|hook) exited with (?:code|status) (\d+)`)

// hookError returns the HookError in the output of `docker compose up`, or nil.
func hookError(stderr string) error {
	match := failedHook.FindStringSubmatch(stderr)
	if match == nil {
		return nil
	}
	return HookError("its hook " + strings.Replace(match[1], "hook", "post_start", 1) + " has exited with code " + match[2])
}

// Command returns a command of the program docker that ends with ctx.
func Command(ctx context.Context, args ...string) *exec.Cmd {
	c := exec.CommandContext(ctx, "docker", args...)
	c.Env = slices.Clone(environment)
	return c
}

// Run runs the program docker in a directory. The standard input is empty, so each question is answered with no.
func (*Client) Run(ctx context.Context, dir string, args ...string) (Output, error) {
	var stdout, stderr bytes.Buffer
	c := Command(ctx, args...)
	c.Dir = dir
	c.Env = append(c.Env, "PWD="+dir)
	c.Stdout = &stdout
	c.Stderr = &stderr

	// Compose is a child of docker, and has to end with it.
	c.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	c.Cancel = func() error { return syscall.Kill(-c.Process.Pid, syscall.SIGKILL) }
	c.WaitDelay = time.Second

	err := c.Run()
	out := Output{Stdout: stdout.String(), Stderr: stderr.String()}

	switch {
	case err == nil:
		return out, nil
	case ctx.Err() != nil:
		return out, context.Cause(ctx)
	case slices.Contains(args, "up") && hookError(out.Stderr) != nil:
		return out, hookError(out.Stderr)
	case cause(out.Stderr) == "":
		return out, err
	}
	return out, &CommandError{Message: cause(out.Stderr)}
}

// noise matches the lines that can surround an error: warnings, progress and hints.
var noise = regexp.MustCompile(`^(\s*$|time="|WARN|Run '|See '|View build|exit status| (Container|Network|Volume|Image|Service) )`)

// cause returns the last message in the output of a command, with its indented lines.
func cause(stderr string) string {
	lines := slices.DeleteFunc(strings.Split(stderr, "\n"), noise.MatchString)

	first := max(len(lines)-1, 0)
	for first > 0 && strings.HasPrefix(lines[first], " ") {
		first--
	}
	return strings.TrimPrefix(strings.Join(lines[first:], ""), "Error response from daemon: ")
}

// Package remote runs poplin on another host through the user's own ssh, so it needs no port, key or login of its own.
//
// A command that needs nothing of this machine runs there as a whole, which works with every release (Host.Run).
// The others run here, and use the hidden command `poplin remote` of the host: as a way to the daemon's socket
// (Host.OpenTunnel), for one request (Procedure), for a stream (Host.Start), or as a way to another node (Host.WaysTo).
// None of them needs the port forwarding of sshd, which is often off.
package remote

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"
	"unicode"

	"github.com/poplin-net/poplin/overlay/record"
)

// Variable is the environment variable that names the host.
const Variable = "POPLIN_HOST"

// Exit codes that do not come from poplin.
const (
	exitUsage    = 2   // of poplin, as for an unknown command
	exitNotFound = 127 // of env
	exitSSH      = 255
)

// Host is a host on which the user can log in.
type Host struct {
	// Destination is [USER@]HOST or ssh://[USER@]HOST[:PORT].
	Destination string
	// Sudo runs poplin as root.
	Sudo bool
	// Log gets the messages of ssh, and the standard error of the host's command, a line at a time.
	Log io.Writer
	// Options are further arguments of ssh.
	Options []string

	// isAskedForRelease keeps a failure of Release from asking for the release again.
	isAskedForRelease bool
}

// destination admits no option of ssh, and nothing that the shell of a ProxyCommand would interpret.
var destination = regexp.MustCompile(`^(ssh://)?(?:\w[\w.@+-]*@)?([\w:\[][\w.:%\]-]*)$`)

// ErrArgument means that a destination or an argument cannot be passed to ssh.
var ErrArgument = errors.New("invalid argument")

// check returns an error if ssh would not take the destination for a host.
func (h Host) check() error {
	match := destination.FindStringSubmatch(h.Destination)
	if match != nil {
		_, err := netip.ParseAddr(match[2])
		if match[1] != "" || err == nil || !strings.ContainsAny(match[2], ":[]") {
			return nil
		}
	}
	return fmt.Errorf("%w %q: a host is [USER@]HOST, or ssh://[USER@]HOST:PORT", ErrArgument, h.Destination)
}

// ExitError is the failure of poplin on the host. That has printed its own message.
type ExitError struct {
	Code int
	// IsDenied says that the user lacks a permission there.
	IsDenied bool
}

func (e *ExitError) Error() string { return fmt.Sprint("exit code ", e.Code) }

// Run runs poplin with some arguments on the host, without input.
func (h Host) Run(ctx context.Context, out io.Writer, args ...string) error {
	s, err := h.newSession(ctx, nil, args)
	if err != nil {
		return err
	}

	lines := &lineWriter{write: func(line string) error { return writePrintable(out, line) }}
	s.Stdout = lines

	err = s.explain(s.Run())
	return errors.Join(err, lines.flush())
}

// Release returns the version of the host's program, or "" if it does not tell.
func (h Host) Release(ctx context.Context) string {
	var out strings.Builder
	h.Log = io.Discard
	h.isAskedForRelease = true
	_ = h.Run(ctx, &out, "version") // then there is no output

	if match := versionLine.FindStringSubmatch(out.String()); match != nil {
		return match[1]
	}
	return ""
}

var versionLine = regexp.MustCompile(`(?m)^poplin (\S+)`)

// session is one run of ssh.
type session struct {
	*exec.Cmd
	ctx  context.Context
	host Host

	messages *lineWriter
	// What the messages have told.
	isDenied, sudoFailed, lacksHostKey bool
}

func (h Host) newSession(ctx context.Context, options, args []string) (*session, error) {
	if err := h.check(); err != nil {
		return nil, err
	}

	// The user's profile may set the variable on the host, too.
	words := []string{"env", Variable + "="}
	if h.Sudo {
		words = append(words, "sudo", "-n")
	}
	words = append(words, "poplin")

	for _, arg := range args {
		if strings.ContainsFunc(arg, unicode.IsControl) {
			return nil, fmt.Errorf("%w %q: it has a control character", ErrArgument, arg)
		}
		words = append(words, quote(arg))
	}

	// The first three undo settings that people have for their shells. Of the values for an option -o, ssh takes the first.
	options = slices.Concat([]string{"-T", "-o", "RemoteCommand=none", "-o", "ClearAllForwardings=yes"}, h.Options, options,
		[]string{"-o", "ConnectTimeout=30", "-o", "ServerAliveInterval=10"})

	s := &session{ctx: ctx, host: h}
	s.messages = &lineWriter{write: s.passMessage}
	s.Cmd = exec.CommandContext(ctx, "ssh", append(options, "--", h.Destination, strings.Join(words, " "))...)
	s.Stderr = s.messages
	s.Cancel = func() error { return s.Process.Signal(syscall.SIGTERM) } // lets it restore the terminal
	s.WaitDelay = time.Second                                            // the master of ControlPersist may keep the pipes
	return s, nil
}

// outsideQuotes escapes the characters that sh, fish or csh interpret even in single quotes.
var outsideQuotes = strings.NewReplacer(`'`, `'\''`, `\`, `'\\'`, `!`, `'\!'`)

// quote returns a word from which the user's login shell makes text again.
func quote(text string) string { return "'" + outsideQuotes.Replace(text) + "'" }

var (
	sudoRefusal = regexp.MustCompile(`^sudo(-rs)?: .*(required|not found|tty|afraid)|is not in the sudoers|is not allowed to`)
	denial      = regexp.MustCompile(`^poplin: .*(permission denied|only root)`)
)

// passMessage passes a line of standard error on. Exit codes alone do not tell sudo's failure from a node that is not in sync.
func (s *session) passMessage(line string) error {
	s.isDenied = s.isDenied || denial.MatchString(line)
	s.lacksHostKey = s.lacksHostKey || strings.HasPrefix(line, "Host key verification failed")
	s.sudoFailed = s.sudoFailed || (s.host.Sudo && sudoRefusal.MatchString(line))

	return writePrintable(s.host.Log, line)
}

// ErrConnection matches a failure of ssh itself.
var ErrConnection = errors.New("the connection has failed")

// connectionError is that failure for a destination.
type connectionError string

func (e connectionError) Error() string {
	return fmt.Sprintf("the connection to %s has failed; check that `ssh %[1]s true` works", string(e))
}

func (connectionError) Unwrap() error { return ErrConnection }

// explain turns the outcome of ssh into an error for the user.
func (s *session) explain(err error) error {
	_ = s.messages.flush() // there is no other place for messages
	exit, hasExited := errors.AsType[*exec.ExitError](err)
	name := s.host.Destination

	switch {
	case err == nil || errors.Is(err, exec.ErrWaitDelay):
		return nil
	case s.ctx.Err() != nil:
		return context.Cause(s.ctx)
	case !hasExited:
		return fmt.Errorf("cannot reach %s: %w", name, err)
	case exit.ExitCode() == exitSSH && s.lacksHostKey:
		return fmt.Errorf("ssh does not trust the key of %s; if that is new, run this command once in a terminal, and accept it", name)
	case exit.ExitCode() == exitSSH || !exit.Exited():
		return connectionError(name)
	case s.sudoFailed:
		return fmt.Errorf("%s cannot run `sudo -n poplin`; install the package, and allow that without a password, or log in as root", name)
	case exit.ExitCode() == exitNotFound:
		return fmt.Errorf("%s lacks Poplin in its PATH; install the package there", name)
	case exit.ExitCode() == exitUsage && !s.host.isAskedForRelease:
		if err := record.CheckRelease(name, s.host.Release(s.ctx)); err != nil {
			return err
		}
	}
	return &ExitError{Code: exit.ExitCode(), IsDenied: s.isDenied}
}

// Package exit has the exit codes of the commands, and gives errors their codes.
package exit

import (
	"errors"
	"fmt"
	"os"

	"github.com/poplin-net/poplin/cmd/internal/panics"
	"github.com/poplin-net/poplin/cmd/poplin/api"
)

// Exit codes of all commands. exec and lab exec also have those of env(1).
const (
	Done        = 0
	Differences = 1 // plan, push, status --check and allocate only
	Usage       = 2
	Invalid     = 3   // invalid documents; status --check: revision rejected
	Runtime     = 4   // kernel, daemon not reachable, time-out
	HeldBack    = 7   // a revision is held back
	Exec        = 125 // exec and lab exec failed before the command was started
)

// codedError carries the exit code of a command. With a nil cause no message is
// printed, because the command has printed its own.
type codedError struct {
	code  int
	cause error
}

func (e *codedError) Error() string {
	if e.cause == nil {
		return ""
	}
	return e.cause.Error()
}

func (e *codedError) Unwrap() error { return e.cause }

// With gives an error an exit code; nil stays nil.
func With(code int, err error) error {
	if err == nil {
		return nil
	}
	return &codedError{code, err}
}

// Silently returns an error with an exit code and no message.
func Silently(code int) error { return &codedError{code: code} }

// Status returns the exit code for a command's error, and the message for
// standard error. An error without an exit code comes from cobra (an unknown
// flag or command, a wrong number of arguments), so it is a usage error.
func Status(err error) (int, string) {
	if err == nil {
		return Done, ""
	}
	if coded, ok := errors.AsType[*codedError](err); ok {
		return coded.code, coded.Error()
	}
	if errors.Is(err, panics.ErrInternal) {
		return Runtime, err.Error()
	}
	return Usage, err.Error()
}

// FromDaemon gives an error of the daemon or the kernel its exit code.
func FromDaemon(err error) error {
	var coded *codedError
	if err == nil || errors.As(err, &coded) {
		return err
	}
	if errors.As(err, new(*api.UnknownError)) || errors.As(err, new(*api.QueryError)) {
		return With(Usage, err)
	}
	if errors.As(err, new(*api.InvalidError)) {
		return With(Invalid, err)
	}
	if errors.Is(err, api.ErrUnreachable) {
		remedy := "check `systemctl status poplin` on the node"
		if errors.Is(err, os.ErrPermission) {
			remedy = "add your user to the group poplin, and log in again"
		}
		err = fmt.Errorf("%w; %s", err, remedy)
	}
	return With(Runtime, err)
}

// IsStopped reports whether a call has failed because no daemon runs, and not because it hangs.
func IsStopped(err error) bool {
	return errors.Is(err, api.ErrUnreachable) && !errors.Is(err, api.ErrNoAnswer)
}

// FromLocal returns the error of work that a command did itself because the daemon was unreachable. If the user lacks
// the permission for that work, the remedy is to reach the daemon, not to open the state directory with its keys.
func FromLocal(err, unreachable error) error {
	if !errors.Is(err, os.ErrPermission) {
		return err
	}

	return fmt.Errorf("without the daemon, this needs root (%v); %w", err, unreachable)
}

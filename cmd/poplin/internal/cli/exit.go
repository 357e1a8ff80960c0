package cli

import (
	"errors"

	"github.com/poplin-net/poplin/cmd/internal/panics"
)

// Exit codes of all commands. exec and lab exec also have those of env(1).
const (
	exitDone        = 0
	exitDifferences = 1 // plan, status --check and allocate only
	exitUsage       = 2
	exitInvalid     = 3 // invalid documents; status --check: revision rejected
	exitRuntime     = 4 // kernel, daemon not reachable, time-out
	exitHeldBack    = 7 // a revision is held back
)

// exitError carries the exit code of a command. With a nil cause no message is
// printed, because the command has printed its own.
type exitError struct {
	code  int
	cause error
}

func (e *exitError) Error() string {
	if e.cause == nil {
		return ""
	}
	return e.cause.Error()
}

func (e *exitError) Unwrap() error { return e.cause }

// withCode gives an error an exit code; nil stays nil.
func withCode(code int, err error) error {
	if err == nil {
		return nil
	}
	return &exitError{code, err}
}

// exitSilently returns an error with an exit code and no message.
func exitSilently(code int) error { return &exitError{code: code} }

// exitStatus returns the exit code for a command's error, and the message for
// standard error. An error without an exit code comes from cobra (an unknown
// flag or command, a wrong number of arguments), so it is a usage error.
func exitStatus(err error) (int, string) {
	if err == nil {
		return exitDone, ""
	}
	if coded, ok := errors.AsType[*exitError](err); ok {
		return coded.code, coded.Error()
	}
	if errors.Is(err, panics.ErrInternal) {
		return exitRuntime, err.Error()
	}
	return exitUsage, err.Error()
}

// Package panics turns panics into errors. All nodes read the same documents, so a
// defect that an input triggers would otherwise stop every daemon at once, and again
// at every start.
package panics

import (
	"errors"
	"fmt"
	"runtime"
	"strings"
)

// ErrInternal is wrapped by the error of a panic.
var ErrInternal = errors.New("internal error of Poplin, please report it")

// Catch calls f and returns its error. If f panics, the error wraps ErrInternal and
// names the place. The caller must then discard what f may have updated in part.
func Catch(f func() error) (err error) {
	defer func() {
		if value := recover(); value != nil {
			err = fmt.Errorf("%w: %v (%s)", ErrInternal, value, origin())
		}
	}()

	return f()
}

// origin returns the innermost functions of Poplin on the stack of a panic. They fit
// into one line of status, unlike a stack trace.
func origin() string {
	const (
		module   = "github.com/poplin-net/poplin/"
		ownCalls = 3 // runtime.Callers, origin and the deferred function
		maxCalls = 3
	)

	stack := make([]uintptr, 64)
	frames := runtime.CallersFrames(stack[:runtime.Callers(ownCalls, stack)])

	var calls []string
	for more := true; more && len(calls) < maxCalls; {
		var frame runtime.Frame
		frame, more = frames.Next()
		if name, found := strings.CutPrefix(frame.Function, module); found || strings.HasPrefix(name, "main.") {
			calls = append(calls, fmt.Sprintf("%s:%d", name, frame.Line))
		}
	}

	return "in " + strings.Join(calls, ", from ")
}

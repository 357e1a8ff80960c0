// Package waiting tells the user what a command waits for. It prints whole lines, so that logs get them as terminals do.
package waiting

import (
	"context"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/wake"
)

// A Log is silent during the Patience. After that, it prints at most a heading and maxDetails lines in each interval.
const (
	Patience   = 2 * time.Second
	interval   = time.Second
	maxDetails = 6
)

// ForDaemon is the reason of a command whose request is not answered yet.
const ForDaemon = "Waiting for an answer of the daemon"

// Log prints the reason of a wait once, and again whenever it changes. The methods of a nil Log do nothing.
type Log struct {
	out     io.Writer
	current atomic.Pointer[string]
	hint    atomic.Pointer[string]
	printed []string // the lines of the last reason

	cancel  context.CancelFunc
	printer sync.WaitGroup
}

// Start begins a wait, whose lines go to out, one in each call of Write. The caller must call Stop.
func Start(out io.Writer, reason string) *Log {
	ctx, cancel := context.WithCancel(context.Background())
	l := &Log{out: out, cancel: cancel}
	l.Set(reason)
	l.hint.Store(new(""))

	l.printer.Go(func() {
		for pause := Patience; wake.Wait(ctx, time.After(pause)); pause = interval {
			l.printChanges()
		}
	})
	return l
}

// During calls a function, and shows the reason if that takes long.
func During[T any](out io.Writer, reason string, call func() (T, error)) (T, error) {
	defer Start(out, reason).Stop()
	return call()
}

// Set replaces the reason. Its first line is a heading for the others.
func (l *Log) Set(reason string) {
	if l != nil {
		l.current.Store(&reason)
	}
}

// ReferTo names the command that shows the lines for which a long reason has no room.
func (l *Log) ReferTo(command string) {
	if l != nil {
		l.hint.Store(new("; see `" + command + "`"))
	}
}

// Stop ends the wait. Nothing is printed after it has returned. It may be called again.
func (l *Log) Stop() {
	if l != nil {
		l.cancel()
		l.printer.Wait()
	}
}

// printChanges prints the lines that the last reason lacked.
func (l *Log) printChanges() {
	lines := strings.Split(*l.current.Load(), "\n")
	if !slices.Contains(l.printed, lines[0]) {
		display.Printf(l.out, "%s\n", lines[0])
		l.printed = nil
	}

	details := lists.Without(lines[1:], l.printed)
	for _, line := range details[:min(len(details), maxDetails)] {
		display.Printf(l.out, "  %s\n", line)
	}
	if more := len(details) - maxDetails; more > 0 {
		display.Printf(l.out, "  and %d more%s\n", more, *l.hint.Load())
	}
	l.printed = lines
}

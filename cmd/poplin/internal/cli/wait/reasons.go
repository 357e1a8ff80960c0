package wait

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

// A reasonLog prints at most maxDetails lines and a heading in each reasonInterval. A shorter wait prints nothing.
const (
	reasonInterval = time.Second
	maxDetails     = 6
)

// reasonLog tells the user why a wait goes on.
type reasonLog struct {
	out     io.Writer
	current atomic.Pointer[string]
	printed []string // the lines of the last reason
}

// set replaces the reason. Its first line is a heading for the others. A nil log ignores it.
func (l *reasonLog) set(reason string) {
	if l != nil {
		l.current.Store(&reason)
	}
}

// start prints the reasons until stop returns.
func (l *reasonLog) start(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)

	var printer sync.WaitGroup
	printer.Go(func() {
		for wake.Wait(ctx, time.After(reasonInterval)) {
			l.printChanges()
		}
	})

	return func() {
		cancel()
		printer.Wait()
	}
}

// printChanges prints the lines that the last reason lacked.
func (l *reasonLog) printChanges() {
	reason := l.current.Load()
	if reason == nil {
		return
	}

	lines := strings.Split(*reason, "\n")
	if !slices.Contains(l.printed, lines[0]) {
		display.Printf(l.out, "%s\n", lines[0])
		l.printed = nil
	}

	details := lists.Without(lines[1:], l.printed)
	for _, line := range details[:min(len(details), maxDetails)] {
		display.Printf(l.out, "  %s\n", line)
	}
	if more := len(details) - maxDetails; more > 0 {
		display.Printf(l.out, "  and %d more; see `poplin status projects`\n", more)
	}
	l.printed = lines
}

// Package cli implements the commands of poplin: their flags, their output and their exit codes.
package cli

import (
	"context"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/panics"
)

// Options are the settings of the program that have no flag. The zero value is valid.
type Options struct {
	// Release is the version of a packaged build. Other builds are named by their commit or module version.
	Release string

	// Now is the daemon's clock; nil is time.Now. Lab tests set a wrong clock.
	Now func() time.Time

	// RolloutTick is the unit of the times of a probation; 0 is a second. Lab tests shorten it.
	RolloutTick time.Duration

	// UserspaceWireGuard makes the daemon ignore the kernel's WireGuard. Lab tests mix both kinds on one kernel.
	UserspaceWireGuard bool
}

// Main runs the command in os.Args, or answers a container engine that calls
// poplin as its network plugin. It returns the exit code.
func Main(program Options) int {
	if runPlugin(readBuild(program.Release).Version) {
		return exitDone
	}

	root := newRootCommand(program)
	rejectUnknownSubcommands(root)

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := panics.Catch(func() error { return root.ExecuteContext(ctx) })
	stop()

	code, text := exitStatus(err)
	if text != "" {
		printError(os.Stderr, text)
	}
	return code
}

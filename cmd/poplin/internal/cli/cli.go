// Package cli implements the commands of poplin: their flags, their output and their exit codes. root.go lists them.
// A command of one file is in this package, and a larger one has a folder. The tests here run whole commands.
package cli

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	"github.com/poplin-net/poplin/cmd/internal/panics"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
)

// Main runs the command in os.Args, or answers a container engine that calls
// poplin as its network plugin. It returns the exit code.
func Main(program cmdutil.Options) int {
	if runPlugin(cmdutil.ReadBuild(program.Release).Version) {
		return exit.Done
	}

	root := newRootCommand(program)
	rejectUnknownSubcommands(root)

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := panics.Catch(func() error { return root.ExecuteContext(ctx) })
	stop()

	code, text := exit.Status(err)
	if text != "" {
		display.PrintError(os.Stderr, text)
	}
	return code
}

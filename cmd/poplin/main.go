// Command poplin gives plain Linux hosts the network that Kubernetes gives
// its nodes, from files in git. See README.md.
package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	"github.com/poplin-net/poplin/cmd/poplin/internal/panics"
	"github.com/poplin-net/poplin/cmd/poplin/plugin"
)

func main() {
	if plugin.Run(version()) {
		return
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := panics.Catch(func() error { return newRootCommand().ExecuteContext(ctx) })
	stop()
	code, text := exitStatus(err)
	if text != "" {
		printError(os.Stderr, text)
	}
	os.Exit(code)
}

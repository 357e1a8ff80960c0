package cli

import (
	"testing"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/internal/manual"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
)

func TestManual(t *testing.T) {
	var hideHostname func(c *cobra.Command)
	hideHostname = func(c *cobra.Command) {
		if f := c.Flags().Lookup("node"); f != nil && f.DefValue == cmdutil.DefaultNode() {
			f.DefValue = "HOSTNAME"
		}
		for _, sub := range c.Commands() {
			hideHostname(sub)
		}
	}

	root := newRootCommand(cmdutil.Options{})
	hideHostname(root)
	manual.Write(t, root, "poplin-status(1)", "\n  0  success\n")
}

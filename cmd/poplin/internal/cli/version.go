package cli

import (
	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
)

func newVersionCommand(program cmdutil.Options) *cobra.Command {
	var output string
	c := &cobra.Command{
		Use:     "version",
		Short:   "Print the version",
		Example: "  poplin version -o json",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			b := cmdutil.ReadBuild(program.Release)
			if output == "json" {
				return exit.With(exit.Runtime, display.WriteJSON(c.OutOrStdout(), b))
			}
			_, err := display.Printf(c.OutOrStdout(), "%s\n", b)
			return exit.With(exit.Runtime, err)
		},
	}
	cmdutil.OutputFlag(c, &output)
	return c
}

package explain

import (
	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/cmd/poplin/internal/health/problems/manual"
)

// newProblemCommand needs no daemon, so it has no --host.
func newProblemCommand() *cobra.Command {
	var output string
	c := &cobra.Command{
		Use:   "problem CODE",
		Short: "Show the meaning and the remedy of a problem",
		Long: `Show what the manual says about the code of a problem: its severity, meaning and
general remedy, and the problems that can cause it. It needs no daemon.

"poplin status -o json" has the codes of a node's problems, each with a remedy
for its own case.`,
		Example:           "  poplin explain problem no-endpoints",
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: cobra.FixedCompletions(manual.Codes(), cobra.ShellCompDirectiveNoFileComp),
		RunE: func(c *cobra.Command, args []string) error {
			entry, err := manual.Lookup(args[0])
			if err != nil {
				return exit.With(exit.Usage, err)
			}

			if output == "json" {
				return exit.With(exit.Runtime, display.WriteJSON(c.OutOrStdout(), entry))
			}
			return exit.With(exit.Runtime, entry.WriteText(c.OutOrStdout()))
		},
	}

	cmdutil.OutputFlag(c, &output)
	return c
}

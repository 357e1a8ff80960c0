package cli

import (
	"errors"
	"io"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/parser"
)

func newAllocateCommand() *cobra.Command {
	var subnets bool
	cmd := &cobra.Command{
		Use:   "allocate DIR",
		Short: "Print automatically allocated addresses and ports",
		Long: `Print the cluster IPs, node ports and load-balancer addresses that are allocated
automatically, as lines to add to the documents. The comment above each line
names the file, the line and the Service where it belongs.

An automatic value can change when another Service is added. A value in the
documents cannot.

` + cmdutil.StdinUsage + `

The exit code is 1 if anything was printed.`,
		Example: "  poplin allocate .",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			tree, err := cmdutil.ReadTree(cmd, args[0])
			if err != nil {
				return err
			}
			missing, diagnostics, err := parser.New().Allocate(tree.Files, subnets)
			if n := diagnostics.Errors(); n > 0 {
				diagnostics.WriteText(cmd.ErrOrStderr(), cmdutil.IsColourTerminal(cmd.ErrOrStderr()))
				return exit.With(exit.Invalid, errors.New(schema.Plural(n, "error")+" in the documents"))
			}
			if err != nil {
				return exit.With(exit.Runtime, err)
			}
			for _, m := range missing {
				display.Printf(cmd.OutOrStdout(), "# %s: %s\n", m.Place, m.Object)
				if _, err := io.WriteString(cmd.OutOrStdout(), m.YAML+"\n"); err != nil {
					return exit.With(exit.Runtime, err)
				}
			}
			if len(missing) > 0 {
				return exit.Silently(exit.Differences)
			}
			return nil
		},
	}
	cmd.Flags().BoolVar(&subnets, "subnets", false, "also print a Subnet document with a new subnet for each Node that has none; if you add it for a running node, its pods get new addresses")
	return cmd
}
